//! Serves the control socket. A line that cannot be used is reported and changes nothing.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::time::MissedTickBehavior;

use crate::protocol::{Check, Command, Event};
use crate::state::State;
use crate::tls::Certificates;
use crate::worker::Workers;

const LINE_BYTES: usize = 64 << 20;
const WAKE_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) async fn accept(listener: UnixListener, state: Arc<State>, workers: Arc<Workers>) {
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(crate::ACCEPT_PAUSE).await;
            continue;
        };
        let (state, workers) = (state.clone(), workers.clone());
        tokio::spawn(async move {
            state.daemons.fetch_add(1, Relaxed);
            if let Err(error) = serve(stream, &state, &workers).await {
                tracing::warn!(%error, "control connection failed");
            }
            state.daemon_left.send_replace(std::time::Instant::now());
            state.daemons.fetch_sub(1, Relaxed);
        });
    }
}

async fn serve(mut stream: UnixStream, state: &Arc<State>, workers: &Workers) -> io::Result<()> {
    let (reader, mut writer) = stream.split();
    let mut reader = BufReader::new(reader).take(LINE_BYTES as u64);
    let mut line = Vec::new();
    let mut waiting = state.waiting.subscribe();
    let mut repeat = tokio::time::interval(WAKE_INTERVAL);
    repeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut woken = BTreeSet::new();
    let wake = |woken: &mut BTreeSet<String>| -> Vec<Event> {
        let services = state.awaited_services().into_iter().filter(|service| woken.insert(service.clone()));
        services.map(|service| Event::Wake { service }).collect()
    };
    loop {
        let events = tokio::select! {
            read = reader.read_until(b'\n', &mut line) => {
                read?;
                if line.len() == LINE_BYTES {
                    return Err(io::Error::other(format!("a command is longer than {LINE_BYTES} bytes")));
                }
                if line.last() != Some(&b'\n') {
                    return Ok(());
                }
                reader.set_limit(LINE_BYTES as u64);
                // Large tables and RSA keys take a while, and this thread also accepts connections.
                let (state, line) = (state.clone(), std::mem::take(&mut line));
                match tokio::task::spawn_blocking(move || execute(&state, &line)).await? {
                    Next::Reply(events) => events,
                    Next::Check(check) => vec![Event::Checked(workers.check(check).await)],
                }
            }
            _ = waiting.changed() => wake(&mut woken),
            _ = repeat.tick() => {
                woken.clear();
                wake(&mut woken)
            }
        };
        for event in events {
            let mut text = serde_json::to_vec(&event)?;
            text.push(b'\n');
            writer.write_all(&text).await?;
        }
    }
}

enum Next {
    Reply(Vec<Event>),
    Check(Check),
}

fn execute(state: &State, line: &[u8]) -> Next {
    Next::Reply(match serde_json::from_slice(line) {
        Ok(Command::Check(check)) => return Next::Check(check),
        Ok(Command::Routes { sequence, routes, settings, reachable }) => {
            state.set_routes(routes, settings, reachable);
            vec![Event::Applied { sequence }]
        }
        Ok(Command::Certificates { sequence, certificates, challenges, validating, passwords }) => {
            let (mut new, errors) = Certificates::new(certificates, challenges, &state.certificates.borrow());
            new.validating = validating;
            new.set_passwords(passwords, &state.certificates.borrow());
            state.certificates.send_replace(new);
            errors.into_iter().map(|message| Event::Error { message }).chain([Event::Applied { sequence }]).collect()
        }
        Ok(Command::Counters) => vec![Event::Counters(state.counters())],
        Ok(Command::Minutes { since }) => {
            state.begin_minute(crate::minutes::now().0);
            vec![Event::Minutes(state.minutes(since))]
        }
        Ok(Command::Shutdown) => {
            state.draining.send_replace(true);
            Vec::new()
        }
        // serde's own message may quote the input, which can hold a key.
        Err(error) => {
            let message = format!("ignored a command that is invalid at byte {}", error.column());
            vec![Event::Error { message }]
        }
    })
}
