//! A node's undelivered records, in memory and in a file, so that they outlive the daemon.
//!
//! The file has one JSON line for each record, is only appended to, and is emptied when all are delivered. It may repeat
//! delivered records, which the log ignores. An append is not synced: it reaches the page cache before the client gets
//! its response, and the disk if the delivery fails.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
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
    path: Option<PathBuf>,
    file: Option<File>,
    file_bytes: usize,
    is_failing: bool,
}

fn line(cluster: Option<ClusterId>, record: &Record) -> String {
    // The line break comes first, so that a torn line does not damage the next one.
    format!("\n{}", serde_json::json!([cluster, record]))
}

impl Spool {
    /// Reads what the previous daemon left, and skips damaged lines.
    pub fn open(path: Option<PathBuf>) -> Self {
        let bytes = match path.as_ref().map_or(Ok(None), |path| fsutil::if_present(std::fs::read(path))) {
            Ok(bytes) => bytes.unwrap_or_default(),
            Err(error) => {
                tracing::error!(%error, ?path, "cannot read undelivered audit records; new ones are kept in memory");
                // Without a path, the file is left for the next daemon.
                return Self::default();
            }
        };
        let mut spool = Self { path, file_bytes: bytes.len(), ..Self::default() };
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
            self.empty_file();
        }
    }

    pub fn push(&mut self, record: Record) {
        let line = line(self.cluster, &record);
        self.backlog.push(record);
        self.file_bytes += line.len();
        let written = match self.file_bytes > FILE_BYTES_MAX {
            true => self.rewrite(),
            false => self.with_file(|mut file| file.write_all(line.as_bytes())),
        };
        self.report(written);
    }

    pub fn delivered(&mut self, batch: &[Record]) {
        self.backlog.delivered(batch);
        if self.backlog.records().len() == 0 {
            self.empty_file();
        }
    }

    /// The file, to be synced outside the lock.
    pub fn file(&self) -> Option<File> {
        self.file.as_ref()?.try_clone().ok()
    }

    fn empty_file(&mut self) {
        if std::mem::take(&mut self.file_bytes) > 0 {
            let emptied = self.with_file(|file| file.set_len(0));
            self.report(emptied);
        }
    }

    fn rewrite(&mut self) -> io::Result<()> {
        let lines: String = self.backlog.records().map(|record| line(self.cluster, record)).collect();
        (self.file, self.file_bytes) = (None, lines.len());
        let Some(path) = &self.path else { return Ok(()) };
        fsutil::replace(
            path,
            &fsutil::temporary_for(path),
            lines.as_bytes(),
            fsutil::PRIVATE,
            fsutil::Fsync::FileAndDirectory,
        )
    }

    fn with_file(&mut self, act: impl FnOnce(&File) -> io::Result<()>) -> io::Result<()> {
        if let (Some(path), None) = (&self.path, &self.file) {
            self.file = Some(OpenOptions::new().append(true).create(true).mode(fsutil::PRIVATE).open(path)?);
        }
        self.file.as_ref().map_or(Ok(()), act)
    }

    fn report(&mut self, result: io::Result<()>) {
        if let (Err(error), false) = (&result, self.is_failing) {
            tracing::warn!(%error, path = ?self.path, "cannot save undelivered audit records; keeping them in memory");
        }
        self.is_failing = result.is_err();
        let fault = result.err().map(|error| format!("cannot save undelivered audit records: {error}"));
        crate::faults::set("audit-log", fault, "check the disk of its data directory");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_outlive_the_daemon_and_a_torn_line_but_not_their_cluster() {
        let path = std::env::temp_dir().join(format!("swarm-audit-spool-{}", std::process::id()));
        let open = |cluster| {
            let mut spool = Spool::open(Some(path.clone()));
            spool.enter(ClusterId(cluster));
            spool
        };
        let keys = |spool: &Spool| spool.backlog.records().map(|record| record.key).collect::<Vec<_>>();
        let mut spool = open(1);
        spool.push(Record { key: 1, ..Record::default() });
        spool.file().unwrap().write_all(b"\n[\"torn").unwrap();
        open(1).push(Record { key: u64::MAX, ..Record::default() });
        let mut spool = open(1);
        assert_eq!(keys(&spool), [1, u64::MAX]);

        spool.file_bytes = FILE_BYTES_MAX;
        spool.delivered(&[Record { key: 1, ..Record::default() }]);
        spool.push(Record { key: 3, ..Record::default() });
        assert_eq!(keys(&open(1)), [u64::MAX, 3], "the file was rewritten");
        assert!(keys(&open(2)).is_empty());
        assert_eq!(std::fs::read(&path).unwrap(), b"");
        std::fs::remove_file(&path).unwrap();
    }
}
