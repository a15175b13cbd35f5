//! `/system/df`: what takes how much space on this host.

use crate::backend::{ContainerState, ImageRecord, LayerUsage, VolumeRecord};
use crate::handlers::containers::write_summary as write_container;
use crate::handlers::images::Contents;
use crate::handlers::volumes::write_volume;
use crate::json::Fields;
use crate::server::error::ApiError;
use crate::server::request::{Call, Outcome, ok};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const KINDS: [&str; 4] = ["container", "image", "volume", "build-cache"];

/// Which parts are asked for, and in which form.
struct Wanted {
    kinds: Vec<String>,
    /// Before 1.53: the objects themselves, side by side.
    legacy: bool,
    /// From 1.52 on: sums by kind.
    sums: bool,
    /// The objects inside the sums.
    items: bool,
}

impl Wanted {
    fn read(call: &Call) -> Result<Self, ApiError> {
        // Older clients do not know the parameter.
        let kinds = if call.version.has(42) { call.query.all("type") } else { Vec::new() };
        if let Some(kind) = kinds.iter().find(|kind| !KINDS.contains(&kind.as_str())) {
            return Err(ApiError::bad(format!("unknown object type: {kind}")));
        }
        let sums = call.version.has(52);
        let asked = sums && !call.query.text("verbose").is_empty();
        let items = sums && call.query.strict_flag("verbose")?;
        Ok(Self { kinds, legacy: !call.version.has(53) && !asked, sums, items })
    }

    fn has(&self, kind: &str) -> bool {
        self.kinds.is_empty() || self.kinds.iter().any(|wanted| wanted == kind)
    }

    fn write(&self, mut fields: Fields, names: [&'static str; 2], part: Part) -> Fields {
        if self.sums {
            let sums = Fields::new()
                .set("ActiveCount", part.active)
                .set("TotalCount", part.objects.len())
                .set("Reclaimable", part.reclaimable)
                .set("TotalSize", part.bytes);
            let sums = sums.opt("Items", self.items.then(|| part.objects.clone()));
            fields = fields.set(names[0], sums);
        }
        if self.legacy { fields.set(names[1], part.objects) } else { fields }
    }
}

/// Objects of one kind: how many are in use, and how much space they take.
#[derive(Default)]
struct Part {
    objects: Vec<Value>,
    active: usize,
    bytes: i64,
    reclaimable: i64,
}

pub async fn answer(call: Call) -> Outcome {
    let wanted = Wanted::read(&call)?;
    let local = &call.ports.local;
    let mut fields = Fields::new();
    if wanted.has("image") {
        let usage = local.layer_usage().await?;
        let contents = Contents::read(&call, true, false).await?;
        fields = wanted.write(fields, ["ImageUsage", "Images"], images(&local.images().await?, &contents, &usage));
        if wanted.legacy {
            fields = fields.set("LayersSize", usage.layers_bytes);
        }
    }
    if wanted.has("container") {
        let now_ns = call.ports.cluster.now().0.saturating_mul(1_000_000);
        fields = wanted.write(fields, ["ContainerUsage", "Containers"], containers(&call, now_ns).await?);
    }
    if wanted.has("volume") {
        let all = local.volumes().await?;
        let bytes = local.volume_bytes(all.iter().map(|volume| volume.name.clone()).collect()).await?;
        fields = wanted.write(fields, ["VolumeUsage", "Volumes"], volumes(&all, &bytes));
    }
    if wanted.has("build-cache") {
        fields = wanted.write(fields, ["BuildCacheUsage", "BuildCache"], Part::default());
    }
    ok(fields)
}

/// What would come free when all unused images were removed: the layers that no image in use has.
fn images(images: &[ImageRecord], contents: &Contents, usage: &LayerUsage) -> Part {
    let objects: Vec<Value> = images.iter().map(|image| contents.summary(image).into()).collect();
    Part {
        active: images.iter().filter(|image| image.containers > 0).count(),
        bytes: usage.layers_bytes,
        reclaimable: usage.layers_bytes.saturating_sub(usage.used_layers_bytes).max(0),
        objects,
    }
}

/// With what they have written themselves.
async fn containers(call: &Call, now_ns: i64) -> Result<Part, ApiError> {
    let mut part = Part::default();
    for one in call.containers().await? {
        // One that goes meanwhile counts nothing.
        let sizes = call.ports.local.sizes(&one.id).await.unwrap_or_default();
        let mut written = write_container(&one, now_ns);
        written["SizeRw"] = sizes.written_bytes.into();
        written["SizeRootFs"] = sizes.root_bytes.into();
        part.objects.push(written);
        part.bytes += sizes.written_bytes;
        match one.state {
            ContainerState::Running | ContainerState::Paused | ContainerState::Restarting => part.active += 1,
            ContainerState::Created | ContainerState::Exited => part.reclaimable += sizes.written_bytes,
        }
    }
    Ok(part)
}

fn volumes(volumes: &[VolumeRecord], bytes_by_name: &BTreeMap<String, i64>) -> Part {
    let bytes = |volume: &VolumeRecord| bytes_by_name.get(&volume.name).copied();
    let objects = volumes.iter().map(|volume| {
        let data = json!({ "Size": bytes(volume).unwrap_or(-1), "RefCount": volume.users });
        write_volume(volume).set("UsageData", data).into()
    });
    let unused = volumes.iter().filter(|volume| volume.users == 0);
    Part {
        objects: objects.collect(),
        active: volumes.iter().filter(|volume| volume.users > 0).count(),
        bytes: volumes.iter().filter_map(bytes).sum(),
        reclaimable: unused.filter_map(bytes).sum(),
    }
}
