//! Where the cursor is on a command line, and what is expected there.

use super::Candidate;
use super::names::Kind;
use clap::{Arg, ArgAction, Command};

/// Signals that people send.
const SIGNALS: [&str; 10] = ["HUP", "INT", "QUIT", "KILL", "USR1", "USR2", "TERM", "CONT", "STOP", "WINCH"];

#[derive(Debug)]
pub enum Expected {
    Words(Vec<Candidate>),
    /// Of objects, which the daemon knows.
    Names(Vec<Kind>),
    Files,
}

#[derive(Debug)]
pub struct Place {
    pub expected: Expected,
    /// What stands before the value in the same word: `--format=`.
    pub prefix: String,
    /// The daemon that the line names.
    pub host: Option<String>,
}

fn takes_value(arg: &Arg) -> bool {
    matches!(arg.get_action(), ArgAction::Set | ArgAction::Append) && !arg.is_require_equals_set()
}

fn long<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    let mut args = command.get_arguments();
    args.find(|arg| arg.get_long() == Some(name) || arg.get_all_aliases().is_some_and(|all| all.contains(&name)))
}

/// The flag whose value the next word is.
fn awaited<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    if let Some(name) = word.strip_prefix("--") {
        return long(command, name).filter(|arg| takes_value(arg));
    }
    // The first one of `-abc` that takes a value has what is after it; it awaits one when nothing is.
    let mut rest = word.chars().skip(1);
    while let Some(letter) = rest.next() {
        let arg = command.get_arguments().find(|arg| arg.get_short() == Some(letter))?;
        if takes_value(arg) {
            return rest.next().is_none().then_some(arg);
        }
    }
    None
}

impl Place {
    /// `before`: the words that are typed; `current`: the one with the cursor.
    pub fn find(root: &Command, before: &[String], current: &str) -> Self {
        let (mut command, mut path) = (root, Vec::new());
        let (mut host, mut positional, mut trailing) = (None, 0, false);
        let mut awaiting: Option<&Arg> = None;
        for word in before {
            if let Some(arg) = awaiting.take() {
                if path.is_empty() && arg.get_long() == Some("host") {
                    host = Some(word.clone());
                }
            } else if trailing || !word.starts_with('-') || word == "-" {
                match command.find_subcommand(word).filter(|_| positional == 0 && !trailing) {
                    Some(below) => {
                        command = below;
                        path.push(below.get_name());
                    }
                    None => {
                        trailing |= argument(command, positional).is_some_and(|(arg, _)| arg.is_trailing_var_arg_set());
                        positional += 1;
                    }
                }
            } else if word == "--" {
                trailing = true;
            } else {
                awaiting = awaited(command, word);
            }
        }
        let found = |expected| Self { expected, prefix: String::new(), host: host.clone() };
        if let Some(arg) = awaiting {
            return found(value(arg, 0, &path));
        }
        if !trailing && current.starts_with('-') {
            let of_flag =
                current.split_once('=').and_then(|(flag, _)| Some((flag, long(command, flag.strip_prefix("--")?)?)));
            return match of_flag {
                Some((flag, arg)) => Self { prefix: format!("{flag}="), ..found(value(arg, 0, &path)) },
                None => found(Expected::Words(flags(command))),
            };
        }
        if positional == 0 && command.has_subcommands() {
            return found(Expected::Words(commands(command)));
        }
        match argument(command, positional) {
            Some((arg, at)) => found(value(arg, at, &path)),
            None => found(Expected::Words(Vec::new())),
        }
    }
}

/// The argument that the word of that number is, and which of its values.
fn argument(command: &Command, number: usize) -> Option<(&Arg, usize)> {
    let all: Vec<&Arg> = command.get_positionals().collect();
    let last = all.len().checked_sub(1)?;
    let is_repeated = all[last].get_num_args().is_some_and(|count| count.max_values() > 1);
    match all.get(number) {
        Some(arg) => Some((arg, 0)),
        None if is_repeated => Some((all[last], number - last)),
        None => None,
    }
}

fn help(text: Option<&clap::builder::StyledStr>) -> String {
    text.map(|text| text.to_string().lines().next().unwrap_or("").to_owned()).unwrap_or_default()
}

fn commands(command: &Command) -> Vec<Candidate> {
    let shown = command.get_subcommands().filter(|below| !below.is_hide_set());
    shown.map(|below| (below.get_name().to_owned(), help(below.get_about()))).collect()
}

fn flags(command: &Command) -> Vec<Candidate> {
    let shown = command.get_arguments().filter(|arg| !arg.is_hide_set());
    shown.filter_map(|arg| Some((format!("--{}", arg.get_long()?), help(arg.get_help())))).collect()
}

/// What the value of an argument is: one of its own words, or what the name of the value says.
fn value(arg: &Arg, at: usize, path: &[&str]) -> Expected {
    let words = arg.get_possible_values();
    if !words.is_empty() {
        let word = |word: &clap::builder::PossibleValue| (word.get_name().to_owned(), help(word.get_help()));
        return Expected::Words(words.iter().filter(|word| !word.is_hide_set()).map(word).collect());
    }
    let names = arg.get_value_names().unwrap_or_default();
    let name = names.get(at).or(names.last()).map_or("", |name| name.as_str());
    // `SERVICE[.SLOT]`, `SERVICE=REPLICAS`, `NAME[:TAG]`.
    let name = name.split(|c: char| !c.is_ascii_uppercase() && c != '_').next().unwrap_or("");
    // A new object has a name that there is not yet.
    let is_new = arg.is_positional() && path.last() == Some(&"create");
    match name {
        "SIGNAL" => Expected::Words(SIGNALS.iter().map(|signal| ((*signal).to_owned(), String::new())).collect()),
        "FILE" | "DIR" | "PATH" | "COMMAND" | "ARG" | "" => Expected::Files,
        "IMAGE" => Expected::Names(vec![Kind::Image]),
        _ if is_new => Expected::Words(Vec::new()),
        name => Expected::Names(Kind::named(name, path)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expected(line: &str) -> String {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        let (current, before) = words.split_last().expect("a word");
        let mut root = crate::program::CLIENT.command();
        root.build();
        let place = Place::find(&root, before, current);
        let shown = match place.expected {
            Expected::Words(words) => words.into_iter().map(|(word, _)| word).collect::<Vec<_>>().join(" "),
            Expected::Names(kinds) => format!("{kinds:?}"),
            Expected::Files => "files".to_owned(),
        };
        format!("{}{}{shown}", place.host.map(|host| format!("@{host} ")).unwrap_or_default(), place.prefix)
    }

    #[test]
    fn names_are_of_the_kind_that_the_command_takes() {
        for (line, names) in [
            ("service rm ", "[Service]"),
            ("service rm a b", "[Service]"),
            ("service exec -it ", "[Service]"),
            ("node inspect ", "[Node]"),
            ("stack ps ", "[Stack]"),
            ("stop -t 5 ", "[Container]"),
            ("container rm ", "[Container]"),
            ("exec ", "[Container]"),
            ("run --network ", "[Network]"),
            ("run --network=", "--network=[Network]"),
            ("run -it ", "[Image]"),
            ("service create --secret ", "[Secret]"),
            ("-H tcp://a:1 secret rm ", "@tcp://a:1 [Secret]"),
            ("service update --route-rm ", "[Route]"),
            ("cp ", "[ContainerPath]"),
        ] {
            assert_eq!(expected(line), names, "{line}");
        }
    }

    #[test]
    fn elsewhere_there_are_words_or_files() {
        assert_eq!(expected("exec web "), "files");
        assert_eq!(expected("exec web sh -"), "files", "flags of the program are its own");
        assert_eq!(expected("network create "), "");
        assert_eq!(expected("service create --endpoint-mode "), "vip dnsrr");
        assert!(expected("").contains("service") && !expected("").contains("__complete"));
        assert!(expected("node ls --").contains("--filter"));
        assert!(expected("kill -s ").contains("TERM"));
    }
}
