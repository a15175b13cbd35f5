//! Log streams: which part is asked for, and how records are framed for `docker logs`.

use crate::backend::{Failure, LogOptions, LogRecord, LogRecords, LogSelector, LogSource, LogStream};
use crate::json::{parse_timestamp_ns, rfc3339_ns};
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, Query};
use crate::server::version::ApiVersion;
use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use bytes::{BufMut as _, Bytes, BytesMut};
use futures_util::{StreamExt as _, stream};
use std::convert::Infallible;
use std::task::Poll;
use swarm_core::model::{LogDriver, TaskSpec};

/// First version whose clients know the media type of multiplexed streams.
pub const MULTIPLEXED_SINCE: ApiVersion = ApiVersion { major: 1, minor: 42 };
/// Media type of a stream of frames.
pub const MULTIPLEXED_STREAM: &str = "application/vnd.docker.multiplexed-stream";
/// Stream numbers of a frame's header (API `ContainerAttach`, "Stream format").
const STDOUT: u8 = 1;
const STDERR: u8 = 2;
/// An error of ours; the client prints it and stops.
pub const SYSTEM_ERROR: u8 = 3;

/// How records are printed.
#[derive(Clone, Copy, Debug)]
pub struct Framing {
    /// No frames: the container has a terminal.
    pub raw: bool,
    pub timestamps: bool,
    /// Node, service and task in front of each line.
    pub details: bool,
}

/// Reads the parameters of a log request.
pub fn options(query: &Query) -> Result<LogOptions, ApiError> {
    let (stdout, stderr) = (query.flag("stdout"), query.flag("stderr"));
    if !stdout && !stderr {
        return Err(ApiError::bad("Bad parameters: you must choose at least one stream"));
    }
    let tail = match query.text("tail") {
        "" | "all" => None,
        text => match text.parse::<i64>() {
            // Below 0 is all.
            Ok(lines) => u64::try_from(lines).ok(),
            Err(_) => return Err(ApiError::bad(format!("tail: \"{text}\" is neither a number nor all"))),
        },
    };
    Ok(LogOptions {
        follow: query.flag("follow"),
        stdout,
        stderr,
        since_ns: parse_timestamp_ns("since", query.text("since"))?,
        until_ns: parse_timestamp_ns("until", query.text("until"))?,
        tail,
        grep: query.text("grep").to_owned(),
        // Docker's client fails on a task that it cannot inspect, so these must be asked for.
        kept: query.flag("removedTasks"),
        only_current: query.flag("currentTasks"),
    })
}

/// The answer, in docker's words, of a container whose log is not kept.
pub fn not_kept() -> ApiError {
    ApiError::new(StatusCode::NOT_IMPLEMENTED, "configured logging driver does not support reading")
}

/// Answers with the logs of tasks made as `spec` says.
pub async fn answer(call: &Call, selector: LogSelector, spec: &TaskSpec) -> Outcome {
    let options = options(&call.query)?;
    if spec.log_driver.as_ref().is_some_and(LogDriver::keeps_nothing) {
        return Err(not_kept());
    }
    let records = call.ports.cluster.logs(selector, options).await?;
    Ok(respond(call, records, spec.container.tty))
}

/// Frames records as the request asks.
pub fn respond(call: &Call, records: LogRecords, tty: bool) -> Response {
    let framing = Framing { raw: tty, timestamps: call.query.flag("timestamps"), details: call.query.flag("details") };
    let media_type = if !tty && call.version >= MULTIPLEXED_SINCE {
        MULTIPLEXED_STREAM
    } else {
        "application/vnd.docker.raw-stream"
    };
    let body = Body::from_stream(frames(records, framing).map(Ok::<_, Infallible>));
    ([(CONTENT_TYPE, media_type)], body).into_response()
}

/// Nodes that are named when they could not tell their part.
const FAILURES_MAX: usize = 16;

/// Size at which a chunk of the response is sent, although more records are ready.
const CHUNK_BYTES: usize = 64 << 10;

/// The records that are ready share a chunk; none waits for a later one.
/// What nodes could not tell ends up after what the others told: a client stops at an error.
fn frames(records: LogRecords, framing: Framing) -> impl futures_util::Stream<Item = Bytes> {
    let (mut records, mut failures) = (records.fuse(), Vec::<Failure>::new());
    stream::poll_fn(move |context| {
        let mut chunk = Vec::new();
        while chunk.len() < CHUNK_BYTES {
            match records.poll_next_unpin(context) {
                Poll::Ready(Some(Ok(record))) => put_frame(&mut chunk, &record, framing),
                Poll::Ready(Some(Err(failure))) => {
                    tracing::warn!(%failure, "part of a log is missing");
                    if failures.len() < FAILURES_MAX {
                        failures.push(failure);
                    }
                }
                _ if !chunk.is_empty() => break,
                Poll::Pending => return Poll::Pending,
                Poll::Ready(None) => {
                    let words: Vec<String> = failures.drain(..).map(|failure| failure.to_string()).collect();
                    return Poll::Ready((!words.is_empty()).then(|| failure_frame(&words.join("; "), framing)));
                }
            }
        }
        Poll::Ready(Some(chunk.into()))
    })
}

fn failure_frame(failure: &str, framing: Framing) -> Bytes {
    let text = format!("Error grabbing logs: {failure}\n");
    if framing.raw { Bytes::from(text) } else { framed(SYSTEM_ERROR, text.as_bytes()) }
}

fn put_frame(out: &mut Vec<u8>, record: &LogRecord, framing: Framing) {
    let mut prefix = String::new();
    if framing.timestamps {
        prefix = rfc3339_nano_fixed(record.time_ns) + " ";
    }
    if framing.details {
        prefix += &record.source.map(details).unwrap_or_default();
        prefix.push(' ');
    }
    if !framing.raw {
        // A line has 1 MB at most.
        out.put_slice(&[number(record.stream), 0, 0, 0]);
        out.put_u32(u32::try_from(prefix.len() + record.line.len()).unwrap_or(u32::MAX));
    }
    out.extend_from_slice(prefix.as_bytes());
    out.extend_from_slice(&record.line);
}

/// Sorted by key, as clients expect.
fn details(source: LogSource) -> String {
    let LogSource { node, service, task } = source;
    format!("com.docker.swarm.node.id={node},com.docker.swarm.service.id={service},com.docker.swarm.task.id={task}")
}

/// Nanoseconds always with nine digits, so that columns align.
fn rfc3339_nano_fixed(time_ns: i64) -> String {
    let whole = rfc3339_ns(time_ns - time_ns.rem_euclid(1_000_000_000));
    let seconds = whole.trim_end_matches('Z');
    format!("{seconds}.{:09}Z", time_ns.rem_euclid(1_000_000_000))
}

/// Stream number, three zero bytes, length of the payload in 4 bytes big endian, payload.
pub fn framed(number: u8, payload: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(8 + payload.len());
    out.put_slice(&[number, 0, 0, 0]);
    out.put_u32(u32::try_from(payload.len()).unwrap_or(u32::MAX));
    out.put_slice(&payload[..payload.len().min(u32::MAX as usize)]);
    out.freeze()
}

/// The frame number of a stream of a process.
pub fn number(stream: LogStream) -> u8 {
    match stream {
        LogStream::Stdout => STDOUT,
        LogStream::Stderr => STDERR,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    fn frame(record: &LogRecord, framing: Framing) -> Vec<u8> {
        let mut out = Vec::new();
        put_frame(&mut out, record, framing);
        out
    }

    #[test]
    fn ready_records_share_bounded_chunks_and_wait_for_no_later_one() {
        let record = LogRecord { time_ns: 1, stream: LogStream::Stdout, source: None, line: vec![b'x'; 56].into() };
        let records = stream::repeat(Ok(record)).take(CHUNK_BYTES / 64 + 3).chain(stream::pending());
        let mut chunks = frames(records.boxed(), Framing { raw: false, timestamps: false, details: false });
        let sizes: Vec<usize> = std::iter::from_fn(|| Some(chunks.next().now_or_never()??.len())).collect();
        assert_eq!(sizes, [CHUNK_BYTES, 3 * 64]);
    }

    #[test]
    fn a_frame_has_its_stream_and_length_in_front() {
        let record = LogRecord {
            time_ns: 1_500_000_000,
            stream: LogStream::Stderr,
            source: None,
            line: Bytes::from_static(b"hi\n"),
        };
        let plain = frame(&record, Framing { raw: false, timestamps: false, details: false });
        assert_eq!(&plain[..], b"\x02\0\0\0\0\0\0\x03hi\n");
        let raw = frame(&record, Framing { raw: true, timestamps: true, details: false });
        assert_eq!(&raw[..], b"1970-01-01T00:00:01.500000000Z hi\n");
    }

    #[tokio::test]
    async fn errors_of_nodes_come_as_one_after_the_records_of_the_others() {
        let record = LogRecord { time_ns: 1, stream: LogStream::Stdout, source: None, line: Bytes::from_static(b"x") };
        let away = |node: &str| Err(Failure::Unavailable(format!("node {node} is away")));
        let records = vec![away("b"), Ok(record), away("c")];
        let framing = Framing { raw: true, timestamps: false, details: false };
        let out: Vec<Bytes> = frames(stream::iter(records).boxed(), framing).collect().await;
        assert_eq!(
            out,
            [Bytes::from_static(b"x"), Bytes::from_static(b"Error grabbing logs: node b is away; node c is away\n")]
        );
    }
}
