//! The program against a daemon by script: every list and every `inspect` prints what the transcripts beside this file
//! say, and what docker's own command line prints.
//!
//! A transcript is commands and what they print. `REGENERATE=1` writes them anew: read the difference before it is
//! committed. Where docker is to print something else, a line `# docker differs: why` stands before the command.

mod builders;
mod completion;
mod copies;
mod credentials;
mod daemon;
mod files;
mod process;
mod requests;
mod ssh;
mod streams;
mod transcript;

use daemon::{Daemon, source};
use std::path::{Path, PathBuf};
use std::process::Command;
use transcript::{Step, Transcript};

/// What a program printed.
#[derive(Debug, PartialEq, Eq)]
struct Printed {
    out: String,
    err: String,
    code: i32,
}

fn run(daemon: &Daemon, program: &PathBuf, words: &[String]) -> Printed {
    run_at(&daemon.host(), daemon, program, words)
}

fn run_at(host: &str, daemon: &Daemon, program: &PathBuf, words: &[String]) -> Printed {
    run_in(Path::new("."), host, daemon, program, words)
}

/// A program as a person calls it, with nothing of this process' surroundings.
fn command(host: &str, daemon: &Daemon, program: &PathBuf, words: &[String]) -> Command {
    let mut command = Command::new(program);
    command.arg("-H").arg(host).args(words);
    command
        .env_clear()
        .env("HOME", daemon.home())
        .env("TZ", "UTC")
        .env("PATH", std::env::var_os("PATH").unwrap_or_default());
    command
}

fn run_in(folder: &Path, host: &str, daemon: &Daemon, program: &PathBuf, words: &[String]) -> Printed {
    let done = command(host, daemon, program, words).current_dir(folder).output();
    let done = done.unwrap_or_else(|error| panic!("{}: {error}", program.display()));
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("it prints text");
    Printed { out: text(done.stdout), err: text(done.stderr), code: done.status.code().unwrap_or(-1) }
}

fn swarm() -> PathBuf {
    env!("CARGO_BIN_EXE_swarm").into()
}

/// The docker CLI whose output is the reference, version 28. Without it the calling test is recorded as skipped.
fn docker() -> Option<PathBuf> {
    let docker = prereq::program("docker")?;
    if prereq::docker_major(&docker) != Some(28) {
        prereq::missing("output is compared with docker 28 only; put that version into target/tools");
        return None;
    }
    Some(docker)
}

fn transcripts() -> Vec<PathBuf> {
    let entries = std::fs::read_dir(source()).expect("the folder of transcripts");
    let mut out: Vec<PathBuf> = entries.map(|entry| entry.expect("a file").path()).collect();
    out.retain(|path| path.extension().is_some_and(|ending| ending == "txt"));
    out.sort();
    assert!(!out.is_empty(), "there are transcripts");
    out
}

#[test]
fn every_list_and_inspection_prints_what_its_transcript_says() {
    let mut wrong = Vec::new();
    for path in transcripts() {
        // The ages that are printed count from the daemon's start.
        let daemon = Daemon::start();
        let kept = std::fs::read_to_string(&path).expect("a transcript");
        let mut found = Transcript::parse(&kept);
        for step in found.steps.iter_mut() {
            let printed = run(&daemon, &swarm(), &step.words);
            step.printed = transcript::page(&printed.out, &printed.err, printed.code);
        }
        let found = found.to_string();
        if std::env::var_os("REGENERATE").is_some() {
            std::fs::write(&path, &found).expect("the transcript can be written");
        } else if found != kept {
            wrong.push(format!("{}:\n{}", path.display(), transcript::difference(&kept, &found)));
        }
    }
    assert!(wrong.is_empty(), "{}\nREGENERATE=1 writes them anew", wrong.join("\n"));
}

#[test]
fn docker_prints_the_same() {
    let Some(docker) = docker() else { return };
    let daemon = Daemon::start();
    let mut wrong = Vec::new();
    for path in transcripts() {
        let kept = std::fs::read_to_string(&path).expect("a transcript");
        for step in Transcript::parse(&kept).steps {
            let (ours, theirs) = (run(&daemon, &swarm(), &step.words), run(&daemon, &docker, &step.words));
            let same = same(&step, &ours, &theirs);
            match (&step.differs, same) {
                (None, false) => {
                    wrong.push(format!("{}:\n{}", step.line, transcript::difference(&shown(&theirs), &shown(&ours))))
                }
                (Some(why), true) => wrong.push(format!("{}: is the same, though \"{why}\"", step.line)),
                (None, true) | (Some(_), false) => {}
            }
        }
    }
    assert!(wrong.is_empty(), "- docker, + swarm\n{}", wrong.join("\n"));
}

/// What goes to standard output, and the exit code; JSON as data. Words about faults are each program's own.
fn same(step: &Step, ours: &Printed, theirs: &Printed) -> bool {
    if ours.code != theirs.code {
        return false;
    }
    if ours.out == theirs.out {
        return true;
    }
    let data = |text: &str| -> Option<Vec<serde_json::Value>> {
        serde_json::Deserializer::from_str(text).into_iter().collect::<Result<_, _>>().ok()
    };
    step.is_json() && data(&ours.out).is_some_and(|ours| data(&theirs.out) == Some(ours))
}

fn shown(printed: &Printed) -> String {
    transcript::page(&printed.out, &printed.err, printed.code)
}

#[test]
fn a_list_has_the_format_that_docker_s_configuration_gives_it() {
    let daemon = Daemon::start();
    let folder = daemon.home().join(".docker");
    std::fs::create_dir(&folder).expect("the home is new");
    let config = r#"{"nodesFormat": "{{.Hostname}}", "tasksFormat": "table {{.Name}}", "psFormat": "{{.Names}}"}"#;
    std::fs::write(folder.join("config.json"), config).expect("the home is writable");
    let run = |program: &PathBuf, line: &str| run(&daemon, program, &transcript::split(line)).out;
    assert_eq!(run(&swarm(), "node ls"), "host2\nhost3\nhost10\n");
    assert!(run(&swarm(), "node ls --format table").starts_with("ID "), "one's own counts more");
    let Some(docker) = docker() else { return };
    for line in ["node ls", "node ls -q", "node ls --format '{{.ID}}'", "ps", "ps -q", "service ps shop_web10"] {
        assert_eq!(run(&swarm(), line), run(&docker, line), "{line}");
    }
}

#[test]
fn the_client_tells_of_itself_where_no_daemon_runs() {
    let daemon = Daemon::start();
    let nowhere = format!("unix://{}", daemon.home().join("nobody.sock").display());
    for line in ["version", "info"] {
        let printed = run_at(&nowhere, &daemon, &swarm(), &transcript::split(line));
        assert!(printed.out.starts_with("Client:\n Version:  "), "{line}: {}", printed.out);
        assert!(printed.err.contains("Is the swarm daemon running?"), "{line}: {}", printed.err);
        assert_eq!(printed.code, 1, "{line}");
    }
}

/// A program that is told of no daemon by flags: by its home and one variable.
fn run_at_home(daemon: &Daemon, program: &PathBuf, line: &str, variable: Option<(&str, &str)>) -> Printed {
    let mut command = Command::new(program);
    command.args(transcript::split(line)).env_clear().env("HOME", daemon.home()).envs(variable);
    command.env("PATH", std::env::var_os("PATH").unwrap_or_default());
    let done = command.output().unwrap_or_else(|error| panic!("{}: {error}", program.display()));
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("it prints text");
    Printed { out: text(done.stdout), err: text(done.stderr), code: done.status.code().unwrap_or(-1) }
}

#[test]
fn a_context_names_a_daemon_as_docker_s_does() {
    let daemon = Daemon::start();
    let host = daemon.host();
    let archive = daemon.home().join("shop.tar").display().to_string();
    let list = "context ls --format '{{.Name}} {{.Current}} {{.Description}}'";
    let lines = [
        format!("context create --description 'the shop' --docker host={host} shop"),
        format!("context create --docker host={host} shop"),
        "context create --docker nonsense shop2".to_owned(),
        "context use shop".to_owned(),
        "context show".to_owned(),
        list.to_owned(),
        "node ls --format '{{.Hostname}}'".to_owned(),
        "-c default context show".to_owned(),
        format!("-c shop -H {host} node ls"),
        "-c nobody node ls".to_owned(),
        "context inspect --format '{{.Name}} {{.Endpoints.docker.Host}}' shop".to_owned(),
        "context update --description other shop".to_owned(),
        format!("context export shop {archive}"),
        format!("context import again {archive}"),
        list.to_owned(),
        "context rm shop".to_owned(),
        "context use default".to_owned(),
        "context rm shop again".to_owned(),
        "context ls -q".to_owned(),
    ];
    let codes = [0, 1, 125, 0, 0, 0, 0, 0, 1, 1, 0, 0, 0, 0, 0, 1, 0, 0, 0];
    let run = |program: &PathBuf| {
        let printed = lines.iter().map(|line| run_at_home(&daemon, program, line, None)).collect::<Vec<_>>();
        std::fs::remove_file(&archive).expect("it was exported");
        printed
    };
    let ours = run(&swarm());
    let found: Vec<i32> = ours.iter().map(|printed| printed.code).collect();
    assert_eq!(found, codes, "{ours:#?}");
    assert_eq!(ours[6].out, "host2\nhost3\nhost10\n", "the daemon is the context's");
    if let Some(docker) = docker() {
        for ((line, ours), theirs) in lines.iter().zip(&ours).zip(run(&docker)) {
            assert_eq!((ours.code, &ours.out), (theirs.code, &theirs.out), "{line}: {}", theirs.err);
        }
    }
    let by_variable = |line: &str| run_at_home(&daemon, &swarm(), line, Some(("SWARM_CONTEXT", "shop")));
    assert_eq!(by_variable("context show").out, "shop\n");
    assert_eq!(by_variable("node ls").err.lines().next(), Some("context \"shop\" does not exist"));
}

#[test]
fn who_may_not_open_the_socket_is_told_what_to_do() {
    use std::os::unix::fs::PermissionsExt as _;
    use std::os::unix::process::CommandExt as _;
    let daemon = Daemon::start();
    std::fs::set_permissions(daemon.home(), std::fs::Permissions::from_mode(0o755)).expect("it is ours");
    let socket = daemon.home().join("api.sock");
    std::fs::set_permissions(&socket, std::fs::Permissions::from_mode(0o660)).expect("it is ours");
    std::os::unix::fs::chown(&socket, None, Some(1)).expect("the test runs as root");
    // Where the build is may be closed to others: the program is taken along.
    let program = daemon.home().join("swarm");
    std::fs::copy(swarm(), &program).expect("the folder is writable");
    let done = Command::new(program).arg("-H").arg(daemon.host()).args(["node", "ls"]).uid(65534).gid(65534).output();
    let done = done.expect("it runs");
    let err = String::from_utf8_lossy(&done.stderr);
    assert!(err.starts_with("permission denied while trying to connect to the swarm daemon at unix://"), "{err}");
    assert!(err.contains("become a member of the socket's group: usermod -aG daemon $USER"), "{err}");
    assert_eq!(done.status.code(), Some(1));
}

#[test]
fn what_is_not_served_says_so_by_its_name_whatever_its_flags_are() {
    let daemon = Daemon::start();
    for line in ["buildx build -t x .", "volume update data", "plugin ls"] {
        let printed = run(&daemon, &swarm(), &transcript::split(line));
        let name = line.split(" -").next().unwrap_or(line);
        let said = printed.err.split(':').next().unwrap_or("");
        assert!(format!("swarm {name}").starts_with(said) && said.len() > "swarm ".len(), "{line}: {}", printed.err);
        assert!(printed.err.contains(": not implemented\n"), "{line}: {}", printed.err);
        assert_eq!((printed.out.as_str(), printed.code), ("", 1), "{line}");
    }
}
