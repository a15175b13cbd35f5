//! Connections to backends, and each worker's pool of them.

pub(crate) mod http1;
pub(crate) mod http2;
mod socket;
mod stream;

use std::cell::{RefCell, RefMut};
use std::collections::{BTreeMap, VecDeque};
use std::io::ErrorKind;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::rejection::Rejection;
use crate::state::Task;
pub(crate) use stream::Stream;

/// How long an unused connection is kept.
const IDLE: Duration = Duration::from_secs(30);
/// The same for a request that cannot be repeated. Common servers close idle connections after 2 or 5 s, and a
/// request that is sent at that moment fails.
const IDLE_WITHOUT_RETRY: Duration = Duration::from_secs(1);
/// Unused HTTP/1 connections from one worker to one task.
const IDLE_CONNECTIONS: usize = 1024;

/// Why a request got no response.
pub(crate) enum Failure {
    /// The backend cannot have seen the request.
    NotSent,
    /// A connection that had been used before failed before the first byte of the response.
    Stale,
    Final(Rejection),
}

/// Which connections a request may use.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Reuse {
    Any,
    Recent,
    None,
}

pub(crate) enum Connection {
    Http1 { connection: http1::Connection, reused: bool },
    Http2 { connection: Rc<http2::Connection>, reused: bool },
}

/// By [`Task::serial`].
#[derive(Default)]
pub(crate) struct Pool(RefCell<BTreeMap<u64, Connections>>);

struct Connections {
    task: Arc<Task>,
    /// The most recently used is last.
    http1: VecDeque<(http1::Connection, Instant)>,
    http2: Vec<Rc<http2::Connection>>,
}

impl Pool {
    fn of(&self, task: &Arc<Task>) -> RefMut<'_, Connections> {
        RefMut::map(self.0.borrow_mut(), |tasks| {
            let new = || Connections { task: task.clone(), http1: VecDeque::new(), http2: Vec::new() };
            tasks.entry(task.serial).or_insert_with(new)
        })
    }

    pub async fn get(
        &self,
        task: &Arc<Task>,
        h2c: bool,
        reuse: Reuse,
        limit: Duration,
    ) -> Result<Connection, ErrorKind> {
        if h2c {
            loop {
                let (connection, reused) = self.share(task, reuse);
                Box::pin(connection.open(task, limit)).await?;
                // More requests may have waited for it to open than the backend allows. One reference is the pool's.
                if Rc::strong_count(&connection) <= connection.streams() + 1 {
                    return Ok(Connection::Http2 { connection, reused });
                }
            }
        } else if let Some(connection) = self.take(task, reuse) {
            Ok(Connection::Http1 { connection, reused: true })
        } else {
            let connection = Box::pin(async { http1::Connection::open(connect(task, limit).await?).await }).await?;
            Ok(Connection::Http1 { connection, reused: false })
        }
    }

    fn take(&self, task: &Arc<Task>, reuse: Reuse) -> Option<http1::Connection> {
        if reuse == Reuse::None {
            return None;
        }
        let mut connections = self.of(task);
        std::iter::from_fn(|| connections.http1.pop_back())
            .take_while(|(_, since)| reuse == Reuse::Any || since.elapsed() < IDLE_WITHOUT_RETRY)
            .find_map(|(connection, _)| connection.is_reusable().then_some(connection))
    }

    fn put(&self, task: &Arc<Task>, connection: http1::Connection) {
        if !task.is_removed() {
            let mut connections = self.of(task);
            if connections.http1.len() == IDLE_CONNECTIONS {
                connections.http1.pop_front();
            }
            connections.http1.push_back((connection, Instant::now()));
        }
    }

    /// An HTTP/2 connection with a free stream, which may have yet to be opened, and whether it was open.
    fn share(&self, task: &Arc<Task>, reuse: Reuse) -> (Rc<http2::Connection>, bool) {
        let connections = &mut self.of(task).http2;
        // A new connection replaces the unused ones, or each stream that the backend resets would leave one behind.
        connections.retain(|it| !it.has_failed() && (reuse != Reuse::None || Rc::strong_count(it) > 1));
        let free = connections.iter().find(|connection| Rc::strong_count(connection) <= connection.streams());
        let connection = free.filter(|_| reuse != Reuse::None).cloned().unwrap_or_else(|| {
            let new = Rc::new(http2::Connection::new());
            connections.push(new.clone());
            new
        });
        connection.used.set(Instant::now());
        let reused = connection.is_open();
        (connection, reused)
    }

    /// Closes the unused connections that have expired, were closed by the backend or lead to a removed task.
    pub fn sweep(&self) {
        self.0.borrow_mut().retain(|_, Connections { task, http1, http2 }| {
            http1.retain(|(connection, since)| since.elapsed() < IDLE && connection.is_reusable());
            http2.retain(|connection| Rc::strong_count(connection) > 1 || connection.used.get().elapsed() < IDLE);
            !task.is_removed()
        });
    }
}

async fn connect(task: &Arc<Task>, limit: Duration) -> Result<Stream, ErrorKind> {
    let result = tokio::time::timeout(limit, Stream::connect(task)).await.unwrap_or_else(|e| Err(e.into()));
    task.set_reachable(result.is_ok());
    result.map_err(|error| error.kind())
}
