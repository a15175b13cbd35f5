//! What to do about a problem: a sentence, and the commands in it as lists of arguments.
//!
//! Every command comes from [`Advice`], and a test of the CLI parses each one.

use serde::{Deserialize, Serialize};

/// An invocation of `swarm`. Stored from feature level 4.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RemedyCommand {
    /// Without the program's name.
    pub args: Vec<String>,
    /// It may delete data, or make a service go on without some.
    pub gives_up_data: bool,
}

/// The text names each of the commands, in this order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Remedy {
    pub text: String,
    pub commands: Vec<RemedyCommand>,
}

impl From<String> for Remedy {
    fn from(text: String) -> Self {
        Self { text, commands: Vec::new() }
    }
}

impl From<&str> for Remedy {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

/// As `format!`, but each positional argument is a [`Remedy`], whose commands are kept.
#[macro_export]
macro_rules! advise {
    ($text:literal, $($part:expr),+ $(,)?) => {{
        let mut commands = Vec::new();
        let text = format!($text, $({
            let part: $crate::model::Remedy = $part;
            commands.extend(part.commands);
            part.text
        }),+);
        $crate::model::Remedy { text, commands }
    }};
}
pub use advise;

/// The commands that remedies can name.
#[derive(Debug)]
pub struct Advice;

macro_rules! commands {
    ($(gives_up_data: $gives_up_data:literal { $($name:ident($($parameter:ident),*) = $args:expr;)+ })+) => {
        impl Advice {
            $($(pub fn $name($($parameter: &str),*) -> Remedy {
                command(&$args, $gives_up_data)
            })+)+

            /// Every command, with `value` for each of its parameters.
            pub fn all(value: &str) -> Vec<Remedy> {
                vec![$($({
                    $(let $parameter = value;)*
                    Self::$name($($parameter),*)
                }),+),+]
            }
        }
    };
}

commands! {
    gives_up_data: false {
        backup_by_default(target) = ["backup", "target", "update", "--default", target];
        backup_ls() = ["backup", "ls"];
        backup_passphrase(file, target) = ["backup", "target", "update", "--new-passphrase-file", file, target];
        backup_resume(target) = ["backup", "target", "update", "--resume", target];
        ca_rotate() = ["ca", "--rotate"];
        doctor() = ["doctor"];
        image_ls() = ["image", "ls", "--cluster"];
        info() = ["info"];
        maintenance_status() = ["node", "maintain", "--status"];
        node_demote(node) = ["node", "demote", node];
        node_ls() = ["node", "ls"];
        node_ps(node) = ["node", "ps", node];
        notify_test(channel) = ["notify", "test", channel];
        quota_ls() = ["stack", "quota", "ls"];
        route_errors(service) = ["route", "logs", "--errors", service];
        route_ls() = ["route", "ls"];
        route_renew(host) = ["route", "renew", host];
        service_cancel(service) = ["service", "cancel", service];
        service_logs(service) = ["service", "logs", service];
        service_promote(service) = ["service", "promote", service];
        service_ps(service) = ["service", "ps", "--no-trunc", service];
        service_restart(service) = ["service", "update", "--force", service];
        service_rollback(service) = ["service", "rollback", service];
        service_top(service) = ["service", "top", service];
        service_unpause(service) = ["service", "unpause", service];
        stack_rollback(stack) = ["stack", "rollback", stack];
        system_df() = ["system", "df", "--verbose"];
        volume_export(node, file, volume) = ["volume", "export", "--node", node, "-o", file, volume];
        volume_standbys() = ["volume", "standbys"];
        volume_ls() = ["volume", "ls", "--cluster"];
        volume_move_cancel(volume) = ["volume", "move", "--cancel", volume];
    }
    gives_up_data: true {
        backup_cancel(id) = ["backup", "cancel", id];
        backup_restore() = ["backup", "restore"];
        force_new_cluster() = ["init", "--force-new-cluster"];
        node_rm(node) = ["node", "rm", node];
        volume_adopt(volume, node) = ["volume", "adopt", volume, node];
        volume_promote(volume) = ["volume", "promote", volume];
        volume_release(volume) = ["volume", "release", volume];
        volume_restore(snapshot, volume) = ["volume", "restore", "--snapshot", snapshot, volume];
        volume_rm(node, volume) = ["volume", "rm", "--node", node, volume];
    }
}

fn command(args: &[&str], gives_up_data: bool) -> Remedy {
    // People paste the text into a shell, and names such as `*.example.com` must stay one word there.
    let quoted = |arg: &&str| match arg.chars().all(|c| c.is_ascii_alphanumeric() || "-_./:=@".contains(c)) {
        true if !arg.is_empty() => (*arg).to_owned(),
        _ => format!("'{}'", arg.replace('\'', r"'\''")),
    };
    let text = format!("\"swarm {}\"", args.iter().map(quoted).collect::<Vec<_>>().join(" "));
    let args = args.iter().map(|arg| (*arg).to_owned()).collect();
    Remedy { text, commands: vec![RemedyCommand { args, gives_up_data }] }
}

/// What every client shows beside a remedy with these commands, such as `can give up data: volume release`.
pub fn caution(commands: &[RemedyCommand]) -> Option<String> {
    let risky = commands.iter().filter(|command| command.gives_up_data);
    let names: Vec<String> = risky.map(|command| command.args[..command.args.len().min(2)].join(" ")).collect();
    (!names.is_empty()).then(|| format!("can give up data: {}", names.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_stays_one_argument_and_nested_remedies_keep_their_commands() {
        let last = advise!("or {}", Advice::node_rm("a'; b"));
        let remedy = advise!("run {} {}", Advice::route_renew("*.a.test"), last);
        assert_eq!(remedy.text, r#"run "swarm route renew '*.a.test'" or "swarm node rm 'a'\''; b'""#);
        let commands: Vec<_> = remedy.commands.iter().map(|it| (it.args[2].as_str(), it.gives_up_data)).collect();
        assert_eq!(commands, [("*.a.test", false), ("a'; b", true)]);
    }
}
