//! `swarm data-path DIRECTORY`: the server as a process. Its standard input is the channel to the daemon that started it.

use super::channel::Channel;
use super::directory::Directory;
use super::server::Server;
use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::mem::ManuallyDrop;
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// The first argument with which a program is to run [`main`].
pub const COMMAND: &str = "data-path";
/// Between two checks of the timeout and the lock file while no daemon is connected.
const ALONE_POLL_MS: u16 = 100;
/// The same while one is. Its pings come earlier.
const CONNECTED_POLL_MS: u16 = 5000;
/// How long an exiting process waits for other name servers to answer the queries that it has forwarded.
const FORWARDED_TIMEOUT: Duration = Duration::from_secs(4);
const FORWARDED_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Differs when the file has been replaced. For `/proc/self/exe` it stays that of the running program.
pub(super) fn identify(executable: &Path) -> io::Result<String> {
    let file = std::fs::metadata(executable)?;
    Ok(format!("{}:{}:{}.{}", file.dev(), file.ino(), file.mtime(), file.mtime_nsec()))
}

/// The whole of the process. `args` are those after [`COMMAND`]. Must be called before any thread is started.
pub fn main(mut args: impl Iterator<Item = OsString>) -> ExitCode {
    let channel = io::stdin().as_fd().try_clone_to_owned().and_then(|input| Channel::new(input.into()));
    let (Some(directory), Ok(channel)) = (args.next(), channel) else {
        eprintln!("swarm {COMMAND} is an internal command that only the daemon starts");
        return ExitCode::FAILURE;
    };
    // Or it would be listed as `exe`.
    let _ = nix::sys::prctl::set_name(c"swarm-data-path");
    match run(&Directory(directory.into()), channel) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn run(directory: &Directory, channel: Channel) -> io::Result<()> {
    // The daemon must see the channel close when this process stops serving it.
    nix::unistd::dup2_stdin(File::open("/dev/null")?)?;
    let signals = SigSet::from(Signal::SIGTERM);
    signals.thread_block()?;
    let signals = SignalFd::with_flags(&signals, SfdFlags::SFD_CLOEXEC)?;
    // After an error it is not dropped, which would wait for a thread that may hang.
    let mut server = ManuallyDrop::new(Server::new()?);
    // We are ready; the daemon replies once our predecessor has stopped.
    channel.send(&[], &[])?;
    channel.receive()?;
    let (lock, listener) = directory.claim()?;
    serve(&mut server, channel, &listener, &signals, &lock)?;
    let resolvers = ManuallyDrop::into_inner(server).stop();
    drop((listener, lock));
    let deadline = Instant::now() + FORWARDED_TIMEOUT;
    while resolvers.is_busy() && directory.0.exists() && Instant::now() < deadline {
        std::thread::sleep(FORWARDED_POLL_INTERVAL);
    }
    Ok(())
}

/// Serves the daemon that connected last, until SIGTERM, the timeout or the removal of `lock`.
fn serve(
    server: &mut Server,
    first: Channel,
    listener: &UnixListener,
    signals: &SignalFd,
    lock: &File,
) -> io::Result<()> {
    let executable = identify("/proc/self/exe".as_ref())?;
    let (mut daemon, mut heard) = (Some(first), Instant::now());
    while lock.metadata()?.nlink() > 0 {
        let sources = [signals.as_fd(), listener.as_fd()].into_iter().chain(daemon.as_ref().map(AsFd::as_fd));
        let mut sources: Vec<_> = sources.map(|source| PollFd::new(source, PollFlags::POLLIN)).collect();
        match poll(&mut sources, if daemon.is_some() { CONNECTED_POLL_MS } else { ALONE_POLL_MS }) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
        let [is_ended, is_called, is_asked] = [0, 1, 2].map(|at| sources.get(at).and_then(|it| it.any()) == Some(true));
        if is_ended {
            break;
        } else if is_called {
            let channel = Channel::new(listener.accept()?.0)?;
            if server.hand_over(&channel, &executable).is_ok() {
                daemon = Some(channel);
            }
        } else if let Some(channel) = daemon.as_ref().filter(|_| is_asked) {
            match server.serve(channel)? {
                true => heard = Instant::now(),
                false => daemon = None,
            }
        } else {
            // A daemon that is connected may hang, or may still be restoring the network and have sent nothing yet.
            let timeout = if daemon.is_some() { server.timeout().max(super::TIMEOUT) } else { server.timeout() };
            if heard.elapsed() >= timeout {
                break;
            }
        }
    }
    Ok(())
}
