//! Compares the checkout's files with those of a writable mount under Docker.
//!
//! After a move, a node cannot tell a change by the application from another commit. It keeps Docker's version of a file,
//! and adds the files that are missing. The user must hear of both while the old side still runs.

use super::super::warnings::abridged;
use super::Move;
use super::docker::failed;
use super::matching::{Matched, Wanted, service_of};
use crate::error::{CliError, Result};
use futures_util::TryStreamExt as _;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::io::{self, Read, Seek as _};
use std::path::PathBuf;
use swarm_model::warning::{Warning, WarningCode};
use tokio_util::io::{StreamReader, SyncIoBridge};

/// Of Docker's archive, which also has all that the application has written there.
const COMPARED_BYTES_MAX: u64 = 1 << 30;

#[derive(Debug, Default)]
struct Drift {
    changed: Vec<String>,
    missing: Vec<String>,
}

/// An entry's path below the archive's top directory.
fn relative(entry: &tar::Entry<'_, impl Read>) -> io::Result<PathBuf> {
    Ok(entry.path()?.iter().skip(1).collect())
}

fn hash(mut content: impl Read) -> io::Result<[u8; 32]> {
    let mut hasher = digest_io::IoWrapper(Sha256::new());
    io::copy(&mut content, &mut hasher).map(|_| hasher.0.finalize().into())
}

fn compare(ours: impl Read, theirs: impl Read) -> io::Result<Drift> {
    let (mut wanted, mut changed) = (BTreeMap::new(), Vec::new());
    for entry in tar::Archive::new(ours).entries()? {
        let entry = entry?;
        if entry.header().entry_type().is_file() {
            wanted.insert(relative(&entry)?, hash(entry)?);
        }
    }
    let mut theirs = tar::Archive::new(theirs);
    let mut entries = theirs.entries()?;
    while !wanted.is_empty()
        && let Some(entry) = entries.next().transpose()?
    {
        if entry.raw_file_position().saturating_add(entry.size()) > COMPARED_BYTES_MAX {
            return Err(io::Error::other("it has more than 1 GiB"));
        }
        if let Some((path, expected)) = wanted.remove_entry(&relative(&entry)?)
            && !entry.header().entry_type().is_hard_link()
            && hash(entry)? != expected
        {
            changed.push(path.display().to_string());
        }
    }
    Ok(Drift { changed, missing: wanted.keys().map(|path| path.display().to_string()).collect() })
}

impl Move<'_> {
    pub(super) async fn drift_warnings(&self, matched: &Matched) -> Vec<Warning> {
        let mut warnings = Vec::new();
        for wanted in matched.copies.values().filter(|wanted| wanted.file.is_empty()) {
            let place = &wanted.place;
            let Drift { changed, missing } =
                self.drift(wanted).await.unwrap_or_else(|error| {
                    warnings.push(WarningCode::Incomplete.with(format!(
                        "cannot compare {place} with your checkout, so deleted files may return: {error}"
                    )));
                    Drift::default()
                });
            for (paths, outcome, remedy) in [
                (changed, "keeps Docker's version of", "yours differs, so check out the commit that runs there"),
                (missing, "gains", "Docker's side lacks that, so delete it in your checkout if it must not return"),
            ] {
                warnings.extend(
                    (!paths.is_empty()).then(|| {
                        WarningCode::FileKept.with(format!("{place} {outcome} {}; {remedy}", abridged(&paths)))
                    }),
                );
            }
        }
        warnings
    }

    async fn drift(&self, wanted: &Wanted) -> Result<Drift> {
        let found = self.journal.before.containers.iter().find_map(|container| {
            let mount = container.mounts.iter().find(|mount| mount.source == wanted.source)?;
            let files = service_of(&self.rollout.stack, &container.key)?.spec.task.container.files_at(&mount.target)?;
            Some((container, mount, self.rollout.plan.bundles.iter().find(|it| it.reference() == files.image)?))
        });
        let Some((container, mount, bundle)) = found else { return Ok(Drift::default()) };
        let (client, path) = (&self.docker.hosts[container.host], format!("{}/.", mount.target));
        let archive = client.take(&format!("/containers/{}/archive", container.id), &[("path", Some(&path))]).await;
        let body = archive.map_err(failed(client, "read it"))?.body.map_err(io::Error::other);
        let (ours, theirs) = (bundle.layer.try_clone(), SyncIoBridge::new(StreamReader::new(body)));
        let work = tokio::task::spawn_blocking(move || {
            let mut ours = ours?;
            ours.rewind()?;
            compare(io::BufReader::new(ours), theirs)
        });
        work.await.unwrap_or_else(|error| Err(error.into())).map_err(|error| CliError::usage(error.to_string()))
    }
}
