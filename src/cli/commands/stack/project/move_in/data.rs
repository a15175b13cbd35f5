//! Streams Docker's data into the cluster's volumes.
//!
//! It is read through a container of our own, which mounts it read-only and is never started. The project's containers
//! would not do: Docker Swarm removes them, and their archives include the mounts below a path.

use super::archive::Rewriter;
use super::docker::{Docker, Survey, containers, failed};
use super::journal::{Journal, Transfer};
use super::owners::Owners;
use crate::client::{Client, segment};
use crate::error::{CliError, Result};
use crate::json::{object, text};
use crate::output::progress::Board;
use crate::output::warnings::warn;
use futures_util::{StreamExt as _, TryStreamExt as _};
use serde_json::json;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use swarm_model::warning::WarningCode;

const LABEL_READER: &str = "swarm.move-reader";
const ROOT: &str = "/swarm-move";
/// Without a byte. The node may be syncing a large volume.
const STALL_TIME: Duration = Duration::from_secs(600);

pub fn size(bytes: u64) -> String {
    crate::units::human_size(bytes.cast_signed(), 3)
}

impl Docker {
    /// Returns its ID. While it exists, Docker deletes no anonymous volume that it mounts.
    pub async fn create_reader(&self, transfer: &Transfer, survey: &Survey) -> Result<String> {
        let (source, client) = (&transfer.source, &self.hosts[transfer.source.host]);
        let create = async {
            let any_image = async || {
                client.list("/images/json", &[]).await.map(|all| all.first().map(|it| text(it, "/Id").to_owned()))
            };
            let image = match survey.containers.iter().find(|it| it.host == source.host) {
                Some(container) => container.image_id.clone(),
                None => any_image().await?.unwrap_or_default(),
            };
            let mut mount = json!({ "Type": "bind", "Source": source.name, "Target": format!("{ROOT}/{}", transfer.file), "ReadOnly": true });
            if source.is_volume {
                // Docker would create a missing one, and its copy would be empty.
                client.get(&format!("/volumes/{}", segment(&source.name))).await?;
                (mount["Type"], mount["VolumeOptions"]) = ("volume".into(), json!({ "NoCopy": true }));
            }
            // Otherwise each of the image's volumes would be created and left behind.
            let config = client.get(&format!("/images/{image}/json")).await?;
            let covers = object(&config, "/Config/Volumes")
                .into_iter()
                .flatten()
                .map(|(path, _)| json!({ "Type": "tmpfs", "Target": swarm_model::model::clean_path(path) }));
            let host_config = json!({ "NetworkMode": "none", "Mounts": Vec::from_iter(covers.chain([mount])) });
            let request = json!({ "Image": image, "Entrypoint": [ROOT], "Labels": { LABEL_READER: self.project }, "HostConfig": host_config });
            let id = text(&client.post("/containers/create", &[], Some(&request)).await?, "/Id").to_owned();
            client.head(&format!("/containers/{id}/archive"), &[("path", Some(ROOT))]).await.map(|_| id)
        };
        create.await.map_err(failed(client, &format!("open {}", source.name)))
    }

    /// Also those of earlier attempts. A failure costs only an unused container.
    pub async fn remove_readers(&self) {
        for client in &self.hosts {
            let remove = async {
                for reader in containers(client, &format!("{LABEL_READER}={}", self.project)).await? {
                    client.delete(&format!("/containers/{}", text(&reader, "/Id")), &[]).await?;
                }
                Ok(())
            };
            if let Err(error) =
                remove.await.map_err(failed(client, &format!("remove the containers with the label {LABEL_READER}")))
            {
                warn(WarningCode::Incomplete, error.to_string());
            }
        }
    }

    /// The import is all or nothing, and rejects an archive that was cut short.
    pub async fn copy(
        &self,
        reader: &str,
        journal: &Journal,
        cluster: &Client,
        volume: &str,
        quiet: bool,
    ) -> Result<()> {
        let transfer = &journal.transfers[volume];
        let client = &self.hosts[transfer.source.host];
        let path = format!("{ROOT}/{}", if transfer.file.is_empty() { "." } else { &transfer.file });
        let archive = client.take(&format!("/containers/{reader}/archive"), &[("path", Some(&path))]).await;
        let archive = archive.map_err(failed(client, &format!("read {}", transfer.source.name)))?.body;
        let (sent, began) = (Arc::new(AtomicU64::new(0)), Instant::now());
        let counter = Arc::clone(&sent);
        let body = archive.inspect_ok(move |chunk| _ = counter.fetch_add(chunk.len() as u64, Ordering::Relaxed));
        let mut rewriter = transfer.owners.clone().filter(|owners| *owners != Owners::default()).map(Rewriter::new);
        let body = body.map_err(std::io::Error::other).map(move |chunk| match &mut rewriter {
            Some(rewriter) => rewriter.push(&chunk?, drop).map(Into::into),
            None => chunk,
        });
        let route = format!("/volumes/{}/archive", segment(volume));
        let query = [("node", Some(transfer.node.as_str())), ("import", Some(journal.id.as_str()))];
        let mut board = Board::new();
        let watch = async {
            let (period, mut last) = (Duration::from_millis(if board.is_live() { 200 } else { 5000 }), (0, began));
            while last.1.elapsed() < STALL_TIME {
                let bytes = sent.load(Ordering::Relaxed);
                if bytes > last.0 {
                    last = (bytes, Instant::now());
                }
                if !quiet {
                    board.set(
                        volume,
                        &format!("Copying {volume}: {} of about {}", size(bytes), size(transfer.sent_bytes())),
                    );
                }
                tokio::time::sleep(period).await;
            }
        };
        let result = tokio::select! {
            result = cluster.put(&route, &query, body.boxed()) => result,
            () = watch => Err(CliError::usage("no data has arrived for ten minutes")),
        };
        if result.is_ok() && !quiet {
            board.set(
                volume,
                &format!(
                    "Copied {volume}: {} in {:.2} s",
                    size(sent.load(Ordering::Relaxed)),
                    began.elapsed().as_secs_f64()
                ),
            );
        }
        board.finish();
        result.map_err(|error| {
            CliError::usage(format!("cannot copy {} to volume {volume}: {error}", transfer.source.name))
        })
    }
}
