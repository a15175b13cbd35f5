//! Generates `docs/compose.md` from the schema, and fails when the page is stale.

use crate::schema::{self, Key, Kind, Standing};
use std::collections::BTreeSet;

const HEAD: &str = "\
# Compose file reference
<!-- Generated from src/compose/schema.rs: REGENERATE=1 cargo test -p compose reference -->

Every key that `swarm deploy` and the `swarm stack` commands know. See [the guide](deploy-reference.md#compose-files) for merging,
variables and examples. An unknown key is an error, unless its name starts with `x-`. Those are ignored, with a
warning if they resemble one of the extensions below or are at the wrong level.

An editor can complete and check these keys with [compose.schema.json](compose.schema.json). Copy that file into your
project, and begin a compose file with `# yaml-language-server: $schema=compose.schema.json`.
";

/// Paths are relative to a service, unless they start with `<volume>` or `<network>`.
const EXTENSIONS: &[(&str, &str)] = &[
    (
        "deploy.x-readiness",
        "[Readiness probe](services.md#health-checks-and-probes): a task gets no traffic while it fails.",
    ),
    ("deploy.x-liveness", "[Liveness probe](services.md#health-checks-and-probes): a task that fails it is replaced."),
    (
        "deploy.x-autoscale",
        "[Scales](scheduling.md#autoscaling) the replicas by CPU, memory or request rate, down to zero.",
    ),
    ("deploy.x-schedule", "Runs a job on a [schedule](jobs.md#schedules): a cron expression, or a mapping."),
    ("deploy.x-scheduler", "The name of an [external scheduler](extend.md#external-schedulers)."),
    ("<volume>.x-scratch", "`true`: a volume that the tasks of a [pod](pods.md#pods) share, and that ends with it."),
    ("deploy.x-role", "`server` or `one-shot`: [whether it is meant to exit](from-compose.md#servers-and-one-shots)."),
    ("deploy.x-deadline", "[Cancels a job or a one-shot](deploy.md#a-migration-that-hangs) that runs for longer."),
    ("deploy.x-autonomous", "`true`: [keeps running on a node that is cut off](nat.md#edge-nodes)."),
    ("deploy.x-at-most-one", "`true` or a lease duration: [never runs two copies](services.md#at-most-one-task)."),
    (
        "deploy.x-min-available",
        "Updates, drains and maintenance [leave this many replicas up](deploy.md#keeping-replicas-available).",
    ),
    (
        "deploy.x-endpoints",
        "[Further names](network-reference.md#named-endpoints), each for the tasks that pass a probe.",
    ),
    (
        "deploy.x-priority",
        "An integer: tasks may [preempt](scheduling.md#priority-and-preemption) those of a lower priority.",
    ),
    (
        "deploy.x-balance",
        "[Balancing](networking.md#load-balancing): `round-robin` (default), `source-hash`, `least-connections` or `nearest`.",
    ),
    (
        "deploy.x-placement",
        "`pinned` (default), `any` or [`replaceable`](volume-reference.md#replaceable-volumes): whether [volumes bind a task](volume-reference.md#which-volumes-bind-a-task) to a node.",
    ),
    (
        "deploy.x-replace-after",
        "A duration or `never`: the delay before replacing a task whose [node is \
         down](volume-reference.md#when-a-node-is-down).",
    ),
    ("deploy.restart_policy.x-backoff-max", "Doubles the [restart delay](services.md#restarts) up to this duration."),
    ("deploy.update_config.x-canary", "Updates this many [canary tasks](deploy-reference.md#release-to-canaries-first), then waits for promotion."),
    (
        "deploy.update_config.x-canary-analysis",
        "[Promotes the canaries or rolls them back](deploy-reference.md#canary-analysis) by their requests.",
    ),
    ("deploy.update_config.x-canary-promote-after", "Promotes the canaries once they have been up for this duration."),
    ("deploy.update_config.x-canary-weight", "The percentage of [routed requests](deploy-reference.md#release-to-canaries-first) that the canaries get."),
    (
        "x-routes",
        "[HTTP routes](https.md): the host names and paths at which every node serves the service, and their [options](routes.md).",
    ),
    (
        "ports[].x-proxy-protocol",
        "`true`: sends the client's address in a [PROXY header](network-reference.md#proxy-protocol).",
    ),
    ("secrets[].x-env", "Also delivers the secret [as this variable](secrets.md#a-secret-as-a-variable)."),
    ("<secret>.x-command", "Takes the secret [from a program](secrets.md#a-secret-from-a-program)."),
    ("x-policy", "[Network policy](networking.md#policies): which connections the service accepts."),
    (
        "<file>.x-backup",
        "[Backs up](backups.md#choose-the-volumes) every volume that has no `x-backup` of its own; `false` backs up none of those.",
    ),
    (
        "<file>.x-mounts",
        "Overrides what a [mount from the project](from-compose.md#mounts) becomes: `files`, `volume` or `host`.",
    ),
    ("<file>.x-standby", "Keeps a [standby](standby.md) of all the project's volumes."),
    ("<network>.x-policy", "[Network policy](networking.md#policies) for every service on the network."),
    (
        "<volume>.x-backup",
        "[Backs the volume up](backups.md#choose-the-volumes) on a schedule: a target's name, a mapping, or `false` for no backup.",
    ),
    ("<volume>.x-placement", "Like `deploy.x-placement`, for one volume."),
    ("<volume>.x-standby", "Keeps a [recent copy](standby.md) of the volume on another node."),
];

/// Keys that the schema accepts, but of which later stages reject some or all values.
const RESTRICTED: &[(&str, &str)] = &[
    ("external_links", "Rejected at deployment. Use an external network and `aliases`."),
    ("network_mode", "Only `bridge`, `default`, `host`, `none` and `service:NAME`."),
    ("container_name", "A DNS alias on each of the service's networks. Containers are named after their tasks."),
    ("ipc", "`service:NAME` only [in a pod](pods.md#pods). Not `container:NAME`."),
    ("pid", "`service:NAME` only [in a pod](pods.md#pods). Not `container:NAME`."),
    (
        "pull_policy",
        "`daily`, `weekly` and `every_*` mean `always` for `swarm deploy`; `stack deploy` rejects them. `build` [builds](images.md#building) at every deploy.",
    ),
    (
        "security_opt",
        "[Seccomp and AppArmor profiles](security.md#container-isolation), and `writable-cgroups=true` for systemd, but no SELinux labels.",
    ),
    ("logging.driver", "One of the [log drivers](daemon.md#log-drivers)."),
    ("volumes[].type", "Only `volume`, `bind` and `tmpfs`."),
    ("depends_on.<name>.restart", "`true` is ignored with a warning."),
    (
        "networks.<name>.driver_opts",
        "[Three options](network-reference.md#interface-settings) have an effect; others yield a warning.",
    ),
    ("gpus[].options", "Rejected unless empty."),
    ("deploy.resources.reservations.devices[].options", "Rejected unless empty."),
    (
        "<network>.driver",
        "Only `overlay`, `macvlan`, `ipvlan` and `cni`. `bridge` creates an overlay network, and `stack deploy` warns of that.",
    ),
    ("<volume>.driver", "`local`, or the name of a [volume plugin](extend.md#volume-plugins)."),
    ("<secret>.driver", "Rejected unless empty."),
    ("<secret>.driver_opts", "Rejected unless empty."),
];

/// Keys that only the Compose dialect takes.
const COMPOSE_ONLY: &[(&str, &str)] = &[
    ("annotations", "Become container labels. `labels` overrides them."),
    ("attach", NO_EFFECT),
    ("develop", NO_EFFECT),
    ("cpu_quota", CPU_LIMIT),
    ("cpu_period", CPU_LIMIT),
    ("cpu_count", CPU_LIMIT),
    ("mac_address", "Applies to the service's first network by name."),
    ("use_api_socket", "Only `false`."),
    (
        "volumes_from",
        "Mounts the volumes that the file lists for another service, but not those that its image declares. An \
         anonymous one becomes the volume `SERVICE-TARGET`.",
    ),
];
const NO_EFFECT: &str = "No effect, as with `docker compose up -d`.";
const CPU_LIMIT: &str = "Set the CPU limit, unless `cpus` does: the quota divided by the period, or else the count.";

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

fn code(names: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    names.into_iter().map(|name| format!("`{}`", name.as_ref())).collect::<Vec<_>>().join(", ")
}

fn table(head: &str, rows: impl IntoIterator<Item = (String, String)>) -> String {
    let rows: String = rows.into_iter().map(|(left, right)| format!("| {left} | {right} |\n")).collect();
    format!("| {head} |\n|---|---|\n{rows}")
}

/// One row per message, with all keys that share it.
fn by_message(keys: Vec<(String, &str)>) -> Vec<(String, String)> {
    let mut seen = BTreeSet::new();
    let messages = keys.iter().map(|(_, message)| *message).filter(|message| seen.insert(*message));
    let paths = |message| keys.iter().filter(move |(_, own)| *own == message).map(|(path, _)| path);
    messages.map(|message| (code(paths(message)), message.replace('*', "\\*"))).collect()
}

fn page() -> String {
    let mut all = Vec::new();
    mappings("<file>", schema::TOP, &mut all);
    let (mut supported, mut ignored, mut rejected) = (Vec::new(), Vec::new(), Vec::new());
    let (mut known, mut extensions, mut harmless) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    let mut compose_only = Vec::new();
    for (parent, keys) in all {
        let mut names = Vec::new();
        // References to configs and to the secrets of a build share their table with those to secrets.
        for key in keys.iter().filter(|key| key.name != "x-env" || parent == "secrets[]") {
            let path = join(&parent, key.name);
            match key.in_compose {
                None => harmless.extend(key.fine.iter().map(|value| format!("{path}: {value}"))),
                Some(Standing::Ignored(_, message)) => compose_only.push((path.clone(), message)),
                Some(Standing::Honoured | Standing::Refused(_)) => {
                    let described = COMPOSE_ONLY.iter().find(|(described, _)| *described == path);
                    compose_only.push((path.clone(), described.expect("the key is in COMPOSE_ONLY").1));
                }
            }
            match key.standing {
                Standing::Ignored(..) | Standing::Refused(_) if key.in_compose.is_some() => {}
                Standing::Ignored(_, message) => ignored.push((path, message.trim_start_matches("ignored; "))),
                Standing::Refused(message) => rejected.push((path, message)),
                Standing::Honoured => {
                    let is_restricted = RESTRICTED.iter().any(|(restricted, _)| *restricted == path);
                    names.push(format!("`{}`{}", key.name, if is_restricted { "†" } else { "" }));
                    extensions.extend(key.name.starts_with("x-").then(|| path.clone()));
                    known.insert(path);
                }
            }
        }
        names.sort();
        supported.push((code([parent]), names.join(", ")));
    }
    let described: BTreeSet<String> = EXTENSIONS.iter().map(|(path, _)| (*path).to_owned()).collect();
    assert_eq!(extensions, described, "EXTENSIONS must describe exactly the schema's x- keys");
    for (path, _) in RESTRICTED {
        assert!(known.contains(*path), "{path} is in RESTRICTED but not in the schema");
    }
    let rows = |list: &[(&str, &str)]| -> Vec<_> {
        list.iter().map(|(path, text)| (code([path]), (*text).to_owned())).collect()
    };
    [
        HEAD,
        "\nPaths are relative to a service, unless they start with `<file>` (the top level) or with a top-level \
         `<network>`,\n`<volume>`, `<secret>` or `<config>`. `[]` is a list item in the long syntax.\n",
        "\n## Extensions\n`docker stack deploy` drops these keys, so deploy files that use them with `swarm`.\n\n",
        &table("Key | Effect", rows(EXTENSIONS)),
        "\n## Supported keys\nKeys marked † are [restricted](#restricted-keys).\n\n",
        &table("Under | Keys", supported),
        "\n## Restricted keys\n",
        &table("Key | Restriction", rows(RESTRICTED)),
        "\n## Only with swarm deploy\nThe `swarm stack` commands ignore or reject these keys.\n\n",
        &table("Key | With `swarm deploy`", by_message(compose_only)),
        &format!("\n## Ignored with a warning\nThese values cause no warning: {}.\n\n", code(harmless)),
        &table("Key | Reason", by_message(ignored)),
        "\n## Rejected\n",
        &table("Key | What to do", by_message(rejected)),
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
