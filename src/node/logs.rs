//! Logs of tasks from whatever node runs them: every node serves its own, managers ask.

pub mod merge;

use crate::agent::engine::{Engine, EngineError, LogLine, LogLines, LogQuery};
use crate::transport::{Endpoint, Expect, LOGS, Peer, ServeGuard, Stream};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use merge::{Followed, Source};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use swarm_core::logging::Pattern;
use swarm_core::{NodeId, ServiceId, TaskId};
use tokio::sync::mpsc;
use wire::pb::logs::{LogRecord, LogStream, LogsEnd, LogsPresent, LogsReply, LogsRequest, logs_reply::Reply};
use wire::{Message, Wire};

/// Tasks in one request: all of one service on one node.
const TASKS_MAX: usize = 10_000;
/// To reach the node.
const DIAL: Duration = Duration::from_secs(3);
/// How long a line waits for earlier ones of other tasks of this node.
const HOLD_BACK: Duration = Duration::from_millis(20);
/// How often a search without a match tells the manager that it goes on.
const SEARCH_PULSE: Duration = Duration::from_secs(5);
/// Records read ahead of a slow reader.
const AHEAD: usize = 256;
/// A longer line waits until the reader has taken all before it.
const LONG_LINE_BYTES: usize = 32 << 10;

/// A line and whose it is.
pub type TaskLine = (TaskId, LogLine);

/// Lines of several tasks of one node; an error ends it.
pub type TaskLines = Source<Result<TaskLine, String>>;

/// Serves the logs of this node's tasks to managers.
pub fn serve(endpoint: &Endpoint, engine: Arc<dyn Engine>) -> ServeGuard {
    endpoint.serve(&LOGS, move |_peer: Peer, stream: Stream| answer(engine.clone(), stream))
}

async fn answer(engine: Arc<dyn Engine>, stream: Stream) {
    let (mut sender, mut receiver) = stream.split();
    let Ok(Some(frame)) = receiver.receive().await else { return };
    let is_search = LogsRequest::decode(&*frame).is_ok_and(|request| !request.follow && !request.grep.is_empty());
    let mut lines = match gather(&*engine, &frame).await {
        Ok(lines) => lines,
        Err(words) => {
            let _ = sender.send(reply(Reply::Failure(words))).await;
            sender.finish();
            return;
        }
    };
    loop {
        let next = tokio::select! {
            line = lines.next() => line,
            // A search may go on for long without a match. Managers take the end of the past for a sign of life.
            () = tokio::time::sleep(SEARCH_PULSE), if is_search => Some(Followed::Present),
            // The reader went away: a followed log would otherwise be read for ever.
            _ = receiver.receive() => return,
        };
        let message = match next {
            Some(Followed::Item(Ok((task, line)))) => record(task, line),
            Some(Followed::Item(Err(words))) => Reply::Failure(words),
            Some(Followed::Present) => Reply::Present(LogsPresent {}),
            None => break,
        };
        if sender.send(reply(message)).await.is_err() {
            return;
        }
    }
    if sender.send(reply(Reply::End(LogsEnd {}))).await.is_ok() {
        sender.finish();
        sender.delivered().await;
    }
}

async fn gather(engine: &dyn Engine, frame: &[u8]) -> Result<TaskLines, String> {
    let request = LogsRequest::decode(frame).map_err(|error| error.to_string())?;
    if request.tasks.len() > TASKS_MAX {
        return Err(format!(
            "cannot fetch the logs of {} tasks in one request: the limit is {TASKS_MAX}",
            request.tasks.len()
        ));
    }
    let query = LogQuery {
        follow: request.follow,
        stdout: request.stdout,
        stderr: request.stderr,
        tail: request.tail,
        since_ns: request.since,
        until_ns: request.until,
        ..LogQuery::default()
    };
    let mut logs = Vec::new();
    for task in &request.tasks {
        let task = TaskId::from_wire(task.clone()).map_err(|error| error.to_string())?;
        // A task that never had a container has no log: that is an empty one.
        logs.extend(engine.logs(task, query.clone()).await.ok().map(|lines| (task, lines)));
    }
    for service in request.kept_of.iter().take(TASKS_MAX) {
        let service = ServiceId::from_wire(service.clone()).map_err(|error| error.to_string())?;
        let mut kept = engine.kept_logs(service, query.clone()).await;
        kept.retain(|(task, _)| logs.iter().all(|(other, _)| other != task));
        logs.append(&mut kept);
    }
    let pattern = Pattern::parse(&request.grep)?;
    let selected = |(task, lines): (TaskId, LogLines)| {
        let pattern = pattern.clone();
        let is_wanted = move |line: &Followed<Result<LogLine, _>>| {
            std::future::ready(!matches!(line, Followed::Item(Ok(line)) if !pattern.matches(&line.data)))
        };
        let of_task = move |line: Result<LogLine, EngineError>| line.map(|line| (task, line)).map_err(|error| error.0);
        Box::pin(lines.filter(is_wanted).map(move |line| line.map(of_task))) as TaskLines
    };
    let all: Vec<TaskLines> = logs.into_iter().map(selected).collect();
    let time = |line: &Result<TaskLine, String>| line.as_ref().ok().map(|(_, line)| line.time_ns);
    if !query.follow {
        return Ok(merge::by_time(all.into_iter().map(merge::items).collect(), time).map(Followed::Item).boxed());
    }
    let bytes = |line: &Result<TaskLine, String>| line.as_ref().map_or(0, |(_, line)| line.data.len());
    let merged = merge::followed_sized(all, futures_util::stream::empty().boxed(), time, bytes, HOLD_BACK);
    // An older manager would not understand it.
    let told = move |line: &Followed<_>| std::future::ready(request.mark || matches!(line, Followed::Item(_)));
    Ok(merged.filter(told).boxed())
}

fn record(task: TaskId, line: LogLine) -> Reply {
    let stream = if line.stderr { LogStream::Stderr } else { LogStream::Stdout };
    Reply::Record(LogRecord {
        task: task.to_wire(),
        stream: stream as i32,
        timestamp: line.time_ns,
        data: line.data,
        service: line.kept_of.to_wire(),
    })
}

fn reply(reply: Reply) -> Vec<u8> {
    LogsReply { reply: Some(reply) }.encode_to_vec()
}

/// Reads the logs of `tasks` from the node that has them, at whichever of its addresses it answers first.
pub async fn fetch(
    endpoint: &Endpoint,
    node: NodeId,
    addresses: &[SocketAddr],
    tasks: &[TaskId],
    query: &LogQuery,
) -> Result<TaskLines, String> {
    let mut failure = None;
    let attempts = addresses.iter().map(|address| endpoint.open(*address, Expect::Node(node), &LOGS, DIAL));
    let mut attempts: FuturesUnordered<_> = attempts.collect();
    while let Some(attempt) = attempts.next().await {
        match attempt {
            Ok((_, stream)) => return ask(stream, tasks, query).await,
            Err(error) => failure = failure.or_else(|| Some(crate::error::chain(&error))),
        }
    }
    Err(failure.unwrap_or_else(|| "the node's address is unknown".to_owned()))
}

async fn ask(mut stream: Stream, tasks: &[TaskId], query: &LogQuery) -> Result<TaskLines, String> {
    let request = LogsRequest {
        tasks: tasks.iter().map(Wire::to_wire).collect(),
        follow: query.follow,
        stdout: query.stdout,
        stderr: query.stderr,
        tail: query.tail,
        since: query.since_ns,
        until: query.until_ns,
        mark: true,
        kept_of: query.kept_of.iter().map(Wire::to_wire).collect(),
        grep: query.grep.clone(),
    };
    stream.send(request.encode_to_vec()).await.map_err(|error| crate::error::chain(&error))?;
    let (lines, received) = mpsc::channel(AHEAD);
    tokio::spawn(read(stream, lines));
    Ok(Box::pin(futures_util::stream::unfold(received, |mut received| async {
        received.recv().await.map(|line| (line, received))
    })))
}

/// Reads until the end, or until nobody listens any more.
async fn read(stream: Stream, lines: mpsc::Sender<Followed<Result<TaskLine, String>>>) {
    // The sending half stays open while somebody reads: its end tells the node to stop.
    let (_sender, mut receiver) = stream.split();
    loop {
        let frame = tokio::select! {
            frame = receiver.receive() => frame,
            () = lines.closed() => return,
        };
        let line = match frame {
            Ok(Some(frame)) => match LogsReply::decode(frame).ok().and_then(|reply| reply.reply) {
                Some(Reply::Record(record)) => Followed::Item(line(record)),
                Some(Reply::Failure(words)) => Followed::Item(Err(words)),
                Some(Reply::Present(_)) => Followed::Present,
                Some(Reply::End(_)) => return,
                None => Followed::Item(Err(
                    "cannot decode the node's response (it may run a newer version of swarm)".to_owned()
                )),
            },
            Ok(None) => return,
            Err(error) => Followed::Item(Err(crate::error::chain(&error))),
        };
        let over = matches!(line, Followed::Item(Err(_)));
        let is_long = matches!(&line, Followed::Item(Ok((_, line))) if line.data.len() > LONG_LINE_BYTES);
        if is_long && lines.reserve_many(AHEAD).await.is_err() {
            return;
        }
        if lines.send(line).await.is_err() || over {
            return;
        }
    }
}

fn line(record: LogRecord) -> Result<TaskLine, String> {
    let stderr = record.stream() == LogStream::Stderr;
    let task = TaskId::from_wire(record.task).map_err(|error| error.to_string())?;
    let kept_of = Wire::from_wire(record.service).map_err(|error| error.to_string())?;
    Ok((task, LogLine { stderr, time_ns: record.timestamp, data: record.data, kept_of }))
}
