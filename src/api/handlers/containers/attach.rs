//! `POST /containers/{id}/attach`: the streams of a container's own program, and the size of its terminal.

use super::find;
use crate::backend::{AttachRequest, ContainerRecord, ContainerState, LogOptions, LogStream};
use crate::server::error::ApiError;
use crate::server::logs::not_kept;
use crate::server::request::{Call, Outcome, empty};
use crate::server::stream::{self, Ended, Pump};
use crate::server::version::ApiVersion;
use crate::server::websocket::{self, Socket, Text};
use api_types::detach::DetachKeys;
use axum::http::StatusCode;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use tokio::sync::mpsc;

type Pieces = BoxStream<'static, std::io::Result<(LogStream, Bytes)>>;

/// Before this version, a WebSocket is attached to all three streams.
const WEBSOCKET_SELECTS_SINCE: ApiVersion = ApiVersion { major: 1, minor: 42 };

fn selected(call: &Call) -> AttachRequest {
    AttachRequest {
        stdin: call.query.flag("stdin"),
        stdout: call.query.flag("stdout"),
        stderr: call.query.flag("stderr"),
    }
}

/// The container, its output and its input.
async fn open(
    call: &Call,
    id: &str,
    request: AttachRequest,
) -> Result<(ContainerRecord, Pieces, Option<mpsc::Sender<Bytes>>), ApiError> {
    let container = find(call, id).await?;
    if container.state == ContainerState::Paused {
        let message = format!("container {id} is paused, unpause the container before attach");
        return Err(ApiError::new(StatusCode::CONFLICT, message));
    }
    let (streams, logs) = (call.query.flag("stream"), call.query.flag("logs"));
    if logs && container.host.log_off {
        return Err(not_kept());
    }
    let mut live: Pieces = futures_util::stream::empty().boxed();
    let mut input = None;
    // Before the log is read, so that nothing written meanwhile is missed.
    // One that belongs to no task may be started after this: then its client hears it from the first byte.
    if streams && (container.state != ContainerState::Exited || container.own.is_some()) {
        let session = call.ports.local.attach(&container.id, request).await?;
        (live, input) = (session.output, session.input);
    }
    let pieces = if logs { past(call, &container.id, request).await?.chain(live).boxed() } else { live };
    call.ports.local.tell(&container.id, "attach", &[]);
    Ok((container, pieces, input))
}

pub async fn attach(mut call: Call, id: &str) -> Outcome {
    let keys = DetachKeys::parse(call.query.text("detachKeys"))?;
    let (container, pieces, input) = open(&call, id, selected(&call)).await?;
    let local = call.ports.local.clone();
    let (output, media_type) = (stream::frames(pieces, container.tty), stream::media_type(call.version, container.tty));
    let Some(upgrade) = stream::upgrade(&mut call) else { return Ok(stream::plain(output, media_type)) };
    let detach = container.tty.then_some(keys);
    let pump = Pump { output, input, detach, shutdown: call.shutdown.clone() };
    tokio::spawn(async move {
        let (ended, _, connection) = pump.run(upgrade).await;
        if ended == Ended::Detached {
            local.tell(&container.id, "detach", &[]);
        }
        if let Some(connection) = connection {
            connection.close().await;
        }
    });
    Ok(stream::switching(media_type))
}

/// `GET /containers/{id}/attach/ws`. As in Docker, stdout and stderr are merged without frames.
pub async fn websocket(mut call: Call, id: &str) -> Outcome {
    let keys = DetachKeys::parse(call.query.text("detachKeys"))?;
    let (response, upgrade) = websocket::accept(&mut call)?;
    let all = AttachRequest { stdin: true, stdout: true, stderr: true };
    let request = if call.version < WEBSOCKET_SELECTS_SINCE { all } else { selected(&call) };
    let (container, pieces, input) = open(&call, id, request).await?;
    let (output, detach) = (stream::frames(pieces, true), container.tty.then_some(keys));
    let (pump, local) = (Pump { output, input, detach, shutdown: call.shutdown }, call.ports.local);
    tokio::spawn(async move {
        let Some(mut socket) = Socket::open(upgrade).await else { return };
        if socket.pump(pump, Text::Input).await.0 == Ended::Detached {
            local.tell(&container.id, "detach", &[]);
        }
        socket.close(None).await;
    });
    Ok(response)
}

/// What the container has written so far.
async fn past(call: &Call, id: &str, request: AttachRequest) -> Result<Pieces, ApiError> {
    let AttachRequest { stdout, stderr, .. } = request;
    let options = LogOptions { stdout, stderr, ..LogOptions::default() };
    let records = call.ports.local.container_logs(id, options).await?;
    let piece = |record: Result<crate::backend::LogRecord, crate::backend::Failure>| match record {
        Ok(record) => Ok((record.stream, record.line)),
        Err(failure) => Err(std::io::Error::other(failure)),
    };
    Ok(records.map(piece).boxed())
}

pub async fn resize(call: Call, id: &str) -> Outcome {
    let (rows, columns) = crate::handlers::exec::size(call.query.text("h"), call.query.text("w"))?;
    let container = find(&call, id).await?;
    if !matches!(container.state, ContainerState::Running | ContainerState::Paused) {
        let message = format!("cannot resize a stopped container: container {} is not running", container.id);
        return Err(ApiError::new(StatusCode::CONFLICT, message));
    }
    call.ports.local.resize(&container.id, rows, columns).await?;
    let size = [("height", rows.to_string()), ("width", columns.to_string())];
    call.ports.local.tell(&container.id, "resize", &size);
    empty(StatusCode::OK)
}
