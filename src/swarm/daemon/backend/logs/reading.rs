//! The log of one node's tasks, which tells in words of ours when that node does not.
//!
//! What is followed survives the node: it is asked again for what was written meanwhile, for as long as the cluster
//! knows one of the tasks. Others wait for the past of this log, so what takes long is told and counts as present.

use api::backend::{Failure, LogRecord, LogSource, LogStream};
use engine::tasks::now_ns;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::unfold;
use node::agent::engine::LogQuery;
use node::logs::merge::{Followed, Source};
use node::logs::{TaskLine, TaskLines};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use swarm_core::{NodeId, ServiceId, TaskId};
use tokio::time::{sleep, timeout};

/// How long things may take.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    /// For a node to take the question: somewhat more than it may take to reach it, which says why it failed.
    asked: Duration,
    /// Without a word while the past is read: the others are kept waiting for so long.
    slow: Duration,
    /// The same, where the log has an end: what is missing then is missing for good.
    stalled: Duration,
    /// Between attempts at a node that went away.
    retry: Duration,
}

pub const PATIENCE: Patience = Patience {
    asked: Duration::from_secs(4),
    slow: Duration::from_secs(3),
    stalled: Duration::from_secs(15),
    retry: Duration::from_secs(3),
};

/// Where the tasks run.
pub trait Place: Send + Sync {
    fn read(&self, query: LogQuery) -> BoxFuture<'static, Result<TaskLines, String>>;

    /// Whether the cluster still has any of the tasks.
    fn is_known(&self) -> bool;
}

/// What one node is asked for.
pub struct NodeLog {
    pub node: NodeId,
    /// As people know it.
    pub name: String,
    pub place: Box<dyn Place>,
    pub services: BTreeMap<TaskId, ServiceId>,
    pub query: LogQuery,
    pub patience: Patience,
}

type Told = Followed<Result<LogRecord, Failure>>;

impl NodeLog {
    /// Its records. Where the log has an end, what is missing is an error; else it is told as a line.
    pub fn records(self) -> Source<Result<LogRecord, Failure>> {
        let reading = Reading { log: self, lines: Lines::Unasked, present: false, told: false, ready: VecDeque::new() };
        unfold(reading, Reading::next).boxed()
    }
}

enum Lines {
    Unasked,
    Open(TaskLines),
    /// Ask again, after a while.
    Lost,
    Over,
}

struct Reading {
    log: NodeLog,
    lines: Lines,
    /// The past is over.
    present: bool,
    /// That something is missing was told, and nothing has come since.
    told: bool,
    ready: VecDeque<Told>,
}

impl Reading {
    async fn next(mut self) -> Option<(Told, Self)> {
        loop {
            if let Some(ready) = self.ready.pop_front() {
                return Some((ready, self));
            }
            self.lines = match std::mem::replace(&mut self.lines, Lines::Over) {
                Lines::Over => return None,
                Lines::Unasked => self.ask().await,
                Lines::Open(lines) => self.read(lines).await,
                Lines::Lost => {
                    sleep(self.log.patience.retry).await;
                    if self.log.place.is_known() { self.ask().await } else { Lines::Over }
                }
            };
        }
    }

    async fn ask(&mut self) -> Lines {
        match timeout(self.log.patience.asked, self.log.place.read(self.log.query.clone())).await {
            Ok(Ok(lines)) => Lines::Open(lines),
            Ok(Err(words)) => self.lose(&words),
            Err(_) => self.lose("the node is not responding"),
        }
    }

    async fn read(&mut self, mut lines: TaskLines) -> Lines {
        let follow = self.log.query.follow;
        let next = match (follow, self.present) {
            (true, true) => Ok(lines.next().await),
            (true, false) => timeout(self.log.patience.slow, lines.next()).await,
            (false, _) => timeout(self.log.patience.stalled, lines.next()).await,
        };
        match next {
            Ok(None) => return Lines::Over,
            Ok(Some(Followed::Present)) => self.be_present(),
            Ok(Some(Followed::Item(Ok(line)))) => {
                self.told = false;
                if follow {
                    // From here on, should the node go away.
                    let newest = self.log.query.since_ns.max(Some(line.1.time_ns.saturating_add(1)));
                    (self.log.query.since_ns, self.log.query.tail) = (newest, None);
                }
                let record = self.record(line);
                self.ready.push_back(Followed::Item(record));
            }
            Ok(Some(Followed::Item(Err(words)))) => return self.lose(&words),
            Err(_) if follow => {
                self.tell("reading them is slow, so lines may arrive late");
                self.be_present();
            }
            Err(_) => return self.lose("the node stopped sending them"),
        }
        Lines::Open(lines)
    }

    fn be_present(&mut self) {
        if !self.present {
            self.present = true;
            self.ready.push_back(Followed::Present);
        }
    }

    fn lose(&mut self, words: &str) -> Lines {
        self.tell(words);
        if !self.log.query.follow {
            return Lines::Over;
        }
        self.be_present();
        Lines::Lost
    }

    /// Tells once what is missing, and why.
    fn tell(&mut self, why: &str) {
        if std::mem::replace(&mut self.told, true) {
            return;
        }
        let words = format!("logs of node {} are not available: {why}", self.log.name);
        let task = self.log.services.first_key_value();
        // The node was asked only in case it has kept logs.
        if task.is_none() {
            return;
        }
        let told = match task.filter(|_| self.log.query.follow) {
            // To clients an error is the end: where there is none, it is a line beside those of a task over there.
            Some((task, service)) => Ok(LogRecord {
                time_ns: now_ns(),
                stream: LogStream::Stderr,
                source: Some(LogSource { node: self.log.node, service: *service, task: *task }),
                line: format!("{words}\n").into(),
            }),
            None => Err(Failure::Unavailable(words)),
        };
        self.ready.push_back(Followed::Item(told));
    }

    fn record(&self, (task, line): TaskLine) -> Result<LogRecord, Failure> {
        let (node, service) = (self.log.node, self.log.services.get(&task).copied());
        let service = service.or(line.kept_of.filter(|service| self.log.query.kept_of.contains(service)));
        let service = service
            .ok_or_else(|| Failure::Internal(format!("node {node} sent logs of a task that was not requested")))?;
        Ok(LogRecord {
            time_ns: line.time_ns,
            stream: if line.stderr { LogStream::Stderr } else { LogStream::Stdout },
            source: Some(LogSource { node, service, task }),
            line: line.data,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::stream::{iter, pending};
    use node::agent::engine::LogLine;
    use std::sync::{Arc, Mutex};

    const IMPATIENCE: Patience = Patience {
        asked: Duration::from_secs(20),
        slow: Duration::from_millis(100),
        stalled: Duration::from_millis(100),
        retry: Duration::from_millis(1),
    };

    /// The time and number of lines that were asked for.
    type Asked = (Option<i64>, Option<u64>);

    /// What a node does each time it is asked, and what for.
    #[derive(Clone, Default)]
    struct Fake {
        answers: Arc<Mutex<VecDeque<Result<TaskLines, String>>>>,
        asked: Arc<Mutex<Vec<Asked>>>,
    }

    impl Place for Fake {
        fn read(&self, query: LogQuery) -> BoxFuture<'static, Result<TaskLines, String>> {
            self.asked.lock().unwrap().push((query.since_ns, query.tail));
            let answer = self.answers.lock().unwrap().pop_front();
            Box::pin(async { answer.unwrap_or_else(|| Err("gone".to_owned())) })
        }

        fn is_known(&self) -> bool {
            !self.answers.lock().unwrap().is_empty()
        }
    }

    fn line(time_ns: i64, text: &'static str) -> Followed<Result<TaskLine, String>> {
        Followed::Item(Ok((TaskId(1), LogLine { stderr: false, time_ns, data: text.into(), kept_of: None })))
    }

    async fn told(answers: Vec<Result<TaskLines, String>>, follow: bool) -> (Vec<String>, Fake) {
        let place = Fake { answers: Arc::new(Mutex::new(answers.into())), ..Fake::default() };
        let log = NodeLog {
            node: NodeId(3),
            name: "host3".to_owned(),
            place: Box::new(place.clone()),
            services: [(TaskId(1), ServiceId(2))].into(),
            query: LogQuery { follow, stdout: true, stderr: true, tail: Some(5), ..LogQuery::default() },
            patience: IMPATIENCE,
        };
        let words = |told: Told| match told {
            Followed::Present => "present".to_owned(),
            Followed::Item(Ok(record)) => String::from_utf8_lossy(&record.line).trim_end().to_owned(),
            Followed::Item(Err(failure)) => format!("error: {failure}"),
        };
        (log.records().map(words).collect().await, place)
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_goes_away_is_named_once_and_asked_again_for_the_rest() {
        let first = iter([line(7, "a"), Followed::Present, line(9, "b"), Followed::Item(Err("reset".to_owned()))]);
        let again = iter([line(12, "c"), Followed::Present, line(13, "d")]);
        let (told, place) = told(vec![Ok(first.boxed()), Err("no route".to_owned()), Ok(again.boxed())], true).await;
        let away = "logs of node host3 are not available: reset";
        assert_eq!(told, ["a", "present", "b", away, "c", "d"]);
        assert_eq!(*place.asked.lock().unwrap(), [(None, Some(5)), (Some(10), None), (Some(10), None)]);
    }

    #[tokio::test(start_paused = true)]
    async fn nobody_waits_long_for_a_node_that_is_slow_or_away() {
        let slow = futures_util::stream::once(async {
            sleep(10 * IMPATIENCE.slow).await;
            line(1, "late")
        });
        let (words, _) = told(vec![Ok(slow.boxed())], true).await;
        let late = "logs of node host3 are not available: reading them is slow, so lines may arrive late";
        assert_eq!(words, [late, "present", "late"]);
        let (words, _) = told(vec![Err("no route".to_owned())], true).await;
        assert_eq!(words, ["logs of node host3 are not available: no route", "present"]);
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_missing_of_a_log_with_an_end_is_an_error() {
        let stalls = iter([line(7, "a")]).chain(pending());
        let (words, _) = told(vec![Ok(stalls.boxed())], false).await;
        assert_eq!(words, ["a", "error: logs of node host3 are not available: the node stopped sending them"]);
    }
}
