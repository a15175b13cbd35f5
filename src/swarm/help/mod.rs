//! Tests of the whole command tree, with the arguments of `daemon` and `dev`.

mod manual;
mod reference;

use clap::Command;
use cli::program::help::GROUPS;
use cli::program::help::examples::{self, EXAMPLES};

fn command() -> Command {
    crate::PROGRAM.command()
}

fn find<'a>(root: &'a Command, path: &str) -> Option<&'a Command> {
    path.split_whitespace().try_fold(root, |parent, name| parent.find_subcommand(name))
}

fn help(line: &str) -> String {
    command().try_get_matches_from(line.split(' ')).expect_err("help ends parsing").to_string()
}

#[test]
fn the_command_line_is_consistent() {
    command().debug_assert();
    for line in ["swarm daemon --validate=true", "swarm dev up --nodes 2"] {
        let words: Vec<_> = line.split(' ').map(Into::into).collect();
        crate::PROGRAM.read(&words).unwrap_or_else(|error| panic!("{line}: {error}"));
    }
}

#[test]
fn every_command_and_flag_says_what_it_is_for() {
    fn look(command: &clap::Command, path: &str, silent: &mut Vec<String>) {
        let path = format!("{path} {}", command.get_name());
        if command.get_about().is_none() {
            silent.push(path.clone());
        }
        let flags = command.get_arguments().filter(|arg| !arg.is_positional() && !arg.is_hide_set());
        silent.extend(flags.filter(|arg| arg.get_help().is_none()).map(|arg| format!("{path} --{}", arg.get_id())));
        command.get_subcommands().filter(|below| !below.is_hide_set()).for_each(|below| look(below, &path, silent));
    }
    let mut silent = Vec::new();
    look(&command(), "", &mut silent);
    assert_eq!(silent, Vec::<String>::new());
}

#[test]
fn every_visible_command_is_in_exactly_one_group() {
    let root = command();
    let mut visible: Vec<&str> = root.get_subcommands().filter(|c| !c.is_hide_set()).map(Command::get_name).collect();
    let mut grouped: Vec<&str> = GROUPS.iter().flat_map(|(_, names)| names.split(' ')).collect();
    visible.sort_unstable();
    grouped.sort_unstable();
    assert_eq!(grouped, visible);
}

#[test]
fn help_shows_groups_headings_and_examples_in_order() {
    for (line, parts) in [
        ("swarm --help", &["Common commands:\n  init ", "This host:\n", "Global options:\n", "Examples:\n"][..]),
        ("swarm service create --help", &["Options:\n", "Scheduling:\n", "--replicas", "Logging:\n", "Examples:\n"]),
        ("swarm container run --help", &["Networking:\n", "--publish", "Resources:\n", "Examples:\n  swarm run "]),
    ] {
        let text = help(line);
        let positions: Option<Vec<usize>> = parts.iter().map(|part| text.find(part)).collect();
        assert!(positions.is_some_and(|positions| positions.is_sorted()), "{line}:\n{text}");
    }
    assert!(!help("swarm container update --help").contains("--autolock"), "that example is for `swarm update`");
}

#[test]
fn every_example_parses_and_uses_its_command() {
    for (path, examples) in EXAMPLES {
        assert!(find(&command(), path).is_some(), "no command {path}");
        assert!(examples.lines().any(|line| line.starts_with(&format!("swarm {path}"))), "{path}");
        for line in examples.lines().filter(|line| !line.starts_with('#')) {
            command().try_get_matches_from(line.split(' ')).unwrap_or_else(|error| panic!("{line}: {error}"));
        }
    }
}

/// What the help of the last release shows, with a line `COMMAND | FLAGS` per command.
const RELEASED: &str = include_str!("released.txt");

#[test]
fn every_released_command_and_flag_still_exists() {
    let mut root = command();
    root.build();
    let mut missing = Vec::new();
    for line in RELEASED.lines() {
        let (path, flags) = line.split_once('|').expect("COMMAND | FLAGS");
        let Some(command) = find(&root, path) else {
            missing.push(path.to_owned());
            continue;
        };
        let names = command.get_arguments().filter_map(clap::Arg::get_long);
        let known: Vec<String> = names.map(|name| format!("--{name}")).collect();
        let gone = flags.split_whitespace().filter(|flag| !known.iter().any(|name| name == flag));
        missing.extend(gone.map(|flag| format!("{path}{flag}")));
    }
    assert_eq!(missing, Vec::<String>::new());
}
