//! The flags of Docker Compose that have no field: those that are rejected with a remedy, and those without an effect.

use clap::{Arg, ArgAction, Command};

const IN_THE_FILE: &str = "set that for the service in a compose file, and add the file with -f";
const USE_RUN: &str = "services outlive this command; use \"swarm compose run SERVICE\" for its exit code";

/// Commands, flags and the remedy. A flag's short form follows its comma, and the empty command is `compose` itself.
const REJECTED: &[(&str, &str, &str)] = &[
    ("", "project-directory", "paths are relative to the first compose file"),
    (" up down", "dry-run", "use \"swarm deploy --dry-run\" for the plan of a deploy"),
    ("up", "abort-on-container-exit abort-on-container-failure exit-code-from", USE_RUN),
    ("up", "no-start", "\"swarm compose run\" creates what it needs by itself"),
    (
        "up",
        "renew-anon-volumes,V",
        "after \"swarm compose down\", \"swarm volume rm\" removes such a volume and deletes its data",
    ),
    ("up", "watch,w", "run \"swarm deploy\" after a change"),
    ("up down stop restart", "timeout,t", "set the service's stop_grace_period"),
    ("down", "rmi", "use \"swarm image prune --cluster\""),
    ("run", "publish,p service-ports,P use-aliases", "a one-off task gets no traffic; see \"swarm port-forward\""),
    ("run", "volume,v label,l cap-add cap-drop", IN_THE_FILE),
    ("run", "name", "the cluster names a one-off task, and --detach prints that name"),
    ("build", "push", "images are uploaded to the cluster, which needs no registry"),
];

/// They ask for what happens anyway, or concern only Compose's own display. One that ends in `=` takes a value.
const IMPLIED: &[(&str, &str)] = &[
    ("", "ansi= progress= compatibility"),
    ("up logs", "no-color"),
    ("up run", "quiet-pull"),
    ("run", "rm"),
    ("down", "remove-orphans"),
    ("restart", "no-deps"),
    ("start", "wait"),
    ("build", "progress= parallel force-rm"),
    ("pull", "ignore-buildable"),
    ("ps", "no-trunc"),
];

pub fn add_to(compose: Command) -> Command {
    add(compose, "").mut_subcommands(|command| {
        let name = command.get_name().to_owned();
        add(command, &name)
    })
}

fn add(mut command: Command, name: &str) -> Command {
    let applies = |commands: &str| commands.split(' ').any(|it| it == name);
    for (_, flags, remedy) in REJECTED.iter().filter(|row| applies(row.0)) {
        command = command.args(flags.split(' ').map(|flag| {
            let (long, short) = flag.split_once(',').unwrap_or((flag, ""));
            let reject = move |_: &str| Err::<String, _>(format!("--{long} is not supported: {remedy}"));
            let arg = Arg::new(flag).long(long).short(short.chars().next()).hide(true).value_name("VALUE");
            arg.num_args(0..=1).default_missing_value("true").value_parser(reject)
        }));
    }
    let implied = IMPLIED.iter().filter(|row| applies(row.0)).flat_map(|row| row.1.split(' '));
    command.args(implied.map(|flag| {
        let action = if flag.ends_with('=') { ArgAction::Set } else { ArgAction::SetTrue };
        Arg::new(flag).long(flag.trim_end_matches('=')).action(action).hide(true)
    }))
}
