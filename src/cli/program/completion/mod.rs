//! What can be typed next: the scripts of the shells ask this program itself, which knows its commands, and the daemon
//! for names.

mod names;
mod place;

use super::Program;
use crate::Context;
use crate::client::contexts;
use crate::client::endpoint::EndpointArgs;
use crate::commands::service::options::split_words;
use crate::output::table::write_out;
use clap::Args;
use clap_complete::Shell;
use place::{Expected, Place};
use std::time::Duration;

/// Most time that the daemon has: a person waits for each of these answers.
const ASK_TIME_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Args)]
pub struct CompleteArgs {
    #[arg(value_enum)]
    shell: Shell,
    /// The words after "swarm", including an empty last word; for bash, the whole line
    words: Vec<String>,
}

/// What can be typed, and what it means.
type Candidate = (String, String);

/// The script of a shell.
pub fn script(program: &Program, shell: Shell) -> String {
    match shell {
        Shell::Bash => include_str!("swarm.bash").to_owned(),
        Shell::Zsh => include_str!("swarm.zsh").to_owned(),
        Shell::Fish => include_str!("swarm.fish").to_owned(),
        other => {
            // Through memory: the generator takes a reader that goes away for a fault of its own.
            let mut script = Vec::new();
            clap_complete::generate(other, &mut program.command(), "swarm", &mut script);
            String::from_utf8_lossy(&script).into_owned()
        }
    }
}

/// Prints a candidate a line, a tab before what it means, and `:files` where a file may stand. Whatever is wrong, it
/// says nothing: a person is typing.
pub async fn run(context: &Context, args: CompleteArgs) {
    let words =
        if args.shell == Shell::Bash { of_line(args.words.first().map_or("", String::as_str)) } else { args.words };
    let Some((current, before)) = words.split_last() else { return };
    let mut root = context.program.command();
    root.build();
    let place = Place::find(&root, before, current);
    let mut candidates = Vec::new();
    let mut out = String::new();
    match &place.expected {
        Expected::Words(words) => candidates.clone_from(words),
        Expected::Files => out.push_str(":files\n"),
        Expected::Names(kinds) => {
            let named = place.host.clone().and_then(|host| EndpointArgs::at(host).endpoint(contexts::DEFAULT).ok());
            let context = Context { endpoint: named.unwrap_or_else(|| context.endpoint.clone()), ..context.clone() };
            let asked = tokio::time::timeout(ASK_TIME_MAX, names::ask(&context, kinds)).await;
            candidates = asked.unwrap_or_default();
            if kinds.contains(&names::Kind::ContainerPath) {
                out.push_str(":files\n");
            }
        }
    }
    // Bash replaces what is after the last of these only.
    let kept = match args.shell {
        Shell::Bash => current.rfind([':', '=']).map_or(0, |at| at + 1),
        _ => 0,
    };
    for (word, meaning) in candidates {
        let whole = format!("{}{word}", place.prefix);
        if let Some(shown) = whole.starts_with(current.as_str()).then(|| whole.get(kept..)).flatten() {
            out.push_str(&format!("{shown}\t{meaning}\n"));
        }
    }
    write_out(&out);
}

/// The words of a line after the program's name. Without a blank at its end the last one is still being typed.
fn of_line(line: &str) -> Vec<String> {
    // In quotes that are still open nothing is completed.
    let Ok(mut words) = split_words(line) else { return Vec::new() };
    if line.ends_with(char::is_whitespace) {
        words.push(String::new());
    }
    words.drain(..1.min(words.len()));
    words
}

/// The shells with a script of their own.
#[cfg(test)]
const SHELLS: [Shell; 3] = [Shell::Bash, Shell::Zsh, Shell::Fish];

#[cfg(test)]
mod tests {
    use super::*;
    use clap::ValueEnum as _;

    #[test]
    fn a_line_is_parted_as_bash_would() {
        assert_eq!(of_line("swarm node insp"), ["node", "insp"]);
        assert_eq!(of_line("swarm node "), ["node", ""]);
        assert_eq!(of_line("swarm -H 'a b"), Vec::<String>::new());
    }

    #[test]
    fn every_shell_has_a_script() {
        for shell in Shell::value_variants() {
            let asks = script(&crate::program::CLIENT, *shell).contains(&format!("__complete {shell} --"));
            assert_eq!(asks, SHELLS.contains(shell), "{shell}");
        }
    }
}
