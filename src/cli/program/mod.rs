//! The program's entry: reads the command line, selects the daemon, runs the command and reports how it ended.
//!
//! The commands are listed in [`tree`]. Both binaries, with and without the daemon, are a [`Program`].

mod accept;
mod completion;
#[cfg(test)]
mod compose_tests;
pub mod help;
mod man;
#[cfg(test)]
mod remedy_tests;
mod tree;

use crate::Context;
use crate::client::endpoint::{DEFAULT_HOST, Endpoint, EndpointArgs, Host};
use crate::client::{config_file, contexts, fallback};
use crate::commands::doctor;
use crate::commands::stack::project::{current, git};
use crate::error::{CliError, EXIT_USAGE, Result};
use crate::output::table::write_out;
use api_types::browser::Page;
use clap::builder::{TypedValueParser as _, ValueParser};
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, ArgAction, ArgMatches, CommandFactory, FromArgMatches as _, Parser};
use futures_util::future::BoxFuture;
use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;
use tree::Command;

/// Docker's names.
const LEVELS: [&str; 5] = ["debug", "info", "warn", "error", "fatal"];

#[derive(Debug, Parser)]
#[command(
    name = "swarm",
    version,
    about = "Run containers on a cluster of hosts, compatible with Docker Swarm",
    max_term_width = 100
)]
#[command(subcommand_required = true, arg_required_else_help = true, disable_version_flag = true)]
struct Cli {
    #[command(flatten)]
    endpoint: EndpointArgs,
    /// Directory of the client configuration [env: DOCKER_CONFIG] [default: ~/.docker]
    #[arg(long, value_name = "DIR")]
    config: Option<PathBuf>,
    /// Print the client's debug log
    #[arg(short = 'D', long)]
    debug: bool,
    /// Log level of the client
    #[arg(short = 'l', long, value_name = "LEVEL", default_value = "info", value_parser = LEVELS)]
    log_level: String,
    /// Print version
    #[arg(short = 'v', short_alias = 'V', long, action = ArgAction::Version)]
    version: Option<bool>,
    #[command(subcommand)]
    command: Command,
}

/// What a binary adds to the client commands.
pub struct Program {
    pub dashboard: Page,
    /// `None` in the client-only binary.
    pub node: Option<NodeCommands>,
}

/// What only a binary with the daemon can do.
pub struct NodeCommands {
    pub daemon: NodeCommand,
    pub dev: NodeCommand,
    /// Runs the checks of `swarm doctor` in this process.
    pub examine: fn(doctor::Request) -> BoxFuture<'static, Result<doctor::report::Report>>,
}

/// A command of the tree whose arguments and code are in the daemon's crate.
pub struct NodeCommand {
    pub arguments: fn(clap::Command) -> clap::Command,
    pub run: fn(&ArgMatches) -> clap::error::Result<ExitCode>,
}

impl NodeCommands {
    fn get(&self, name: &str) -> &NodeCommand {
        if name == "daemon" { &self.daemon } else { &self.dev }
    }
}

impl std::fmt::Debug for Program {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Program").finish_non_exhaustive()
    }
}

impl Program {
    /// Runs the command of this process's arguments.
    pub fn run(&'static self) -> ExitCode {
        crate::platform::with_console(|| {
            let mut words: Vec<OsString> = std::env::args_os().collect();
            if words.first().is_some_and(|program| git::is_helper(program)) {
                words.splice(1..1, ["git-remote", "serve"].map(OsString::from));
            }
            self.run_words(&words).unwrap_or_else(|error| usage(&error))
        })
    }

    fn run_words(&'static self, words: &[OsString]) -> clap::error::Result<ExitCode> {
        let matches = self.read(words)?;
        let cli = Cli::from_arg_matches(&matches)?;
        if let Some(folder) = cli.config {
            config_file::use_folder(folder);
        }
        Ok(match (cli.command, matches.subcommand()) {
            (Command::Daemon | Command::Dev, Some((name, arguments))) => match &self.node {
                Some(node) => (node.get(name).run)(arguments)?,
                None => report(Err(CliError::hinted(
                    format!("\"swarm {name}\" is not available: this binary is only the client"),
                    "run it on a Linux host; \"swarm machine add USER@HOST\" installs swarm on one",
                ))),
            },
            (Command::Completion { shell }, _) => {
                write_out(&completion::script(self, shell));
                ExitCode::SUCCESS
            }
            (asked, _) => {
                if cli.debug || cli.log_level == "debug" {
                    start_log();
                }
                report(open(self, &asked, &matches, &cli.endpoint, words).and_then(|context| block_on(asked, context)))
            }
        })
    }

    /// All commands, as help, completions and man pages show them.
    pub fn command(&self) -> clap::Command {
        help::lay_out(as_docker_reads(self.tree(), |arg| arg))
    }

    /// Reads a command line as docker does.
    ///
    /// In help and completions a boolean flag has no value; what is read may have one (`--quiet=false`). Error messages
    /// are those of the former.
    pub fn read(&self, words: &[OsString]) -> clap::error::Result<ArgMatches> {
        as_docker_reads(self.tree(), with_value).try_get_matches_from(words).map_err(|error| {
            let shown = self.command().try_get_matches_from(words);
            shown.err().unwrap_or(error)
        })
    }

    fn tree(&self) -> clap::Command {
        accept::add_to(Cli::command())
            .mut_subcommand("compose", crate::commands::stack::project::commands::rejected::add_to)
            .mut_subcommands(|command| {
                let about = command.get_about().cloned().unwrap_or_default();
                match (command.get_name(), &self.node) {
                    (name @ ("daemon" | "dev"), Some(node)) => (node.get(name).arguments)(command).about(about),
                    // Whatever follows, the error is that the command is not available.
                    ("daemon" | "dev", None) => {
                        let rest = Arg::new("rest").num_args(0..).allow_hyphen_values(true).hide(true);
                        command.about(format!("{about} (Linux only)")).disable_help_flag(true).arg(rest)
                    }
                    _ => command,
                }
            })
    }
}

/// The client-only program, for tests.
#[cfg(test)]
const CLIENT: Program = Program { dashboard: Page(&[]), node: None };

/// Nothing that the client tells of itself is less than `debug`: warnings and errors are its answers.
fn start_log() {
    let log = tracing_subscriber::fmt().with_max_level(tracing::Level::DEBUG).with_writer(std::io::stderr);
    log.with_ansi(false).without_time().with_target(false).init();
}

/// Docker's ways, for every command: what follows a flag that takes a value is its value (`--replicas -1` is a wrong
/// number, not an unknown flag), and of a flag given twice the last one counts.
fn as_docker_reads(command: clap::Command, truth: fn(Arg) -> Arg) -> clap::Command {
    let command = command.args_override_self(true).mut_args(|arg| {
        let takes_one = matches!(arg.get_action(), ArgAction::Set | ArgAction::Append);
        let arg = match arg.get_action() {
            ArgAction::SetTrue => truth(arg),
            _ if is_truth(&arg) => arg.value_parser(truth_parser()),
            _ => arg,
        };
        let flag = !arg.is_positional() && takes_one && !arg.is_require_equals_set();
        if flag { arg.allow_hyphen_values(true) } else { arg }
    });
    command.mut_subcommands(|command| as_docker_reads(command, truth).disable_help_subcommand(true))
}

/// A truth that may say which: `--quiet`, `--quiet=true`, `--quiet=0`.
fn with_value(arg: Arg) -> Arg {
    let arg = arg.action(ArgAction::Set).num_args(0..=1).require_equals(true);
    let arg = if arg.get_default_values().is_empty() { arg.default_value("false") } else { arg };
    arg.default_missing_value("true").value_parser(truth_parser())
}

fn is_truth(arg: &Arg) -> bool {
    let values = arg.get_possible_values();
    matches!(values.as_slice(), [yes, no] if yes.get_name() == "true" && no.get_name() == "false")
}

/// The words of Go's `strconv.ParseBool`.
fn truth_parser() -> ValueParser {
    let parse = |word: String| match word.as_str() {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err("use true or false".to_owned()),
    };
    ValueParser::new(clap::builder::StringValueParser::new().try_map(parse))
}

/// The names of the commands that were given, one in the other.
fn typed(matches: &ArgMatches) -> String {
    let mut out = "swarm".to_owned();
    let mut at = matches;
    while let Some((name, below)) = at.subcommand() {
        out.push(' ');
        out.push_str(name);
        at = below;
    }
    out
}

/// What a command works with.
fn open(
    program: &'static Program,
    asked: &Command,
    matches: &ArgMatches,
    args: &EndpointArgs,
    words: &[OsString],
) -> Result<Context> {
    let command = typed(matches);
    let name = args.context()?;
    let endpoint = match (args.endpoint(&name), asked) {
        // One that cannot be used must not keep the user from mending it.
        (Err(_), Command::Context(_)) => Endpoint::new(Host::parse(DEFAULT_HOST, 0)?, None),
        (endpoint, _) => endpoint?,
    };
    let may_fall_back = name != contexts::DEFAULT && fallback::applies_to(&command, words);
    let fallback = if may_fall_back { contexts::Store::open()?.get(&name)?.fallback } else { Default::default() };
    Ok(Context {
        endpoint,
        name,
        command,
        program,
        fallback,
        accepted: accept::given(matches),
        chosen: Default::default(),
    })
}

fn block_on(command: Command, context: Context) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| CliError::usage(format!("cannot start the async runtime: {error}")))?;
    let result = runtime.block_on(async {
        match tree::dispatch(command, &context).await {
            Ok(()) => Ok(()),
            Err(error) => Err(current::suggest(&context, error).await),
        }
    });
    // A read of the terminal cannot be cancelled; nothing waits for it.
    runtime.shutdown_background();
    result
}

fn report(result: Result<()>) -> ExitCode {
    let error = match result {
        Ok(()) => return ExitCode::SUCCESS,
        Err(CliError::Exit(code)) => return ExitCode::from(code),
        Err(error) => error,
    };
    eprintln!("{error}");
    if let Some(hint) = error.hint() {
        eprintln!("hint: {hint}");
    }
    ExitCode::from(error.code())
}

fn usage(error: &clap::Error) -> ExitCode {
    // Nothing is left to say when the terminal itself is gone.
    let _ = error.print();
    match error.kind() {
        ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => ExitCode::SUCCESS,
        ErrorKind::InvalidSubcommand
        | ErrorKind::MissingRequiredArgument
        | ErrorKind::MissingSubcommand
        | ErrorKind::TooFewValues
        | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => ExitCode::FAILURE,
        ErrorKind::UnknownArgument if !is_flag(error) => ExitCode::FAILURE,
        _ => ExitCode::from(EXIT_USAGE),
    }
}

/// Whether the argument that is not known is a flag, not a word too many.
fn is_flag(error: &clap::Error) -> bool {
    match error.get(ContextKind::InvalidArg) {
        Some(ContextValue::String(argument)) => argument.starts_with('-'),
        Some(_) | None => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read_line(line: &str) -> std::result::Result<Command, String> {
        let words: Vec<OsString> = line.split(' ').map(OsString::from).collect();
        let matches = CLIENT.read(&words).map_err(|error| error.to_string())?;
        Cli::from_arg_matches(&matches).map(|cli| cli.command).map_err(|error| error.to_string())
    }

    #[test]
    fn the_command_line_is_consistent() {
        as_docker_reads(CLIENT.tree(), with_value).debug_assert();
        CLIENT.command().debug_assert();
    }

    #[test]
    fn the_client_takes_any_arguments_for_the_commands_of_a_node() {
        assert!(matches!(read_line("swarm daemon --data-dir /x -H tcp://:1"), Ok(Command::Daemon)));
        assert!(matches!(read_line("swarm dev up --help"), Ok(Command::Dev)));
    }

    #[test]
    fn the_word_after_a_flag_is_its_value_even_when_it_begins_with_a_dash() {
        for words in ["--replicas -1 image", "--limit-memory -5m image", "--restart-delay -5s image"] {
            let error = read_line(&format!("swarm service create {words}")).unwrap_err();
            assert!(error.contains("invalid value '-"), "{error}");
        }
        assert!(read_line("swarm service create --replicas 2 --detach=false image cmd -x --replicas").is_ok());
        assert!(read_line("swarm service create --nonsense image").unwrap_err().contains("'--nonsense'"));
    }

    #[test]
    fn a_flag_without_a_value_may_say_true_or_false() {
        let quiet = |flag: &str| match read_line(&format!("swarm node ls {flag}")) {
            Ok(Command::Node(crate::commands::node::NodeCommand::Ls(args))) => Ok(args.quiet),
            Ok(other) => panic!("{other:?}"),
            Err(error) => Err(error),
        };
        for (flag, value) in [("--quiet", true), ("-q", true), ("--quiet=true", true), ("-q=1", true)] {
            assert_eq!(quiet(flag), Ok(value), "{flag}");
        }
        for flag in ["--quiet=false", "--quiet=F", "--quiet=0", "-q --quiet=false"] {
            assert_eq!(quiet(flag), Ok(false), "{flag}");
        }
        assert!(quiet("--quiet=maybe").unwrap_err().contains("--quiet"));
        assert!(read_line("swarm service create -td image").is_ok(), "short ones stand together");
    }

    #[test]
    fn of_a_flag_given_twice_the_last_one_counts() {
        let Ok(Command::Node(crate::commands::node::NodeCommand::Ls(args))) =
            read_line("swarm node ls --format a --format b -f name=x -f name=y")
        else {
            panic!("it is understood")
        };
        assert_eq!(args.format.as_deref(), Some("b"));
        assert_eq!(args.filters, ["name=x", "name=y"], "those that may be repeated are kept");
    }

    #[test]
    fn the_groups_of_docker_are_there_under_their_names() {
        for line in [
            "swarm swarm init",
            "swarm swarm join-token worker",
            "swarm system info",
            "swarm system events",
            "swarm container ls",
            "swarm container ps",
            "swarm container logs x",
            "swarm images",
            "swarm rmi x",
            "swarm pull x",
            "swarm tag a b",
            "swarm load",
            "swarm image list",
        ] {
            assert!(read_line(line).is_ok(), "{line}: {:?}", read_line(line));
        }
    }
}
