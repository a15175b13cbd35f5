//! Programs in containers that have this program's terminal: it is raw meanwhile, and as it was afterwards.

use crate::daemon::Daemon;
use crate::transcript::split;
use crate::{command, swarm};
use nix::pty::{OpenptyResult, Winsize, openpty};
use nix::sys::signal::{Signal, kill};
use nix::sys::termios::{LocalFlags, tcgetattr};
use nix::unistd::Pid;
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

/// A test that waits longer has failed.
const PATIENCE: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(10);

/// This program on a terminal of its own.
struct Session {
    screen: File,
    /// The other side, which tells how the terminal is.
    terminal: File,
    child: Child,
    seen: String,
}

impl Session {
    fn start(daemon: &Daemon, line: &str) -> Self {
        let size = Winsize { ws_row: 24, ws_col: 80, ws_xpixel: 0, ws_ypixel: 0 };
        let OpenptyResult { master, slave } = openpty(&size, None).expect("a terminal");
        let terminal = File::from(slave);
        let stdio = || Stdio::from(terminal.try_clone().expect("a descriptor"));
        let mut command = command(&daemon.host(), daemon, &swarm(), &split(line));
        let child = command.stdin(stdio()).stdout(stdio()).stderr(stdio()).spawn().expect("it starts");
        Self { screen: File::from(master), terminal, child, seen: String::new() }
    }

    fn is_raw(&self) -> bool {
        !tcgetattr(&self.terminal).expect("it is a terminal").local_flags.contains(LocalFlags::ICANON)
    }

    fn type_in(&mut self, keys: &[u8]) {
        self.screen.write_all(keys).expect("it is open");
    }

    fn wait_until(&mut self, what: &str, holds: impl Fn(&mut Self) -> bool) {
        let begun = Instant::now();
        while !holds(self) {
            assert!(begun.elapsed() < PATIENCE, "{what}; seen: {}", self.seen);
            std::thread::sleep(PAUSE);
        }
    }

    /// Reads what is printed until a text was among it.
    fn see(&mut self, text: &str) {
        let mut piece = [0; 1024];
        while !self.seen.contains(text) {
            let count = self.screen.read(&mut piece).expect("it prints");
            self.seen.push_str(&String::from_utf8_lossy(&piece[..count]));
        }
    }

    fn exit_code(&mut self) -> Option<i32> {
        self.wait_until("it ends", |session| session.child.try_wait().expect("it is ours").is_some());
        self.child.wait().expect("it is ours").code()
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // It may have ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn a_program_has_the_terminal_until_the_keys_to_detach_are_typed() {
    let daemon = Daemon::start();
    let mut session = Session::start(&daemon, "exec -it shop_web.1.abc cat");
    session.wait_until("the terminal is raw", |session| session.is_raw());
    // Ctrl-C goes to the program; so does what only begins like the keys.
    session.type_in(b"a\x03b\x10c");
    session.see("a\x03b\x10c");
    session.type_in(b"\x10\x11");
    session.see("read escape sequence");
    assert_eq!(session.exit_code(), Some(1));
    assert!(!session.is_raw(), "the terminal is as it was");
    let asked = daemon.take_requests();
    let sizes: Vec<&str> =
        asked.iter().map(|(line, _)| line.as_str()).filter(|line| line.contains("/resize")).collect();
    assert_eq!(sizes, [format!("POST /exec/{}/resize?h=24&w=80", "z".repeat(25))]);
    let (_, start) = asked.iter().find(|(line, _)| line.contains("/start")).expect("it was started");
    assert_eq!(start["ConsoleSize"], serde_json::json!([24, 80]));
}

#[test]
fn a_signal_that_ends_the_program_leaves_the_terminal_as_it_was() {
    for (signal, code) in [(Signal::SIGTERM, 143), (Signal::SIGHUP, 129), (Signal::SIGINT, 130)] {
        let daemon = Daemon::start();
        let mut session = Session::start(&daemon, "exec -it shop_web.1.abc cat");
        session.wait_until("the terminal is raw", |session| session.is_raw());
        kill(Pid::from_raw(session.child.id() as i32), signal).expect("it runs");
        assert_eq!(session.exit_code(), Some(code));
        assert!(!session.is_raw(), "{signal}");
    }
}

#[test]
fn a_program_that_ends_gives_the_terminal_back() {
    let daemon = Daemon::start();
    let mut session = Session::start(&daemon, "exec -it shop_web.1.abc fail words");
    session.see("words");
    assert_eq!(session.exit_code(), Some(3));
    assert!(!session.is_raw());
}

#[test]
fn input_that_is_piped_in_is_read_to_its_end() {
    let daemon = Daemon::start();
    for line in ["exec -i shop_web.1.abc cat", "run -i --rm web:1 cat"] {
        let mut command = command(&daemon.host(), &daemon, &swarm(), &split(line));
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it starts");
        // More than a pipe holds: both directions go on at once.
        let long = "0123456789abcdef".repeat(1 << 14);
        let mut input = child.stdin.take().expect("it is piped");
        let sent = long.clone();
        let writing = std::thread::spawn(move || input.write_all(sent.as_bytes()));
        let done = child.wait_with_output().expect("it ends");
        writing.join().expect("no panic").expect("all is read");
        assert!(done.status.success(), "{line}");
        assert_eq!(String::from_utf8_lossy(&done.stdout), format!("{long}end of input\n"), "{line}");
    }
}

#[test]
fn signals_go_to_the_container_that_runs_in_the_foreground() {
    let daemon = Daemon::start();
    let mut command = command(&daemon.host(), &daemon, &swarm(), &split("run -i web:1 cat"));
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().expect("it starts");
    let mut seen = Vec::new();
    let mut wait_for = |words: &str| {
        let begun = Instant::now();
        while !seen.iter().any(|line: &String| line.contains(words)) {
            assert!(begun.elapsed() < PATIENCE, "no {words} among {seen:?}");
            seen.extend(daemon.take_requests().into_iter().map(|(line, _)| line));
            std::thread::sleep(PAUSE);
        }
    };
    wait_for("/start");
    for (signal, name) in [(Signal::SIGUSR1, "USR1"), (Signal::SIGTERM, "TERM")] {
        kill(Pid::from_raw(child.id() as i32), signal).expect("it runs");
        wait_for(&format!("/kill?signal={name}"));
    }
    drop(child.stdin.take());
    assert!(child.wait().expect("it ends").success(), "it ends with the container, not with the signal");
}

#[test]
fn a_signal_is_not_lost_while_the_first_request_awaits_its_response() {
    for (line, first, signal, next) in [
        ("exec -it shop_web.1.abc cat", "/resize", Signal::SIGWINCH, "/resize"),
        ("start -a shop_web.1.abc", "/start", Signal::SIGUSR1, "/kill?signal=USR1"),
    ] {
        let daemon = Daemon::start();
        let was_requested = |path: &str| daemon.take_requests().iter().any(|(line, _)| line.contains(path));
        daemon.withhold(Some(first));
        let mut session = Session::start(&daemon, line);
        session.wait_until("the first request", |_| was_requested(first));
        kill(Pid::from_raw(session.child.id() as i32), signal).expect("it runs");
        // Resizes are sent one at a time.
        if signal == Signal::SIGWINCH {
            daemon.withhold(None);
        }
        session.wait_until(signal.as_str(), |_| was_requested(next));
    }
}
