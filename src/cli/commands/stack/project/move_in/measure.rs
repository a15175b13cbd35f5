//! Measures Docker's data while the project runs, and rejects data that Docker would send only in part.
//!
//! Docker leaves out of an archive each directory that it cannot read, and only logs that. So a size counts only if it
//! comes from a walk that reached every directory. If neither `du` nor Docker's own count does, the archive is read here.

use super::archive::{Entry, Rewriter};
use super::docker::{Container, Docker, Mounted, Source, Survey, failed};
use crate::error::{CliError, Result};
use crate::json::list;
use crate::output::escape;
use futures_util::TryStreamExt as _;
use std::collections::BTreeMap;

/// In a directory with a longer path, a name of 255 bytes may take Docker beyond Linux's limit of 4,096 bytes.
const DIRECTORY_BYTES_MAX: usize = 3800;
/// Characters of a path that an error shows.
const SHOWN_CHARS_MAX: usize = 100;

impl Docker {
    /// The disk space that a source takes.
    pub async fn measure(&self, source: &Source, survey: &Survey) -> Result<u64> {
        for (container, mount) in survey.mounts_of(source) {
            let mut usage = DiskUsage::default();
            let listed = self.exec_with(container, &["du", "-kH", &mount.target], |output| usage.push(output)).await;
            if let Some(bytes) = listed.ok().and(usage.total_bytes) {
                return Ok(bytes);
            }
        }
        if let Some(bytes) = self.volume_size(source).await? {
            return Ok(bytes);
        }
        let unknown = || CliError::usage(format!("Docker cannot read all of {}; its log has the reason", source.name));
        let (container, mount) = survey.mounts_of(source).next().ok_or_else(unknown)?;
        self.read_archive(container, mount).await
    }

    /// The length of a source's files, which is what Docker sends: holes travel as zeros. `None` if no container can tell.
    pub async fn apparent_size(&self, source: &Source, survey: &Survey) -> Option<u64> {
        let (container, mount) = survey.mounts_of(source).find(|(container, _)| container.is_running)?;
        let output = self.exec(container, &["du", "-sbH", &mount.target]).await.ok()?;
        String::from_utf8_lossy(&output).split_whitespace().next()?.parse().ok()
    }

    /// Docker counts all volumes at once, and reports -1 for one that it cannot walk.
    async fn volume_size(&self, source: &Source) -> Result<Option<u64>> {
        if !source.is_volume {
            return Ok(None);
        }
        let client = &self.hosts[source.host];
        let usage = client.get_with("/system/df", &[("type", Some("volume")), ("verbose", Some("1"))]).await;
        let usage = usage.map_err(failed(client, &format!("measure {}", source.name)))?;
        let mut volumes = list(&usage, "/Volumes").iter().chain(list(&usage, "/VolumeUsage/Items"));
        Ok(volumes.find(|volume| volume["Name"] == source.name).and_then(|volume| volume["UsageData"]["Size"].as_u64()))
    }

    async fn read_archive(&self, container: &Container, mount: &Mounted) -> Result<u64> {
        let client = &self.hosts[container.host];
        let failed = failed(client, &format!("measure {}", mount.source.name));
        let route = format!("/containers/{}/archive", container.id);
        let mut body = client.take(&route, &[("path", Some(&mount.target))]).await.map_err(&failed)?.body;
        let mut gaps = Gaps::new(&mount.target);
        let mut rewriter = Rewriter::default();
        let mut bytes = 0;
        let incomplete = |path: &str, why: &str, remedy: &str| {
            let shown: String = path.chars().take(SHOWN_CHARS_MAX).collect();
            CliError::hinted(
                format!("Docker cannot send all of {}: {} {why}", mount.source.name, escape::line(&shown)),
                format!("{remedy}, or leave the mount out with --no-copy {}:{}", container.key, mount.target),
            )
        };
        while let Some(chunk) = body.try_next().await.map_err(&failed)? {
            bytes += chunk.len() as u64;
            rewriter.push(&chunk, |entry| gaps.visit(entry)).map_err(|error| CliError::usage(error.to_string()))?;
            if let Some(path) = &gaps.too_deep {
                let why = format!("begins a path of more than {DIRECTORY_BYTES_MAX} bytes");
                return Err(incomplete(path, &why, "move those files to a shorter path"));
            }
        }
        if !rewriter.is_complete() {
            let remedy = "try again if the file was changing; otherwise let Docker's daemon read it";
            return Err(incomplete(&gaps.last_path(), "cannot be read to its end", remedy));
        }
        for directory in gaps.empty_directories() {
            // The lookup of any name fails in another way if the daemon may not enter the directory.
            match client.head(&route, &[("path", Some(&format!("{directory}swarm-move")))]).await {
                Err(error) if error.is_not_found() => {}
                Err(CliError::Daemon { .. }) => {
                    return Err(incomplete(&directory, "cannot be entered", "let Docker's daemon read it"));
                }
                other => drop(other.map_err(&failed)?),
            }
        }
        Ok(bytes)
    }
}

/// Reads the output of `du -k`: a line for each directory, the last of which has the total.
#[derive(Default)]
struct DiskUsage {
    line: Vec<u8>,
    total_bytes: Option<u64>,
}

impl DiskUsage {
    /// Returns false at a path that `du` can follow and Docker may not.
    fn push(&mut self, output: &[u8]) -> bool {
        for part in output.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(part);
            if self.line.len() > DIRECTORY_BYTES_MAX {
                return false;
            }
            if part.ends_with(b"\n") {
                let line = std::mem::take(&mut self.line);
                let kibibytes = String::from_utf8_lossy(&line).split_whitespace().next().map(str::parse::<u64>);
                self.total_bytes = kibibytes.and_then(|size| size.ok()?.checked_mul(1024));
            }
        }
        true
    }
}

/// The places in an archive where Docker may have left something out. Paths are those of the container.
struct Gaps {
    /// The directory that the archive's names are relative to, with its slash.
    parent: String,
    last: Option<Entry>,
    too_deep: Option<String>,
    /// One for each combination of owners and mode, which decides whether the daemon may enter.
    empty: BTreeMap<(u64, u64, u32), String>,
}

impl Gaps {
    fn new(target: &str) -> Self {
        let parent = target.trim_end_matches(|character| character != '/').to_owned();
        Self { parent, last: None, too_deep: None, empty: BTreeMap::new() }
    }

    fn visit(&mut self, entry: Entry) {
        if self.last.as_ref().is_some_and(|last| !entry.path.starts_with(&last.path)) {
            self.note_childless();
        }
        let is_too_deep = entry.is_directory && self.parent.len() + entry.path.len() > DIRECTORY_BYTES_MAX;
        self.last = Some(entry);
        if is_too_deep {
            self.too_deep = Some(self.last_path());
        }
    }

    fn note_childless(&mut self) {
        if let Some(last) = self.last.as_ref().filter(|last| last.is_directory) {
            self.empty.insert(last.permissions, self.last_path());
        }
    }

    fn last_path(&self) -> String {
        let name = self.last.as_ref().map(|last| String::from_utf8_lossy(&last.path));
        format!("{}{}", self.parent, name.unwrap_or_default())
    }

    fn empty_directories(mut self) -> Vec<String> {
        self.note_childless();
        self.empty.into_values().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::archive::tests::archive_of;
    use super::*;

    fn gaps_of(entries: &[(&str, u64, u32)]) -> Gaps {
        let mut gaps = Gaps::new("/srv/data");
        Rewriter::default().push(&archive_of(entries), |entry| gaps.visit(entry)).unwrap();
        gaps
    }

    #[test]
    fn the_size_from_du_counts_only_if_docker_can_follow_every_path() {
        let mut usage = DiskUsage::default();
        assert!(usage.push(b"4\t/data/a\n1") && usage.push(b"2\t/data\n"));
        assert_eq!(usage.total_bytes, Some(12 << 10));
        assert!(!usage.push(format!("4\t/data{}\n", "/directory".repeat(400)).as_bytes()));
    }

    #[test]
    fn an_archive_shows_where_docker_may_have_left_files_out() {
        let gaps = gaps_of(&[
            ("data/", 0, 0o755),
            ("data/closed/", 999, 0o700),
            ("data/closed-not/", 1000, 0o700),
            ("data/closed-not/file", 1000, 0o600),
            ("data/last/", 0, 0o750),
        ]);
        assert_eq!(gaps.too_deep, None);
        assert_eq!(gaps.empty_directories(), ["/srv/data/last/", "/srv/data/closed/"]);
        let deep = format!("data/{}", "directory/".repeat(400));
        assert_eq!(gaps_of(&[("data/", 0, 0o755), (&deep, 0, 0o755)]).too_deep, Some(format!("/srv/{deep}")));
    }
}
