//! Layout of `--help`: command groups, flag headings and examples. The text of each command and flag is its doc comment.

pub mod examples;

use clap::Command;
use std::fmt::Write as _;

/// Headings, each with the names listed under it.
type Sections = &'static [(&'static str, &'static str)];

/// The top-level commands. Every visible command is in exactly one group.
pub const GROUPS: Sections = &[
    ("Common commands", "init join deploy undo db compose status ui stack service node ps logs exec run"),
    (
        "Cluster",
        "machine context join-token leave update upgrade token image-policy backup notify ca unlock unlock-key rebalance events audit inspect",
    ),
    ("Services and stacks", "task route network volume secret config debug port-forward git-remote"),
    (
        "Containers",
        "container create start stop restart kill rm attach cp stats top port pause unpause rename wait diff export",
    ),
    ("Images", "image images build pull push tag rmi load save import commit history login logout"),
    ("This host", "daemon doctor info version system dev completion man"),
];

/// Flag headings for services and containers. A name also covers the flags that extend it: `dns` covers `--dns-add`.
const WORKLOAD_FLAGS: Sections = &[
    (
        "Container",
        "entrypoint args env user group workdir hostname domainname container-label annotation tty interactive attach \
         init stop runtime isolation",
    ),
    (
        "Scheduling",
        "mode replicas autoscale max-concurrent constraint placement-pref priority replace-after at-most-one autonomous scheduler runtime depends-on \
         schedule",
    ),
    (
        "Networking",
        "publish route expose network endpoint-mode balance allow ip ip6 mac-address link dns host add-host",
    ),
    ("Storage, secrets and configs", "mount volume volumes-from tmpfs storage-opt secret config"),
    (
        "Resources",
        "limit reserve generic-resource cpu cpus cpuset memory pids-limit shm-size oom ulimit blkio device gpus",
    ),
    ("Health checks", "health no-healthcheck readiness liveness"),
    ("Restarts", "restart"),
    ("Updates and rollbacks", "update canary rollback"),
    (
        "Security and namespaces",
        "cap privileged read-only security-opt sysctl cgroup-parent cgroupns ipc pid userns uts",
    ),
    ("Logging", "log"),
];

const CLUSTER_FLAGS: Sections = &[
    ("Networking", "advertise-addr listen-addr data-path default-addr-pool"),
    ("Scheduling", "availability placement preemption rebalance dispatcher-heartbeat replace-after restart-grace"),
    ("Elected managers", "managers manager"),
    ("Security", "autolock cert-expiry external-ca"),
    ("Certificates of routes", "acme"),
    ("History and Raft", "task-history-limit spec-history-limit max-snapshots snapshot-interval"),
    ("Recovery", "force-new-cluster restore passphrase-file discard-newer"),
];

const DAEMON_FLAGS: Sections = &[
    ("API", "host group tlscacert tlscert tlskey tls-san"),
    ("Overlay network", "data-path-shards no-big-tso"),
    ("Logging", "log"),
];

/// Adds groups, headings and examples to the command tree. Does not change how arguments are parsed.
pub fn lay_out(root: Command) -> Command {
    let template = root_template(&root);
    decorate(root, "").help_template(template)
}

/// clap lists all subcommands under one heading, so the groups are written into the template.
fn root_template(root: &Command) -> String {
    let (header, literal) = (root.get_styles().get_header(), root.get_styles().get_literal());
    let width = root.get_subcommands().map(|command| command.get_name().len()).max().unwrap_or(0);
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for (heading, names) in GROUPS {
        let _ = writeln!(template, "\n{header}{heading}:{header:#}");
        for command in names.split(' ').filter_map(|name| root.find_subcommand(name)) {
            let (name, about) = (command.get_name(), command.get_about().cloned().unwrap_or_default());
            let _ = writeln!(template, "  {literal}{name:width$}{literal:#}  {about}");
        }
    }
    let _ = write!(template, "\n{header}Global options:{header:#}\n{{options}}{{after-help}}\n\n");
    template + "Run \"swarm COMMAND --help\" for a command's options and examples."
}

/// `path` is the command's name with those of its parents, without `swarm`.
fn decorate(mut command: Command, path: &str) -> Command {
    // `container run` and `swarm init` are also top-level commands.
    let key = ["container ", "swarm "].iter().find_map(|group| path.strip_prefix(group));
    let key = key.filter(|_| path != "container update").unwrap_or(path);
    for (heading, names) in flag_sections(key) {
        command = with_heading(command, heading, names);
    }
    if let Some(examples) = examples::of(key) {
        let header = *command.get_styles().get_header();
        let lines: String = examples.lines().map(|line| format!("\n  {line}")).collect();
        command = command.after_help(format!("{header}Examples:{header:#}{lines}"));
    }
    command.mut_subcommands(|child| {
        let path = format!("{path} {}", child.get_name());
        decorate(child, path.trim_start())
    })
}

fn flag_sections(path: &str) -> Sections {
    match path {
        "service create" | "service update" | "run" | "create" => WORKLOAD_FLAGS,
        "init" | "update" => CLUSTER_FLAGS,
        "daemon" => DAEMON_FLAGS,
        _ => &[],
    }
}

/// clap orders headings by their first flag, and `mut_arg` moves a flag to the end, so they appear in call order.
fn with_heading(mut command: Command, heading: &'static str, names: &str) -> Command {
    for name in names.split(' ') {
        let covers = |long: &str| long.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('-'));
        let flags = command.get_arguments().filter(|arg| arg.get_long().is_some_and(covers));
        for id in flags.map(|arg| arg.get_id().clone()).collect::<Vec<_>>() {
            let position = command.get_arguments().filter(|arg| arg.get_help_heading() == Some(heading)).count();
            command = command.mut_arg(id, |arg| arg.help_heading(heading).display_order(position));
        }
    }
    command
}
