//! The flags of Docker Compose that have no field: those that are rejected with a remedy, and those without an effect.

use clap::{Arg, ArgAction, Command};

const IN_THE_FILE: &str = "set that for the service in a compose file, and add the file with -f";
const USE_RUN: &str = "services outlive this command; use \"swarm compose run SERVICE\" for its exit code";
const USE_LOGS: &str = "use \"swarm compose up -d\", and then \"swarm compose logs -f\" with its own flags";
const ANONYMOUS_VOLUMES: &str =
    "after \"swarm compose down\", \"swarm volume rm\" removes an anonymous volume and deletes its data";

/// Commands, flags and the remedy. A flag's short form follows its comma. The empty command is `compose` itself, and `*` is
/// each command.
const REJECTED: &[(&str, &str, &str)] = &[
    ("", "project-directory", "paths are relative to the first compose file"),
    ("*", "dry-run", "use \"swarm deploy --dry-run\" for the plan of a deploy"),
    ("up", "abort-on-container-exit abort-on-container-failure exit-code-from", USE_RUN),
    ("up", "no-start", "\"swarm compose run\" creates what it needs by itself"),
    ("up", "renew-anon-volumes,V", ANONYMOUS_VOLUMES),
    ("rm", "volumes,v", ANONYMOUS_VOLUMES),
    ("up", "attach attach-dependencies no-attach no-log-prefix timestamps", USE_LOGS),
    ("up", "always-recreate-deps", "name the dependencies too, with --force-recreate"),
    ("start", "wait-timeout", "use \"swarm compose up -d --wait-timeout SECONDS\""),
    ("wait", "down-project", "run \"swarm compose down\" afterwards"),
    ("logs", "index", "use \"swarm logs\" with a container from \"swarm compose ps -q SERVICE\""),
    ("ps", "filter", "use --status"),
    ("ls", "filter", "use --format json, and select from that"),
    ("version", "format,f", "use --short"),
    ("pull", "include-deps", "name the dependencies too, or name no service"),
    ("pull", "policy", "nodes pull what is missing by themselves, and this command always asks the registry"),
    ("config", "output,o", "redirect the output to the file"),
    ("config", "hash lock-image-digests resolve-image-digests", "\"swarm compose images\" lists the deployed digests"),
    (
        "config",
        "environment format models networks profiles variables volumes no-consistency no-env-resolution no-normalize \
         no-path-resolution",
        "use \"docker compose config\", which needs no cluster",
    ),
    ("build", "check print memory,m provenance sbom", "use \"docker compose build\", which uploads nothing"),
    ("build", "ssh", IN_THE_FILE),
    ("run", "remove-orphans", "use \"swarm compose up -d --remove-orphans\""),
    ("up", "watch,w", "run \"swarm deploy\" after a change"),
    ("up down stop restart", "timeout,t", "set the service's stop_grace_period"),
    ("down", "rmi", "use \"swarm image prune --cluster\""),
    ("run", "publish,p service-ports,P use-aliases", "a one-off task gets no traffic; see \"swarm port-forward\""),
    ("run", "volume,v label,l cap-add cap-drop env-from-file", IN_THE_FILE),
    ("run", "name", "the cluster names a one-off task, and --detach prints that name"),
    ("build", "push", "images are uploaded to the cluster, which needs no registry"),
];

/// They ask for what happens anyway, or concern only Compose's own display. One that ends in `=` takes a value.
const IMPLIED: &[(&str, &str)] = &[
    ("", "ansi= progress= parallel= compatibility all-resources"),
    ("up logs", "no-color"),
    ("up run", "quiet-pull quiet-build"),
    ("up", "menu yes,y"),
    ("run", "rm quiet,q"),
    ("down kill", "remove-orphans"),
    ("restart scale", "no-deps"),
    ("start", "wait"),
    ("build", "progress= parallel force-rm with-dependencies"),
    ("pull", "ignore-buildable"),
    ("ps", "no-trunc orphans"),
    ("cp", "all"),
];

pub fn add_to(compose: Command) -> Command {
    add(compose, "").mut_subcommands(|command| {
        let name = command.get_name().to_owned();
        // A hidden command names its alternative, whatever its flags.
        if command.is_hide_set() { command } else { add(command, &name) }
    })
}

fn add(mut command: Command, name: &str) -> Command {
    let applies = |commands: &str| commands.split(' ').any(|it| it == name || it == "*");
    for (_, flags, remedy) in REJECTED.iter().filter(|row| applies(row.0)) {
        command = command.args(flags.split(' ').map(|flag| {
            let (long, short) = flag.split_once(',').unwrap_or((flag, ""));
            let reject = move |_: &str| Err::<String, _>(format!("--{long} is not supported: {remedy}"));
            let arg = Arg::new(flag).long(long).short(short.chars().next()).hide(true).value_name("VALUE");
            // The next word is not taken for its value, so the error does not blame that word.
            arg.num_args(0..=1).require_equals(true).default_missing_value("true").value_parser(reject)
        }));
    }
    let implied = IMPLIED.iter().filter(|row| applies(row.0)).flat_map(|row| row.1.split(' '));
    command.args(implied.map(|flag| {
        let action = if flag.ends_with('=') { ArgAction::Set } else { ArgAction::SetTrue };
        let (long, short) = flag.split_once(',').unwrap_or((flag.trim_end_matches('='), ""));
        Arg::new(flag).long(long).short(short.chars().next()).action(action).hide(true)
    }))
}
