//! `/containers/{id}/exec` and `/exec`: further processes in containers of this host.
//!
//! An exec is made, then started once, its streams over the upgraded connection; its exit code can be
//! asked for afterwards. One task owns the records; requests hand it a closure to run on them.

use crate::Server;
use crate::backend::{ContainerRecord, ExecRequest, ExecSession, Failure};
use crate::handlers::containers;
use crate::json::{Fields, Object};
use crate::peer;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, created, empty, ok};
use crate::server::stream::{self, Ended, Output, Pump};
use crate::server::websocket::{self, Socket, Text};
use api_types::detach::DetachKeys;
use axum::http::StatusCode;
use controller::Tasks;
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use swarm_core::model::stack_of;
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

/// Records kept; the oldest that ended makes room. Clients ask for an exit code within moments.
const EXECS_MAX: usize = 1024;
/// The part of them that one stack can take.
const STACK_EXECS_MAX: usize = EXECS_MAX / 4;
/// Requests that may wait for the records.
const JOBS_QUEUE: usize = 64;

/// How far an exec has come.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Progress {
    Made,
    /// Between the request to start and the process.
    Starting,
    Running {
        pid: i64,
    },
    Ended {
        /// `None`: it could not be started or watched.
        exit_code: Option<i64>,
    },
}

struct Record {
    /// Rises with each exec: tells the oldest.
    order: u64,
    container: String,
    stack: Option<String>,
    request: ExecRequest,
    detach_keys: DetachKeys,
    progress: Progress,
    resize: Option<mpsc::Sender<(u16, u16)>>,
}

#[derive(Default)]
struct Records {
    made: u64,
    by_id: BTreeMap<String, Record>,
}

type Job = Box<dyn FnOnce(&mut Records) + Send>;

/// Client of the task that owns the records.
#[derive(Clone)]
pub struct Execs {
    jobs: mpsc::Sender<Job>,
}

impl Execs {
    /// Starts the task; it ends with `shutdown`.
    pub fn start(tasks: &Tasks, shutdown: &CancellationToken) -> Self {
        let (jobs, queue) = mpsc::channel::<Job>(JOBS_QUEUE);
        tasks.spawn_with_state("exec-records", shutdown, (queue, Records::default()), |mut state| async move {
            let (queue, records) = &mut *state;
            while let Some(job) = queue.recv().await {
                job(records);
            }
        });
        Self { jobs }
    }

    pub async fn describe(&self, id: &str) -> Result<Value, ApiError> {
        let key = id.to_owned();
        self.with(move |records| records.get(&key).map(|record| write(&key, record))).await?
    }

    async fn with<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut Records) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let gone = || ApiError::unavailable("the daemon is shutting down");
        let (answer, result) = oneshot::channel();
        // Whoever asked may be gone: then nobody minds.
        let job: Job = Box::new(move |records| drop(answer.send(job(records))));
        self.jobs.send(job).await.map_err(|_| gone())?;
        result.await.map_err(|_| gone())
    }

    /// Those of a container that run, oldest first.
    pub async fn of(&self, container: &str) -> Result<Vec<String>, ApiError> {
        let container = container.to_owned();
        let running = move |records: &mut Records| {
            let of = |record: &&Record| {
                record.container == container
                    && matches!(record.progress, Progress::Starting | Progress::Running { .. })
            };
            let found = records.by_id.iter().filter(|(_, record)| of(record));
            let mut found: Vec<(u64, String)> = found.map(|(id, record)| (record.order, id.clone())).collect();
            found.sort_unstable();
            found.into_iter().map(|(_, id)| id).collect()
        };
        self.with(running).await
    }

    async fn set(&self, id: &str, progress: Progress) {
        let id = id.to_owned();
        let set = move |records: &mut Records| {
            if let Some(record) = records.by_id.get_mut(&id) {
                if matches!(progress, Progress::Ended { .. }) {
                    record.resize = None;
                }
                record.progress = progress;
            }
        };
        // At shutdown there is nothing left to note.
        let _ = self.with(set).await;
    }
}

impl Records {
    fn add(
        &mut self,
        id: String,
        container: &ContainerRecord,
        request: ExecRequest,
        keys: DetachKeys,
    ) -> Result<(), ApiError> {
        let (stack, container) = (stack_of(&container.labels).map(str::to_owned), container.id.clone());
        let is_open = |record: &Record| !matches!(record.progress, Progress::Ended { .. });
        let is_own = |record: &Record| stack.is_some() && record.stack == stack;
        if self.by_id.values().filter(|record| is_own(record) && is_open(record)).count() >= STACK_EXECS_MAX {
            let limit = format!("the containers of one stack have at most {STACK_EXECS_MAX} open execs on a host");
            self.evict(&limit, |record| is_own(record) && record.progress == Progress::Made)?;
        }
        if self.by_id.len() >= EXECS_MAX {
            let limit = format!("this host has reached its limit of {EXECS_MAX} open execs");
            self.evict(&limit, |record| !is_open(record))
                .or_else(|_| self.evict(&limit, |it| it.progress == Progress::Made))?;
        }
        self.made += 1;
        let (order, progress) = (self.made, Progress::Made);
        let record = Record { order, container, stack, request, detach_keys: keys, progress, resize: None };
        self.by_id.insert(id, record);
        Ok(())
    }

    /// Drops the oldest record that `may_go`, or fails with the `limit`.
    fn evict(&mut self, limit: &str, may_go: impl Fn(&Record) -> bool) -> Result<(), ApiError> {
        let oldest = self.by_id.iter().filter(|(_, record)| may_go(record)).min_by_key(|(_, record)| record.order);
        let oldest =
            oldest.ok_or_else(|| ApiError::new(StatusCode::CONFLICT, format!("{limit}; end some first")))?.0.clone();
        self.by_id.remove(&oldest);
        Ok(())
    }

    fn get(&mut self, id: &str) -> Result<&mut Record, ApiError> {
        self.by_id.get_mut(id).ok_or_else(|| ApiError::not_found(format!("No such exec instance: {id}")))
    }
}

/// `POST /containers/{id}/exec`.
pub async fn create(mut call: Call, server: &Server, container: &str) -> Outcome {
    let container = containers::find_running(&call, container).await?;
    let mut object = call.object().await?;
    let request = ExecRequest {
        command: object.exec_strings("Cmd")?,
        env: object.exec_strings("Env")?,
        working_dir: object.string("WorkingDir")?,
        user: object.string("User")?,
        tty: object.bool("Tty")?,
        privileged: object.bool("Privileged")?,
        attach_stdin: object.bool("AttachStdin")?,
        attach_stdout: object.bool("AttachStdout")?,
        attach_stderr: object.bool("AttachStderr")?,
    };
    // Repeated at the start, or of the client's own concern.
    for name in ["Container", "Detach", "ConsoleSize"] {
        object.take(name)?;
    }
    let keys = DetachKeys::parse(&object.string("DetachKeys")?)?;
    object.finish()?;
    if request.command.is_empty() {
        return Err(ApiError::bad("Cmd: No exec command specified"));
    }
    let id = peer::exec_id(&call);
    let key = id.clone();
    let action = format!("exec_create: {}", request.command.join(" "));
    call.ports.local.tell(&container.id, &action, &[("execID", id.clone())]);
    server.execs.with(move |records| records.add(key, &container, request, keys)).await??;
    created(Fields::new().set("Id", id))
}

pub async fn inspect(server: &Server, id: &str) -> Outcome {
    ok(server.execs.describe(id).await?)
}

fn write(id: &str, record: &Record) -> Value {
    let request = &record.request;
    let (entrypoint, arguments) = request.command.split_first().map_or(("", &[][..]), |(a, b)| (a.as_str(), b));
    let (running, pid, exit_code) = match record.progress {
        Progress::Made => (false, 0, None),
        Progress::Starting => (true, 0, None),
        Progress::Running { pid } => (true, pid, None),
        Progress::Ended { exit_code } => (false, 0, exit_code),
    };
    json!({
        "ID": id, "Running": running, "ExitCode": exit_code, "Pid": pid, "ContainerID": record.container,
        "OpenStdin": request.attach_stdin, "OpenStdout": request.attach_stdout, "OpenStderr": request.attach_stderr,
        "CanRemove": false, "DetachKeys": "",
        "ProcessConfig": {
            "tty": request.tty, "entrypoint": entrypoint, "arguments": arguments, "privileged": request.privileged,
            "user": request.user,
        },
    })
}

pub fn size(height: &str, width: &str) -> Result<(u16, u16), ApiError> {
    let number = |name: &str, text: &str| {
        text.parse().map_err(|_| ApiError::bad(format!("{name}: \"{text}\" is not a valid terminal size")))
    };
    Ok((number("h", height)?, number("w", width)?))
}

pub async fn resize(call: Call, server: &Server, id: &str) -> Outcome {
    let size = size(call.query.text("h"), call.query.text("w"))?;
    let key = id.to_owned();
    let terminal = server.execs.with(move |records| records.get(&key).map(|record| record.resize.clone())).await??;
    let no_terminal = || ApiError::new(StatusCode::CONFLICT, format!("exec {id} is not running with a TTY"));
    let terminal = terminal.ok_or_else(no_terminal)?;
    terminal.send(size).await.map_err(|_| no_terminal())?;
    empty(StatusCode::OK)
}

pub async fn start(mut call: Call, server: &Server, id: &str) -> Outcome {
    let mut object = call.object().await?;
    let (detach, console) = (object.bool("Detach")?, console_size(&mut object)?);
    // How the answer is written; whether there is a terminal was said when it was made.
    let raw = object.bool("Tty")?;
    object.finish()?;
    let (container, mut request, detach_keys) = begin(server, id).await?;
    if detach {
        request.attach_stdin = false;
    }
    let tty = request.tty;
    let session = spawn(&call, server, id, &container, request, console).await?;
    let end = End { server: server.clone(), id: id.to_owned(), container, exit: session.exit };
    let output = stream::frames(session.output, raw);
    if detach {
        tokio::spawn(drain(output, end));
        return empty(StatusCode::OK);
    }
    let media_type = stream::media_type(call.version, raw);
    match stream::upgrade(&mut call) {
        Some(upgrade) => {
            let shutdown = server.shutdown.clone();
            let detach = tty.then_some(detach_keys);
            tokio::spawn(serve(upgrade, Pump { output, input: session.input, detach, shutdown }, end));
            Ok(stream::switching(media_type))
        }
        None => {
            // A task records the exit, so that this also happens if the response is dropped.
            let (streaming, streamed) = oneshot::channel::<()>();
            let noting = tokio::spawn(async move {
                let _ = streamed.await;
                end.note().await;
            });
            let noted = futures_util::stream::once(async move {
                drop(streaming);
                noting.await
            });
            let noted = noted.filter_map(|_| std::future::ready(None));
            Ok(stream::plain(output.chain(noted).boxed(), media_type))
        }
    }
}

/// `GET /exec/{id}/ws`: starts an exec with its streams over a WebSocket. Browsers hide the response to a failed
/// handshake, so the reason why it cannot start is sent as a message.
pub async fn websocket(mut call: Call, server: &Server, id: &str) -> Outcome {
    let console = match (call.query.text("h"), call.query.text("w")) {
        ("", "") => None,
        (height, width) => Some(size(height, width)?),
    };
    let (response, upgrade) = websocket::accept(&mut call)?;
    let (container, request, _) = begin(server, id).await?;
    let started = spawn(&call, server, id, &container, request, console).await;
    let (server, id) = (server.clone(), id.to_owned());
    tokio::spawn(async move {
        match (started, Socket::open(upgrade).await) {
            (Ok(session), socket) => serve_websocket(socket, session, server, id, container).await,
            (Err(error), Some(socket)) => socket.close(Some(json!({ "Error": error.message }))).await,
            (Err(_), None) => {}
        }
    });
    Ok(response)
}

async fn serve_websocket(socket: Option<Socket>, session: ExecSession, server: Server, id: String, container: String) {
    let ExecSession { output, input, exit, resize, .. } = session;
    let (has_terminal, shutdown) = (resize.is_some(), server.shutdown.clone());
    let end = End { server, id, container, exit };
    let pump = Pump { output: stream::frames(output, true), input, detach: None, shutdown };
    let output = match socket {
        Some(mut socket) => match socket.pump(pump, Text::Size(resize)).await {
            (Ended::Output, _) => return socket.close(Some(json!({ "ExitCode": end.finish().await }))).await,
            (_, output) => {
                socket.close(None).await;
                output
            }
        },
        None => {
            drop((pump.input, resize));
            pump.output
        }
    };
    if !has_terminal {
        return drain(output, end).await;
    }
    // Closing the terminal sends SIGHUP, so that a closed browser tab leaves no shell behind.
    drop(output);
    note_running(&end.server, &end.id, session.pid, None).await;
    end.note().await;
}

/// Starts the process of an exec that [`begin`] has taken.
async fn spawn(
    call: &Call,
    server: &Server,
    id: &str,
    container: &str,
    request: ExecRequest,
    console: Option<(u16, u16)>,
) -> Result<ExecSession, ApiError> {
    let action = format!("exec_start: {}", request.command.join(" "));
    let session = match call.ports.local.exec(container, request).await {
        Ok(session) => session,
        Err(failure) => {
            server.execs.set(id, Progress::Ended { exit_code: None }).await;
            return Err(failure.into());
        }
    };
    note_running(server, id, session.pid, session.resize.clone()).await;
    call.ports.local.tell(container, &action, &[("execID", id.to_owned())]);
    if let (Some(size), Some(resize)) = (console, &session.resize) {
        // It may have ended already; then its size is no matter.
        let _ = resize.send(size).await;
    }
    Ok(session)
}

/// Rows and columns; API `ConsoleSize`.
fn console_size(object: &mut Object) -> Result<Option<(u16, u16)>, ApiError> {
    let wrong = || ApiError::bad("ConsoleSize: must be [height, width]");
    match object.take("ConsoleSize")? {
        Value::Null => Ok(None),
        Value::Array(items) => match items.as_slice() {
            [height, width] => {
                let cells = |value: &Value| value.as_u64().and_then(|n| u16::try_from(n).ok()).ok_or_else(wrong);
                Ok(Some((cells(height)?, cells(width)?)).filter(|size| *size != (0, 0)))
            }
            _ => Err(wrong()),
        },
        Value::Bool(_) | Value::Number(_) | Value::String(_) | Value::Object(_) => Err(wrong()),
    }
}

/// Takes an exec for starting, which can be done once.
async fn begin(server: &Server, id: &str) -> Result<(String, ExecRequest, DetachKeys), ApiError> {
    let key = id.to_owned();
    let begin = move |records: &mut Records| {
        let record = records.get(&key)?;
        if record.progress != Progress::Made {
            return Err(ApiError::new(StatusCode::CONFLICT, format!("Error: Exec command {key} has already run")));
        }
        record.progress = Progress::Starting;
        Ok((record.container.clone(), record.request.clone(), record.detach_keys.clone()))
    };
    server.execs.with(begin).await?
}

async fn note_running(server: &Server, id: &str, pid: i64, resize: Option<mpsc::Sender<(u16, u16)>>) {
    let key = id.to_owned();
    let note = move |records: &mut Records| {
        if let Ok(record) = records.get(&key) {
            record.progress = Progress::Running { pid };
            record.resize = resize;
        }
    };
    // At shutdown there is nothing left to note.
    let _ = server.execs.with(note).await;
}

/// What must happen when the process is over, before the client sees the end of its streams.
struct End {
    server: Server,
    id: String,
    container: String,
    exit: BoxFuture<'static, Result<i64, Failure>>,
}

impl End {
    async fn note(self) {
        self.finish().await;
    }

    /// Returns the exit code.
    async fn finish(self) -> Option<i64> {
        let exit_code = match self.exit.await {
            Ok(code) => Some(code),
            Err(failure) => {
                tracing::warn!(exec = %self.id, %failure, "failed to get the exit code of an exec");
                None
            }
        };
        self.server.execs.set(&self.id, Progress::Ended { exit_code }).await;
        let code = exit_code.map_or_else(String::new, |code| code.to_string());
        self.server.ports.local.tell(&self.container, "exec_die", &[("execID", self.id), ("exitCode", code)]);
        exit_code
    }
}

async fn drain(mut output: Output, end: End) {
    while output.next().await.is_some() {}
    end.note().await;
}

async fn serve(upgrade: hyper::upgrade::OnUpgrade, pump: Pump, end: End) {
    let (ended, output, connection) = pump.run(upgrade).await;
    if ended == Ended::Detached {
        end.server.ports.local.tell(&end.container, "exec_detach", &[("execID", end.id.clone())]);
    }
    match ended {
        Ended::Output => {
            end.note().await;
            if let Some(connection) = connection {
                connection.close().await;
            }
        }
        // The client is gone; the process goes on, and what it says is lost.
        Ended::Client | Ended::Detached => {
            if let Some(connection) = connection {
                connection.close().await;
            }
            drain(output, end).await;
        }
    }
}
