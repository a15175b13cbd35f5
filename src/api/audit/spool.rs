//! A node's undelivered records, in memory and in a file, so that they outlive the daemon.
//!
//! The file has one JSON line for each record, is only appended to, and is emptied when all are delivered. It may repeat
//! delivered records, which the log ignores. An append is not synced: it reaches the page cache before the client gets
//! its response, unless the disk stalls, and the disk if the delivery fails.

use super::spool_writer::Writer;
use futures_util::FutureExt as _;
use futures_util::future::OptionFuture;
use std::path::PathBuf;
use swarm_core::ClusterId;
use swarm_core::audit_log::{Backlog, Record};

/// A file of this size is rewritten from the backlog, whose JSON is at most about 3 MiB.
const FILE_BYTES_MAX: usize = 8 * Backlog::BYTES_MAX;

#[derive(Default)]
pub(super) struct Spool {
    pub backlog: Backlog,
    /// The cluster that the records belong to.
    cluster: Option<ClusterId>,
    /// `None`: they are kept in memory only.
    writer: Option<Writer>,
    file_bytes: usize,
}

fn line(cluster: Option<ClusterId>, record: &Record) -> String {
    // The line break comes first, so that a torn line does not damage the next one.
    format!("\n{}", serde_json::json!([cluster, record]))
}

impl Spool {
    /// Reads what the previous daemon left, and skips damaged lines.
    pub fn open(path: Option<PathBuf>) -> Self {
        let Some(path) = path else { return Self::default() };
        let opened =
            fsutil::if_present(std::fs::read(&path)).and_then(|bytes| Ok((bytes, Writer::start(path.clone())?)));
        let (bytes, writer) = match opened {
            Ok((bytes, writer)) => (bytes.unwrap_or_default(), writer),
            Err(error) => {
                tracing::error!(%error, ?path, "cannot read undelivered audit records; new ones are kept in memory");
                // Without a writer, the file is left for the next daemon.
                return Self::default();
            }
        };
        let mut spool = Self { writer: Some(writer), file_bytes: bytes.len(), ..Self::default() };
        let lines = bytes.split(|byte| *byte == b'\n');
        for (cluster, record) in lines.filter_map(|line| serde_json::from_slice::<(ClusterId, Record)>(line).ok()) {
            if spool.cluster.replace(cluster) != Some(cluster) {
                spool.backlog = Backlog::default();
            }
            spool.backlog.push(record);
        }
        spool
    }

    /// Discards the records of any other cluster.
    pub fn enter(&mut self, cluster: ClusterId) {
        if self.cluster.replace(cluster) != Some(cluster) {
            self.backlog = Backlog::default();
            self.rewrite();
        }
    }

    pub fn push(&mut self, record: Record) {
        let line = line(self.cluster, &record);
        self.backlog.push(record);
        self.file_bytes += line.len();
        if self.file_bytes > FILE_BYTES_MAX {
            self.rewrite();
        } else if let Some(writer) = &mut self.writer {
            writer.append(&line);
        }
    }

    pub fn delivered(&mut self, batch: &[Record]) {
        self.backlog.delivered(batch);
        if self.backlog.records().len() == 0 {
            self.rewrite();
        }
    }

    /// Has the file synced in the background.
    pub fn sync(&mut self) {
        self.writer.iter_mut().for_each(Writer::sync);
    }

    /// Resolves when the records so far are in the file, or could not be saved.
    pub fn written(&self) -> impl Future<Output = ()> + use<> {
        OptionFuture::from(self.writer.as_ref().map(Writer::written)).map(drop)
    }

    /// Makes the file hold the backlog alone.
    fn rewrite(&mut self) {
        let lines: String = self.backlog.records().map(|record| line(self.cluster, record)).collect();
        let was_empty = std::mem::replace(&mut self.file_bytes, lines.len()) == 0;
        if let Some(writer) = self.writer.as_mut().filter(|_| !was_empty) {
            writer.replace(lines);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn records_outlive_the_daemon_and_a_torn_line_but_not_their_cluster() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("spool");
        let open = |cluster| {
            let mut spool = Spool::open(Some(path.clone()));
            spool.enter(ClusterId(cluster));
            spool
        };
        let push = async |spool: &mut Spool, key| {
            spool.push(Record { key, ..Record::default() });
            spool.written().await;
        };
        let keys = |spool: &Spool| spool.backlog.records().map(|record| record.key).collect::<Vec<_>>();
        let mut spool = open(1);
        spool.push(Record { key: 1, ..Record::default() });
        spool.writer.as_mut().unwrap().append("\n[\"torn");
        spool.written().await;
        push(&mut open(1), u64::MAX).await;
        let mut spool = open(1);
        assert_eq!(keys(&spool), [1, u64::MAX]);

        spool.file_bytes = FILE_BYTES_MAX;
        spool.delivered(&[Record { key: 1, ..Record::default() }]);
        push(&mut spool, 3).await;
        assert_eq!(keys(&open(1)), [u64::MAX, 3], "the file was rewritten");
        let other = open(2);
        assert!(keys(&other).is_empty());
        other.written().await;
        assert_eq!(std::fs::read(&path).unwrap(), b"");
    }
}
