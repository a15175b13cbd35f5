//! Makes a dump fail when any command of its pipeline does. A shell reports only the last one, so `pg_dump | gzip` would
//! store an empty dump as a good backup.

use crate::model::BackupPolicy;

const SHELLS: [&str; 4] = ["sh", "ash", "dash", "bash"];

/// Runs `$0 -o pipefail "$@"`. Debian's dash has no such option, but its images have bash.
const WRAPPER: &str = r#"for shell in "$0" bash; do
if "$shell" -o pipefail -c : 2>/dev/null; then exec "$shell" -o pipefail "$@"; fi
done
echo "the container has no shell with pipefail, so a failure in the pipeline would go unnoticed; write the command without a pipeline" >&2
exit 2"#;

/// The policy as a node is to run it. `verify` and `after` stay as they are: they write no data, and often end in
/// `grep -q`, which makes the command before it fail.
pub fn checked(policy: &BackupPolicy) -> BackupPolicy {
    BackupPolicy { command: with_pipefail(&policy.command), before: with_pipefail(&policy.before), ..policy.clone() }
}

fn with_pipefail(command: &[String]) -> Vec<String> {
    let [shell, arguments @ ..] = command else { return Vec::new() };
    let is_shell = shell.rsplit('/').next().is_some_and(|name| SHELLS.contains(&name));
    let has_pipeline = arguments.iter().any(|argument| argument.replace("||", "").contains('|'));
    // Its author has thought of it.
    let is_handled = arguments.iter().any(|argument| argument.contains("pipefail"));
    if !is_shell || !has_pipeline || is_handled {
        return command.to_vec();
    }
    [shell, "-c", WRAPPER].into_iter().map(str::to_owned).chain(command.iter().cloned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_shell_with_an_unguarded_pipeline_is_wrapped() {
        for (command, is_wrapped) in [
            (&["/bin/sh", "-ec", "pg_dump | gzip"][..], true),
            (&["bash", "-c", "pg_dump|gzip || exit 1"], true),
            (&["/bin/sh", "-ec", "pg_dump || exit 1"], false),
            (&["bash", "-o", "pipefail", "-c", "pg_dump | gzip"], false),
            (&["pg_dump", "--table", "a|b"], false),
            (&[], false),
        ] {
            let command: Vec<String> = command.iter().map(|word| (*word).to_owned()).collect();
            let policy =
                BackupPolicy { command: command.clone(), before: command.clone(), ..BackupPolicy::new("a", "b") };
            let run = checked(&policy);
            assert!(run.command.ends_with(&command) && run.before == run.command, "{run:?}");
            assert_eq!(run.command != command, is_wrapped, "{command:?}");
        }
    }
}
