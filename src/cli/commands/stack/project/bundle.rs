//! The image of one mounted path.
//!
//! It has one layer with all files, so equal content gives an equal image. A small change to a large directory is instead a
//! second layer on top of the deployed one, which nodes have unpacked already. That image depends on what was deployed before.
//! Its configuration names the digest of the whole content, by which any client recognises it as unchanged.

mod changes;

use super::checkout::Contents;
use super::memory;
use crate::client::Client;
use crate::commands::image::cluster;
use crate::error::{CliError, Result};
use changes::Index;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use std::fs::File;
use std::io::{self, Seek as _};
use std::path::PathBuf;
use swarm_model::model::LABEL_FILES_IMAGE;

/// On an image of two layers: the diff ID that its files would have as one.
const LABEL_CONTENT: &str = "swarm.files.content";
/// A shorter tar, of about 100 small files, is always sent whole.
const BASE_BYTES_MIN: u64 = 100 << 10;

#[derive(Debug)]
pub struct Bundle {
    name: String,
    /// Of [`Self::layer`].
    diff_id: String,
    form: Form,
    /// A tar archive of all files.
    pub layer: File,
    /// See [`swarm_model::model::FilesMount::file`].
    pub file: String,
    pub contents: Contents,
}

#[derive(Debug)]
enum Form {
    Whole,
    /// The second layer is `tar`.
    Changes {
        layers: [String; 2],
        tar: File,
    },
    /// The cluster has it with these layers, perhaps under a name that is another stack's by now. It is not uploaded.
    Deployed {
        layers: Vec<String>,
    },
}

fn diff_id_of(mut tar: &File) -> io::Result<String> {
    let mut hasher = digest_io::IoWrapper(Sha256::new());
    tar.rewind().and_then(|()| io::copy(&mut tar, &mut hasher))?;
    Ok(format!("sha256:{}", hex::encode(hasher.0.finalize())))
}

impl Bundle {
    pub fn new(name: String, layer: File, file: String, contents: Contents) -> io::Result<Self> {
        Ok(Self { name, diff_id: diff_id_of(&layer)?, form: Form::Whole, layer, file, contents })
    }

    fn layers(&self) -> &[String] {
        match &self.form {
            Form::Whole => std::slice::from_ref(&self.diff_id),
            Form::Changes { layers, .. } => layers,
            Form::Deployed { layers } => layers,
        }
    }

    /// Without an architecture, the image is for every node. With its name, it is never another stack's image.
    fn config(&self, name: &str, layers: &[String]) -> Vec<u8> {
        let mut config = json!({
            "architecture": "",
            "os": "linux",
            "config": { "Labels": { LABEL_FILES_IMAGE: name } },
            "rootfs": { "type": "layers", "diff_ids": layers },
        });
        if layers.len() > 1 {
            config["config"]["Labels"][LABEL_CONTENT] = self.diff_id.as_str().into();
        }
        config.to_string().into_bytes()
    }

    fn reference_as(&self, name: &str, layers: &[String]) -> String {
        format!("{name}@sha256:{}", hex::encode(Sha256::digest(self.config(name, layers))))
    }

    pub fn reference(&self) -> String {
        self.reference_as(&self.name, self.layers())
    }

    /// Becomes the image `deployed` if that has the same content, whatever its name. The stack may have been renamed since.
    /// `layers` are that image's, if they are known.
    pub fn or_deployed(mut self, deployed: &str, layers: &[String]) -> Self {
        let Some((name, _)) = deployed.split_once('@').filter(|_| deployed != self.reference()) else { return self };
        let layers = if layers.len() > 1 { layers } else { self.layers() }.to_vec();
        if self.reference_as(name, &layers) == deployed {
            self.name = name.to_owned();
            self.form = Form::Deployed { layers };
        }
        self
    }

    /// Becomes a layer on top of the layer `base`, if this client knows that one and little has changed since.
    pub fn or_changes_to(mut self, base: &str, stack: &str) -> Result<Self> {
        let file = self.index_file(stack, base).filter(|_| base != self.diff_id);
        // It is only a cache.
        let Some(index) = file.and_then(|file| memory::read::<Index>(&file).ok().flatten()) else { return Ok(self) };
        let failed = |error: io::Error| CliError::usage(format!("cannot write a temporary file: {error}"));
        if let Some(tar) = changes::layer(&self.layer, &index).map_err(failed)? {
            self.form = Form::Changes { layers: [base.to_owned(), diff_id_of(&tar).map_err(failed)?], tar };
        }
        Ok(self)
    }

    /// Where this client keeps the index of one of the path's base layers.
    fn index_file(&self, stack: &str, diff_id: &str) -> Option<PathBuf> {
        let [path, layer] = [self.name.as_str(), diff_id].map(memory::file_name_of);
        Some(memory::directory(stack, "files")?.join(path).join(format!("{layer}.json")))
    }

    /// Keeps the index of the whole layer, in place of earlier ones.
    fn keep_index(&self, stack: &str) -> Result<()> {
        let Some(file) = self.index_file(stack, &self.diff_id).filter(|file| !file.exists()) else { return Ok(()) };
        let failed = |error: io::Error| CliError::file("write", &file, &error);
        if self.layer.metadata().map_err(failed)?.len() < BASE_BYTES_MIN {
            return Ok(());
        }
        let Some(index) = changes::index(&self.layer).map_err(failed)? else { return Ok(()) };
        let _ = file.parent().map(std::fs::remove_dir_all);
        memory::write(&file, &index)
    }

    /// The name is never published, so the cluster keeps a version only for as long as a revision needs it.
    pub async fn upload(&self, client: &Client, stack: &str) -> Result<()> {
        let config = self.config(&self.name, self.layers());
        match &self.form {
            Form::Deployed { .. } => Ok(()),
            Form::Changes { layers, tar } => {
                let uploaded = cluster::upload_top_layer(client, &self.name, stack, &config, layers, tar).await;
                if uploaded.is_err() {
                    // The cluster may have lost the base, so the next attempt sends everything.
                    let _ = self.index_file(stack, &layers[0]).map(std::fs::remove_file);
                }
                uploaded
            }
            Form::Whole => {
                cluster::upload_top_layer(client, &self.name, stack, &config, self.layers(), &self.layer).await?;
                if let Err(error) = self.keep_index(stack) {
                    tracing::debug!(%error, "the next change to these files will be sent whole");
                }
                Ok(())
            }
        }
    }
}
