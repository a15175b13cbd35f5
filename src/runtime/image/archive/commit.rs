//! Making an image of a container: the image it was made from, with one more layer.

use super::changes;
use crate::image::catalog::ImageRecord;
use crate::image::config::{CONFIG_BYTES_MAX, ConfigFile, ConfigSection, History, ImageConfig};
use crate::image::digest::Digest;
use crate::image::error::{ImageError, Result};
use crate::image::layer::LAYERS_MAX;
use crate::image::reference::Reference;
use crate::image::store::{Image, ImageStore, NewImage};
use std::io::Read;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// What to say of the new image.
#[derive(Clone, Debug, Default)]
pub struct CommitOptions {
    /// What the container runs with: it takes the place of what its image says, also where it is empty.
    pub ran_with: ImageConfig,
    /// What the user wants instead: an API `ContainerConfig`, of which what is empty says nothing, or null.
    pub config: serde_json::Value,
    /// Dockerfile instructions, which count most.
    pub changes: Vec<String>,
    pub message: String,
    pub author: String,
    /// What made the layer, as the image's history tells it.
    pub created_by: String,
}

impl ImageStore {
    /// Makes an image of `base`, by its id, and a layer on top: a tar of what differs (Docker API `POST /commit`). Without
    /// a name it can be used by its id. Blocks.
    pub fn commit(
        &self,
        base: &str,
        layer: impl Read,
        name: Option<&Reference>,
        options: &CommitOptions,
    ) -> Result<Image> {
        if let Some(name) = name.filter(|name| name.digest().is_some()) {
            let reason = "a new image cannot be given a digest";
            return Err(ImageError::BadReference { text: name.familiar(), reason });
        }
        let record = self.inner.state().catalog.find(base)?.clone();
        if record.diff_ids.len() >= LAYERS_MAX {
            let what = format!("the number of layers on top of {}", record.id.short());
            return Err(ImageError::TooBig { what, limit: LAYERS_MAX.to_string() });
        }
        let _below = self.inner.pin(record.chain_ids.iter().chain([&record.id]).cloned().collect());
        let bytes = self.inner.blobs.read(&record.id, CONFIG_BYTES_MAX)?;
        let mut file = ConfigFile::parse(&bytes, record.id.short())?;
        let mut section = ConfigSection::of(&options.ran_with);
        let wanted: Option<ConfigSection> = serde_json::from_value(options.config.clone()).map_err(|error| {
            let what = "the configuration of the container".into();
            ImageError::BadManifest { what, reason: error.to_string() }
        })?;
        overlay(&mut section, wanted.unwrap_or_default());
        changes::apply_all(&mut section, &options.changes)?;
        let new = self.inner.layers.unpack(layer, None, &record.diff_ids, None, "the changes of the container")?;
        // Pinned before it has its name, as only then it could be collected.
        let _pins = self.inner.pin(vec![new.meta.chain_id.clone()]);
        let layer = self.inner.layers.commit(new)?;
        let now = OffsetDateTime::now_utc().format(&Rfc3339);
        let created = now.map_err(|e| ImageError::BadArchive { reason: e.to_string() })?;
        let said = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
        file.config = Some(section);
        file.created = Some(created.clone());
        file.author = said(&options.author);
        file.comment = said(&options.message);
        file.rootfs.diff_ids.push(layer.diff_id.clone());
        file.history.get_or_insert_default().push(History {
            created: Some(created.clone()),
            created_by: said(&options.created_by),
            author: said(&options.author),
            comment: said(&options.message),
            empty_layer: false,
        });
        let config = serde_json::to_vec(&file).map_err(|e| ImageError::BadArchive { reason: e.to_string() })?;
        let record = ImageRecord {
            id: Digest::sha256(&config),
            diff_ids: file.rootfs.diff_ids,
            chain_ids: record.chain_ids.into_iter().chain([layer.chain_id]).collect(),
            size: record.size + layer.size,
            created: Some(created),
            manifest: None,
        };
        self.inner.commit(NewImage { record, config, manifest: None, names: name.into_iter().cloned().collect() })
    }
}

/// Puts what `new` says in place of what `old` does; of lists with names, those that `new` has.
fn overlay(old: &mut ConfigSection, new: ConfigSection) {
    fn put<T: Default + PartialEq>(old: &mut T, new: T) {
        if new != T::default() {
            *old = new;
        }
    }
    for entry in new.env {
        let name = |entry: &str| entry.split('=').next().unwrap_or_default().to_owned();
        old.env.retain(|known| name(known) != name(&entry));
        old.env.push(entry);
    }
    old.labels.extend(new.labels);
    old.exposed_ports.extend(new.exposed_ports);
    old.volumes.extend(new.volumes);
    // A new entrypoint makes the old command's words mean something else.
    if !new.entrypoint.is_empty() {
        old.entrypoint = new.entrypoint;
        old.cmd.clear();
    }
    put(&mut old.cmd, new.cmd);
    put(&mut old.user, new.user);
    put(&mut old.working_dir, new.working_dir);
    put(&mut old.stop_signal, new.stop_signal);
    put(&mut old.shell, new.shell);
    if new.healthcheck.is_some() {
        old.healthcheck = new.healthcheck;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::testing::{TarBuilder, TestImage, store};
    use std::time::Duration;
    use swarm_model::model::HealthConfig;

    #[test]
    fn a_committed_image_is_the_old_one_with_what_was_changed() {
        let (_dir, store) = store();
        let base = TarBuilder::new().file("etc/name", 0o644, "base").file("etc/gone", 0o644, "").finish();
        let config = r#""Entrypoint":["/run"],"Env":["A=1","B=2","C=3"],"Labels":{"a":"1"},"User":"7""#;
        let base = TestImage::new(vec![base], config);
        store.load(&base.docker_save(&["web:1"])[..]).expect("loads");
        let layer = TarBuilder::new().file("etc/name", 0o644, "top").whiteout("etc/.wh.gone").finish();
        let health = HealthConfig {
            test: vec!["CMD".to_owned(), "/ok".to_owned()],
            interval: Some(Duration::from_secs(5)),
            retries: Some(3),
            ..HealthConfig::default()
        };
        let options = CommitOptions {
            // Without the entrypoint and one variable of its image.
            ran_with: ImageConfig {
                cmd: vec!["/mine".to_owned()],
                env: vec!["A=1".to_owned(), "B=2".to_owned()],
                labels: [("a".to_owned(), "1".to_owned())].into(),
                exposed_ports: vec!["80/tcp".to_owned()],
                volumes: vec!["/data".to_owned()],
                healthcheck: Some(health.clone()),
                ..ImageConfig::default()
            },
            config: serde_json::json!({ "Env": ["B=3"], "WorkingDir": "/w", "Hostname": "x", "Cmd": null }),
            changes: vec!["CMD [\"/other\"]".to_owned(), "LABEL b=2".to_owned()],
            message: "by hand".to_owned(),
            author: "ann".to_owned(),
            created_by: "/run".to_owned(),
        };
        let name = Reference::parse("web:2").expect("name");
        let made = store.commit(base.id().short(), &layer[..], Some(&name), &options).expect("commits");
        let config = &made.config;
        assert_eq!((&config.entrypoint[..], &config.cmd[..]), (&[][..], &["/other".to_owned()][..]));
        assert_eq!(config.env, ["A=1", "B=3"]);
        assert_eq!([&config.user, &config.working_dir, &config.author], ["", "/w", "ann"]);
        assert_eq!((config.labels.len(), &config.healthcheck), (2, &Some(health)));
        assert_eq!(
            (&config.exposed_ports[..], &config.volumes[..]),
            (&["80/tcp".to_owned()][..], &["/data".to_owned()][..])
        );
        assert_eq!(made.history.last().and_then(|step| step.comment.clone()).as_deref(), Some("by hand"));
        let image = store.inspect("web:2").expect("named");
        let root = store.prepare("c", &image).expect("mounts");
        assert_eq!(std::fs::read_to_string(root.path.join("etc/name")).expect("read"), "top");
        assert!(!root.path.join("etc/gone").exists());
        store.release("c").expect("releases");
        drop(store.save(&["web:2".to_owned()], &[]).expect("it can be written out"));
        assert!(matches!(store.commit("nothere", &layer[..], None, &options), Err(ImageError::NotFound { .. })));
    }
}
