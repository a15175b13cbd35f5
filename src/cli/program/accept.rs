//! The flag `--accept` of the commands that change a service's spec. The client sends its codes with their requests.

use crate::client::hazards::Accepted;
use clap::builder::PossibleValuesParser;
use clap::{Arg, ArgAction, ArgMatches, Command};
use swarm_model::hazard::Code;

const FLAG: &str = "accept";

const COMMANDS: [&[&str]; 15] = [
    &["deploy"],
    &["undo"],
    &["compose", "down"],
    &["compose", "stop"],
    &["compose", "run"],
    &["compose", "up"],
    &["stack", "deploy"],
    &["stack", "plan"],
    &["stack", "restore"],
    &["stack", "rollback"],
    &["service", "create"],
    &["service", "rollback"],
    &["service", "run"],
    &["service", "scale"],
    &["service", "update"],
];

pub(super) fn add_to(root: Command) -> Command {
    COMMANDS.into_iter().fold(root, add_below)
}

fn add_below(command: Command, path: &[&str]) -> Command {
    match path.split_first() {
        Some((name, rest)) => {
            command.mut_subcommands(|below| if below.get_name() == *name { add_below(below, rest) } else { below })
        }
        None => command.arg(flag()),
    }
}

fn flag() -> Arg {
    Arg::new(FLAG)
        .long(FLAG)
        .value_name("CODE")
        .action(ArgAction::Append)
        .value_delimiter(',')
        .value_parser(PossibleValuesParser::new(Code::ALL.iter().map(|code| code.name())))
        .hide_possible_values(true)
        .help("Go on in spite of the hazard with this code, which a refusal names (repeatable)")
}

/// What the command line accepts.
pub(super) fn given(matches: &ArgMatches) -> Accepted {
    match matches.subcommand() {
        Some((_, below)) => given(below),
        None => Accepted::of(matches.try_get_many::<String>(FLAG).ok().flatten().into_iter().flatten().cloned()),
    }
}
