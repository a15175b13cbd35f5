use super::examples::EXAMPLES;
use super::*;
use crate::command_line::command;
use std::path::{Path, PathBuf};

fn find<'a>(root: &'a Command, path: &str) -> Option<&'a Command> {
    path.split_whitespace().try_fold(root, |parent, name| parent.find_subcommand(name))
}

fn help(line: &str) -> String {
    command().try_get_matches_from(line.split(' ')).expect_err("help ends parsing").to_string()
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

/// The files `cli-COMMIT.txt`, one per release, with a line `COMMAND | FLAGS` per command.
fn released_interfaces() -> Vec<PathBuf> {
    let named = std::env::var_os("SWARM_RELEASED").map(PathBuf::from);
    let default = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../shared/released");
    let Ok(entries) = std::fs::read_dir(named.as_ref().unwrap_or(&default)) else {
        assert_eq!(named, None, "SWARM_RELEASED is not a directory");
        prereq::missing("the lists of released commands and flags are absent (set SWARM_RELEASED)");
        return Vec::new();
    };
    let lists = entries.flatten().filter(|entry| entry.file_name().to_string_lossy().starts_with("cli-"));
    let lists: Vec<PathBuf> = lists.map(|entry| entry.path()).collect();
    assert!(!lists.is_empty(), "the directory of released interfaces has no cli-COMMIT.txt");
    lists
}

#[test]
fn every_released_command_and_flag_still_exists() {
    let mut root = command();
    root.build();
    let mut missing = Vec::new();
    for list in released_interfaces() {
        for line in std::fs::read_to_string(&list).expect("the list is readable").lines() {
            let (path, flags) = line.split_once('|').expect("COMMAND | FLAGS");
            let Some(command) = find(&root, path) else {
                missing.push(path.to_owned());
                continue;
            };
            let names = command
                .get_arguments()
                .flat_map(|arg| arg.get_all_aliases().unwrap_or_default().into_iter().chain(arg.get_long()));
            let known: Vec<String> = names.map(|name| format!("--{name}")).collect();
            let gone = flags.split_whitespace().filter(|flag| !known.iter().any(|name| name == flag));
            missing.extend(gone.map(|flag| format!("{path}{flag}")));
        }
    }
    assert_eq!(missing, Vec::<String>::new());
}
