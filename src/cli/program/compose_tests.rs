//! Holds `swarm compose` against the help of Docker Compose.

use std::process::Command;

fn help(words: &[&str]) -> String {
    let compose = prereq::tools_dir().join("docker-compose");
    String::from_utf8(Command::new(compose).args(words).arg("--help").output().unwrap().stdout).unwrap()
}

/// The flags in Compose's help of a command that ours lacks.
fn unknown_flags(words: &[&str], ours: &clap::Command) -> Vec<String> {
    let help = help(words);
    // The lines that go on with a description are indented further.
    let options = help.lines().filter(|line| line.starts_with("  -") || line.starts_with("      --"));
    let flags = options.flat_map(|line| line.split_whitespace().take_while(|word| word.starts_with('-')));
    let is_known = |flag: &str| {
        ours.get_arguments().any(|argument| {
            let long = argument.get_long().into_iter().chain(argument.get_all_aliases().unwrap_or_default());
            let short = argument.get_short().map(|letter| format!("-{letter}"));
            long.map(|name| format!("--{name}")).chain(short).any(|name| name == flag)
        })
    };
    let unknown = flags.map(|flag| flag.trim_end_matches(',')).filter(|flag| !is_known(flag));
    unknown.map(|flag| format!("{} {flag}", words.join(" "))).collect()
}

#[test]
fn each_command_and_flag_of_compose_works_or_names_its_alternative() {
    prereq::require!("docker-compose");
    let root = super::CLIENT.command();
    let compose = root.find_subcommand("compose").unwrap();
    let overview = help(&[]);
    let listed = overview.lines().skip_while(|line| !line.ends_with("Commands:")).filter(|line| line.starts_with("  "));
    let names: Vec<&str> = listed.filter_map(|line| line.split_whitespace().next()).collect();
    let mut unknown = unknown_flags(&[], compose);
    for name in &names {
        match compose.find_subcommand(name) {
            Some(ours) if !ours.is_hide_set() => unknown.extend(unknown_flags(&[name], ours)),
            Some(_) if crate::commands::unsupported::alternative(&format!("compose {name}")).is_some() => {}
            Some(_) | None => unknown.push((*name).to_owned()),
        }
    }
    assert!(names.len() > 30 && unknown.is_empty(), "{} commands; unknown: {unknown:#?}", names.len());
}
