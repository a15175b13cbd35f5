//! Generates `docs/compose.md` from the schema, and fails when the page is stale.
//!
//! Paths are relative to a service, unless they start with `<file>`, `<network>`, `<volume>`, `<secret>` or `<config>`.

use crate::schema::{self, Key, Kind, Standing};
use Verdict::{Differs, Ignored, No, Yes};
use std::collections::BTreeSet;

const HEAD: &str = "\
# Will my compose file work?
<!-- Generated from src/compose/schema.rs: REGENERATE=1 cargo test -p compose reference -->

Look up a key below, or run `swarm deploy --dry-run` in your project, which names the line of each key that it rejects.

- **Yes:** the key works as under Docker Compose.
- **Differs:** it works, with the difference in the note.
- **Ignored:** the deploy goes on without it.
- **No:** the deploy is rejected, and nothing changes. The same happens with an unknown key, unless it starts with `x-`.

## Compose's keys
A key belongs to a service unless it is marked as top level. `[]` is a list item in the long syntax.

";

const EXTENSIONS_HEAD: &str = "
## Extensions
These keys are swarm's own, and most projects need only `x-routes` and `x-standby`. Docker Compose ignores them, and
`docker stack deploy` drops them. swarm ignores any other `x-` key, with a warning if it resembles one of these or is
at the wrong level.

";

const MISPLACED_HEAD: &str = "
In these places, an extension is an error:

";

const COMPOSE_ONLY_HEAD: &str = "
## Only with swarm deploy
The `swarm stack` commands read a file [as Docker Swarm does](deploy-reference.md#deploy-and-stack-deploy). They reject
a periodic `pull_policy`, warn of a network with the driver `bridge`, and ignore or reject these keys:

";

const EDITORS: &str = "
## Completion in an editor
Copy [compose.schema.json](compose.schema.json) into your project, and begin the compose file with
`# yaml-language-server: $schema=compose.schema.json`.
";

/// Each key of these mappings has a row. A deeper key that just works is listed in the row of an ancestor.
const WITH_ROWS: &[&str] = &["<file>", "<service>", "build", "deploy", "<network>", "<volume>", "<secret>", "<config>"];

/// What `swarm deploy` does with a key. The page shows the variant's name.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Verdict {
    Yes,
    Differs,
    Ignored,
    No,
}

/// In the order of the page.
const EXTENSIONS: &[(&str, &str)] = &[
    ("x-routes", "Gives the service [a host name with HTTPS](https.md). A route has further [options](routes.md)."),
    ("<file>.x-standby", "Keeps a [standby](standby.md) of all the project's volumes on another node."),
    ("<volume>.x-standby", "Keeps a [standby](standby.md) of this volume."),
    (
        "<file>.x-backup",
        "Sets the [backups](backups.md#choose-the-volumes) of every volume that has no `x-backup` of its own. \
         With `false`, those have none.",
    ),
    (
        "<volume>.x-backup",
        "Sets the [backups](backups.md#choose-the-volumes) of this volume. It is a target's name, a mapping, or \
         `false` for no backup.",
    ),
    (
        "<file>.x-mounts",
        "Chooses what a [mount from the project](from-compose.md#mounts) becomes: `files`, `volume` or `host`.",
    ),
    ("x-policy", "Limits [which connections](networking.md#policies) the service accepts."),
    ("<network>.x-policy", "Sets that [policy](networking.md#policies) for every service on the network."),
    ("secrets[].x-env", "Also delivers the secret [as this variable](secrets.md#a-secret-as-a-variable)."),
    ("<secret>.x-command", "Takes the secret [from a program](secrets.md#a-secret-from-a-program)."),
    (
        "ports[].x-proxy-protocol",
        "With `true`, sends the client's address in a [PROXY header](network-reference.md#proxy-protocol).",
    ),
    (
        "deploy.x-at-most-one",
        "With `true` or the length of a lease, [keeps a replica from running \
         twice](services.md#at-most-one-task).",
    ),
    ("deploy.x-autonomous", "With `true`, the service [keeps running on a node that is cut off](nat.md#edge-nodes)."),
    (
        "deploy.x-autoscale",
        "[Scales](scheduling.md#autoscaling) the replicas by CPU, memory or request rate, down to zero.",
    ),
    (
        "deploy.x-balance",
        "Chooses the [balancing](networking.md#load-balancing): `round-robin` (default), `source-hash`, \
         `least-connections` or `nearest`.",
    ),
    ("deploy.x-deadline", "[Cancels a job or a one-shot](deploy.md#a-migration-that-hangs) that runs for longer."),
    (
        "deploy.x-endpoints",
        "Adds [further names](network-reference.md#named-endpoints), each for the replicas that pass a probe.",
    ),
    ("deploy.x-liveness", "A replica that fails this [probe](services.md#health-checks-and-probes) is replaced."),
    (
        "deploy.x-min-available",
        "Updates, drains and maintenance [leave this many replicas up](deploy.md#keeping-replicas-available).",
    ),
    (
        "deploy.x-placement",
        "Says whether [volumes bind a replica](volume-reference.md#which-volumes-bind-a-task) to a node: `pinned` \
         (default), `any` or [`replaceable`](volume-reference.md#replaceable-volumes).",
    ),
    ("<volume>.x-placement", "Says the same for one volume."),
    ("deploy.x-priority", "A service may [preempt](scheduling.md#priority-and-preemption) those with a lower number."),
    (
        "deploy.x-readiness",
        "A replica gets no traffic while it fails this [probe](services.md#health-checks-and-probes).",
    ),
    (
        "deploy.x-replace-after",
        "Says how long to wait for a node that is down, as a duration or `never`. It has [three \
         meanings](volume-reference.md#when-a-node-is-down), which depend on the service's volumes. With \
         `auto_promote_within` it is also a lease, whose end stops the service.",
    ),
    (
        "deploy.x-role",
        "Says [whether the service is meant to exit](from-compose.md#servers-and-one-shots): `server` or \
         `one-shot`.",
    ),
    ("deploy.x-schedule", "Runs a job on a [schedule](jobs.md#schedules). It is a cron expression or a mapping."),
    ("deploy.x-scheduler", "Names an [external scheduler](extend.md#external-schedulers)."),
    ("deploy.restart_policy.x-backoff-max", "Doubles the [restart delay](services.md#restarts) up to this duration."),
    (
        "deploy.update_config.x-canary",
        "Updates this many [canaries](deploy-reference.md#release-to-canaries-first), and then waits for their \
         promotion.",
    ),
    (
        "deploy.update_config.x-canary-analysis",
        "[Promotes the canaries or rolls them back](deploy-reference.md#canary-analysis) by their requests.",
    ),
    ("deploy.update_config.x-canary-promote-after", "Promotes the canaries once they have been up for this duration."),
    ("deploy.update_config.x-canary-weight", "Gives the canaries this percentage of the routed requests."),
    (
        "<volume>.x-scratch",
        "With `true`, the containers of a [pod](pods.md#pods) share the volume, and it ends with the pod.",
    ),
];

/// What later stages do with a key that the schema honours. Any other key has the schema's verdict.
const NOTES: &[(&str, Verdict, &str)] = &[
    ("annotations", Differs, "They become labels of the container, and `labels` overrides them."),
    ("attach", Ignored, NO_EFFECT),
    ("build", Differs, "The image is [built on your computer](images.md#building) and uploaded."),
    ("build.cache_from", Yes, BY_BUILDER),
    ("build.cache_to", Yes, BY_BUILDER),
    ("build.entitlements", Yes, BY_BUILDER),
    ("build.no_cache_filter", Yes, BY_BUILDER),
    ("build.privileged", Yes, BY_BUILDER),
    ("build.secrets[].gid", Ignored, IN_DOCKERFILE),
    ("build.secrets[].mode", Ignored, IN_DOCKERFILE),
    ("build.secrets[].uid", Ignored, IN_DOCKERFILE),
    ("configs", Differs, OWNED_BY_ROOT),
    (
        "container_name",
        Differs,
        "It works in DNS and in commands, but [lists show another name](compose-differences.md#names).",
    ),
    ("cpu_count", Differs, CPU_LIMIT),
    ("cpu_period", Differs, CPU_LIMIT),
    ("cpu_quota", Differs, CPU_LIMIT),
    (
        "depends_on",
        Differs,
        "It orders [the first start and deploys](services.md#start-order), and the old container serves while it \
         waits.",
    ),
    ("depends_on.<name>.restart", Ignored, "A service is not restarted with its dependency."),
    ("deploy.mode", Yes, "It can also make the service a [job](jobs.md)."),
    ("deploy.placement", Differs, "Compose ignores it, and swarm [applies it](scheduling.md#placement)."),
    ("deploy.replicas", Yes, "Replicas that share a volume [stay on its node](from-compose.md#where-services-run)."),
    ("deploy.resources.reservations.devices[].options", No, UNLESS_EMPTY),
    ("deploy.rollback_config", Differs, ROLLING),
    ("deploy.update_config", Differs, ROLLING),
    ("develop", Ignored, NO_EFFECT),
    ("entrypoint", Differs, "An empty one needs a `command`."),
    ("environment", Yes, "[Templates](secrets.md#templates) such as `{{.Task.Slot}}` are expanded."),
    ("extends", Differs, LOCAL_FILES),
    ("external_links", No, "Use an external network and `aliases`."),
    ("gpus", Differs, "It [needs a count](scheduling.md#gpus-and-other-resources), so `all` is rejected."),
    ("gpus[].options", No, UNLESS_EMPTY),
    ("healthcheck", Differs, "A container that turns unhealthy is [replaced](from-compose.md#health-checks)."),
    ("hostname", Yes, "Without it, each replica has a fixed hostname."),
    ("image", Differs, "A tag [keeps its deployed image](from-compose.md#update-images) until you pull."),
    ("ipc", Differs, IN_A_POD),
    ("links", Differs, "An alias resolves in the other services of the network too."),
    ("logging.driver", Differs, "It must be one of swarm's [log drivers](daemon.md#log-drivers)."),
    ("mac_address", Yes, "It applies to the service's first network by name."),
    ("mem_reservation", Differs, "It reserves that memory on a node."),
    (
        "network_mode",
        Differs,
        "Only `bridge`, `default`, `host`, `none` and `service:NAME` work, [with \
         differences](compose-differences.md#networks-and-ports).",
    ),
    ("networks", Differs, "A service's name resolves to [one virtual IP](compose-differences.md#names)."),
    ("networks.<name>.ipv4_address", Yes, "The service must have a single replica."),
    (
        "networks.<name>.driver_opts",
        Differs,
        "Only [three options](network-reference.md#interface-settings) have an effect.",
    ),
    ("pid", Differs, IN_A_POD),
    (
        "ports",
        Differs,
        "A port [opens on every node](compose-differences.md#networks-and-ports), but that of a database stays on \
         loopback unless it has an address.",
    ),
    ("post_start", Yes, "It runs again after each restart."),
    ("pre_start", Differs, "It runs [before every container](pods.md#init-containers) of the service."),
    ("pull_policy", Differs, "`daily`, `weekly` and `every_*` mean `always`. `build` builds at every deploy."),
    (
        "restart",
        Differs,
        "A restart creates a new container. Without this key, [a service is restarted \
         too](from-compose.md#servers-and-one-shots).",
    ),
    ("runtime", Yes, "The nodes must [have that runtime](extend.md#other-runtimes)."),
    ("secrets", Differs, OWNED_BY_ROOT),
    (
        "security_opt",
        Differs,
        "It takes [seccomp and AppArmor profiles](security.md#container-isolation), and `writable-cgroups=true` \
         for systemd, but no SELinux labels.",
    ),
    ("userns_mode", Differs, "Only [`auto`](security.md#user-namespaces) and `host` have an effect."),
    ("volumes", Differs, "A path in the project is [uploaded or becomes a volume](from-compose.md#mounts)."),
    ("volumes[].type", Differs, "Only `volume`, `bind` and `tmpfs` work."),
    (
        "volumes_from",
        Differs,
        "It shares the volumes that the file lists, but [not those of the \
         image](compose-differences.md#files-and-volumes).",
    ),
    ("<file>.include", Differs, LOCAL_FILES),
    ("<file>.version", Ignored, "Compose ignores it too."),
    ("<file>.volumes", Differs, "A volume is [on one node](volumes.md), and its services run there."),
    ("<network>.attachable", Differs, "`docker run --network` needs it."),
    (
        "<network>.driver",
        Differs,
        "`bridge` creates an overlay network. The other drivers are `overlay`, `macvlan`, `ipvlan` and `cni`.",
    ),
    ("<network>.driver_opts", Differs, "Of a bridge's options, only the MTU has an effect on an overlay network."),
    ("<secret>.driver", No, UNLESS_EMPTY),
    ("<secret>.driver_opts", No, UNLESS_EMPTY),
    ("<volume>.driver", Differs, "It is `local`, or the name of a [volume plugin](extend.md#volume-plugins)."),
];
const BY_BUILDER: &str = "Podman and Buildah have [limits](limits.md#builds-and-images).";
const CPU_LIMIT: &str = "Without `cpus`, the limit is `cpu_quota` divided by `cpu_period`, or else `cpu_count`.";
const IN_A_POD: &str = "`service:NAME` works only [in a pod](pods.md#pods), and `container:NAME` is rejected.";
const IN_DOCKERFILE: &str = "Set it in the Dockerfile's `RUN --mount`.";
const LOCAL_FILES: &str = "It reads only local files.";
const NO_EFFECT: &str = "It has no effect with `docker compose up -d` either.";
const OWNED_BY_ROOT: &str = "The file belongs to root and has mode 0444, unless you set `uid`, `gid` or `mode`.";
const ROLLING: &str = "Compose ignores it, and swarm [applies it](deploy-reference.md#update-settings).";
const UNLESS_EMPTY: &str = "Remove it, or leave it empty.";

/// The keys of the mappings inside a value, and what their path adds to the value's.
pub(super) fn nested(kind: &Kind) -> Option<(String, &'static [Key])> {
    let (suffix, keys) = match kind {
        Kind::Object(keys) | Kind::TextOr(keys) | Kind::Backup(keys) | Kind::ObjectOrNull(keys) => ("", *keys),
        Kind::TextOrList(keys) => ("[]", *keys),
        Kind::List(item) => ("[]", nested(item)?.1),
        Kind::Members(member) => (".<name>", nested(member)?.1),
        Kind::DependsOn => (".<name>", schema::DEPENDENCY),
        Kind::ServiceNetworks => (".<name>", schema::ATTACHMENT),
        Kind::Ulimits => (".<name>", schema::ULIMIT),
        Kind::EnvFile => ("[]", schema::ENV_FILE),
        Kind::Ports => ("[]", schema::PORT),
        Kind::Volumes => ("[]", schema::MOUNT),
        Kind::FileReferences => ("[]", schema::FILE_REFERENCE),
        Kind::Tls => ("", schema::TLS_SECRETS),
        Kind::Build => ("", schema::BUILD),
        Kind::External => ("", schema::EXTERNAL),
        Kind::Text
        | Kind::TextOrNull
        | Kind::Scalar
        | Kind::Bool
        | Kind::Switch
        | Kind::Int
        | Kind::Count
        | Kind::Number
        | Kind::Duration
        | Kind::Bytes
        | Kind::Size
        | Kind::Choice(_)
        | Kind::Words
        | Kind::Test
        | Kind::Texts
        | Kind::TextOrTexts
        | Kind::Scalars
        | Kind::Pairs { .. }
        | Kind::Options
        | Kind::Hosts
        | Kind::FileMode
        | Kind::MountChoices
        | Kind::Anything => return None,
    };
    Some((suffix.to_owned(), keys))
}

/// Every mapping of the schema with its path, parents first.
fn mappings(path: &str, keys: &'static [Key], all: &mut Vec<(String, &'static [Key])>) {
    all.push((path.to_owned(), keys));
    for key in keys.iter().filter(|key| matches!(key.standing, Standing::Honoured)) {
        // These two are checked before the schema is applied.
        let inner = match key.name {
            "extends" => Some((String::new(), schema::EXTENDS)),
            "include" => Some(("[]".to_owned(), schema::INCLUDE)),
            _ => nested(&key.kind),
        };
        let Some((suffix, keys)) = inner else { continue };
        let inner_path = match (path, key.name.strip_suffix('s')) {
            ("<file>", Some(object)) => format!("<{object}>"),
            _ => format!("{}{suffix}", join(path, key.name)),
        };
        mappings(&inner_path, keys, all);
    }
}

fn join(path: &str, name: &str) -> String {
    if path == "<service>" { name.to_owned() } else { format!("{path}.{name}") }
}

/// A key at one place of the schema.
struct Entry {
    path: String,
    parent: String,
    key: &'static Key,
}

impl Entry {
    /// Under `swarm deploy`.
    fn standing(&self) -> Standing {
        self.key.in_compose.unwrap_or(self.key.standing)
    }

    fn is_honoured(&self) -> bool {
        matches!(self.standing(), Standing::Honoured)
    }

    fn is_extension(&self) -> bool {
        self.key.name.starts_with("x-") && self.is_honoured()
    }

    fn is_misplaced_extension(&self) -> bool {
        self.key.name.starts_with("x-") && matches!(self.standing(), Standing::Refused(_))
    }

    fn note(&self) -> Option<(Verdict, &'static str)> {
        NOTES.iter().find(|(path, ..)| *path == self.path).map(|(_, verdict, note)| (*verdict, *note))
    }

    fn has_row(&self) -> bool {
        WITH_ROWS.contains(&self.parent.as_str()) || self.is_extension() || !self.is_honoured() || self.note().is_some()
    }

    fn verdict(&self) -> Verdict {
        match self.standing() {
            Standing::Honoured => self.note().map_or(Yes, |(verdict, _)| verdict),
            Standing::Ignored(..) => Ignored,
            Standing::Refused(_) => No,
        }
    }

    fn explanation(&self) -> String {
        let (Standing::Ignored(_, message) | Standing::Refused(message)) = self.standing() else {
            return self.note().map_or("", |(_, note)| note).to_owned();
        };
        match self.key.fine {
            [] => sentence(message),
            fine => format!("{} The value {} is fine.", sentence(message), code(fine)),
        }
    }

    /// The path as a file has it, and whether that starts at the top level.
    fn written(&self) -> (String, bool) {
        match self.path.strip_prefix('<').and_then(|path| path.split_once(">.")) {
            Some(("file", rest)) => (rest.to_owned(), true),
            Some((object, rest)) => (format!("{object}s.<name>.{rest}"), true),
            None => (self.path.clone(), false),
        }
    }

    fn title(&self) -> String {
        let (path, is_top_level) = self.written();
        if is_top_level { format!("`{path}` (top level)") } else { format!("`{path}`") }
    }

    /// Alphabetical, but a service's `volumes` and all its keys come before the top-level ones.
    fn order(&self) -> (String, bool, String) {
        let (path, is_top_level) = self.written();
        let first = path.split(['.', '[']).next().unwrap_or_default();
        (first.to_owned(), is_top_level, path)
    }

    /// The rest of this path below that of `ancestor`, without the marks for items and members.
    fn below(&self, ancestor: &Self) -> Option<String> {
        let rest = self.path.strip_prefix(&ancestor.path).filter(|rest| rest.starts_with(['.', '[']))?;
        let names = rest.replace("[]", "").replace(".<name>", "");
        Some(names.trim_start_matches('.').to_owned())
    }
}

fn entries() -> Vec<Entry> {
    let mut all = Vec::new();
    mappings("<file>", schema::TOP, &mut all);
    let mut entries = Vec::new();
    for (parent, keys) in all {
        // References to configs and to the secrets of a build share their table with those to secrets.
        for key in keys.iter().filter(|key| key.name != "x-env" || parent == "secrets[]") {
            entries.push(Entry { path: join(&parent, key.name), parent: parent.clone(), key });
        }
    }
    entries.sort_by_key(Entry::order);
    entries
}

/// Fails if the lists above disagree with the schema.
fn check_lists(entries: &[Entry]) {
    let extensions: BTreeSet<&str> =
        entries.iter().filter(|entry| entry.is_extension()).map(|entry| entry.path.as_str()).collect();
    let described: BTreeSet<&str> = EXTENSIONS.iter().map(|(path, _)| *path).collect();
    assert_eq!(extensions, described, "EXTENSIONS must describe exactly the schema's x- keys");
    for (path, ..) in NOTES {
        let is_honoured = entries.iter().any(|entry| entry.path == *path && entry.is_honoured());
        assert!(is_honoured, "{path} is in NOTES, but the schema does not honour it");
    }
    for entry in entries.iter().filter(|entry| entry.key.in_compose.is_some() && entry.is_honoured()) {
        assert!(entry.note().is_some(), "only the Compose dialect takes {}, so it must be in NOTES", entry.path);
    }
}

/// `text`, followed by the keys that have no row and whose nearest ancestor with a row is `row`.
fn with_inner_keys(text: &str, row: &Entry, entries: &[Entry]) -> String {
    let mut names = Vec::new();
    for entry in entries.iter().filter(|entry| !entry.has_row()) {
        let Some(name) = entry.below(row) else { continue };
        let ancestors = entries.iter().filter(|other| other.has_row() && entry.below(other).is_some());
        let nearest = ancestors.max_by_key(|ancestor| ancestor.path.len());
        if nearest.is_some_and(|nearest| nearest.path == row.path) {
            names.push(name);
        }
    }
    if names.is_empty() { text.to_owned() } else { format!("{text} Keys: {}.", code(names)).trim_start().to_owned() }
}

/// One of the schema's messages, which continue a line, as a sentence.
fn sentence(message: &str) -> String {
    let message = message.trim_start_matches("ignored; ").trim_end_matches(':');
    let (initial, rest) = message.split_at(1);
    format!("{}{rest}.", initial.to_uppercase())
}

fn code(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    names.into_iter().map(|name| format!("`{}`", name.as_ref())).collect::<Vec<_>>().join(", ")
}

fn table<const N: usize>(head: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    let rows: String = rows.map(|cells| format!("| {} |\n", cells.join(" | "))).collect();
    format!("| {} |\n|{}\n{rows}", head.join(" | "), "---|".repeat(N))
}

fn compose_table(entries: &[Entry]) -> String {
    let shown = entries.iter().filter(|it| it.has_row() && !it.is_extension() && !it.is_misplaced_extension());
    let rows = shown.map(|entry| {
        let note = with_inner_keys(&entry.explanation(), entry, entries);
        [entry.title(), format!("{:?}", entry.verdict()), note]
    });
    table(["Key", "Works", "Note"], rows)
}

fn extension_table(entries: &[Entry]) -> String {
    let rows = EXTENSIONS.iter().map(|(path, effect)| {
        let entry = entries.iter().find(|entry| entry.path == *path).expect("the schema has the key");
        [entry.title(), with_inner_keys(effect, entry, entries)]
    });
    table(["Key", "Effect"], rows)
}

fn misplaced_table(entries: &[Entry]) -> String {
    let misplaced = entries.iter().filter(|entry| entry.is_misplaced_extension());
    table(["Key", "What to do"], misplaced.map(|entry| [entry.title(), entry.explanation()]))
}

fn page() -> String {
    let entries = entries();
    check_lists(&entries);
    let compose_only = entries.iter().filter(|entry| entry.key.in_compose.is_some()).map(|entry| &entry.path);
    [
        HEAD,
        &compose_table(&entries),
        EXTENSIONS_HEAD,
        &extension_table(&entries),
        MISPLACED_HEAD,
        &misplaced_table(&entries),
        COMPOSE_ONLY_HEAD,
        &format!("{}.\n", code(compose_only)),
        EDITORS,
    ]
    .concat()
}

#[allow(clippy::disallowed_methods, reason = "the page is read, and regenerated on demand")]
pub(super) fn assert_up_to_date(name: &str, content: &str) {
    let path = format!("{}/../../docs/{name}", env!("CARGO_MANIFEST_DIR"));
    if std::env::var_os("REGENERATE").is_some() {
        std::fs::write(&path, content).expect("the page is written");
    }
    let stored = std::fs::read_to_string(path).unwrap_or_default();
    assert!(stored == content, "docs/{name} is stale: run this test with REGENERATE=1");
}

#[test]
fn the_compose_reference_is_up_to_date() {
    assert_up_to_date("compose.md", &page());
}
