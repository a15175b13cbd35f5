//! Devices by what they can do: `gpus` of a service and `deploy.resources.reservations.devices`.
//!
//! A number of them is reserved as units of the generic resource `gpu`, so that a node with free ones is found; the
//! container is given those it gets. Called by `service` with trees in canonical form.

use super::accessors::{text, texts};
use super::context::Context;
use super::interpolate::join;
use super::parse::brief;
use super::value::Node;
use swarm_model::model::{Device, GPU_RESOURCE, is_gpu_capability};

/// The only vendor whose name the specification does not ask for.
const NVIDIA: &str = "nvidia.com/gpu";

/// What a service asks for: how many GPUs to reserve, and devices of the Container Device Interface.
#[derive(Default)]
pub(crate) struct Requests {
    pub count: i64,
    pub devices: Vec<Device>,
}

pub(crate) fn requests(context: &mut Context<'_>, service: &Node, path: &str) -> Requests {
    let mut out = Requests::default();
    let reserved =
        ["deploy", "resources", "reservations", "devices"].iter().try_fold(service, |node, key| node.get(key));
    let at = join(path, "gpus");
    match service.get("gpus") {
        Some(all) if all.as_text().is_some() => context.report.error(all.pos, &at, SAY_HOW_MANY),
        gpus => {
            for (index, item) in gpus.map_or(&[][..], Node::items).iter().enumerate() {
                request(context, item, &format!("{at}[{index}]"), true, &mut out);
            }
        }
    }
    let at = join(path, "deploy.resources.reservations.devices");
    for (index, item) in reserved.map_or(&[][..], Node::items).iter().enumerate() {
        request(context, item, &format!("{at}[{index}]"), false, &mut out);
    }
    if out.count > 0 {
        // Which ones is known on the node.
        out.devices.push(Device { path: NVIDIA.to_owned(), ..Device::default() });
    }
    out
}

const SAY_HOW_MANY: &str = "the scheduler needs a GPU count: specify one, as in gpus: [{count: 1}]";

fn request(context: &mut Context<'_>, item: &Node, at: &str, is_gpu: bool, out: &mut Requests) {
    let (driver, ids) = (text(item, "driver"), texts(item, "device_ids"));
    let named = |path: String| Device { path, ..Device::default() };
    let mut refuse = |key: &str, message: &str| {
        let (pos, at) = item.get(key).map_or((item.pos, at.to_owned()), |node| (node.pos, join(at, key)));
        context.report.error(pos, &at, message);
    };
    if driver == "cdi" {
        match ids.iter().all(|id| id.contains('=')) && !ids.is_empty() {
            true => out.devices.extend(ids.into_iter().map(named)),
            false => refuse("device_ids", "use CDI device names, such as nvidia.com/gpu=0"),
        }
        return;
    }
    if !matches!(driver.as_str(), "" | "nvidia") {
        return refuse("driver", "use nvidia; or cdi, with device_ids such as vendor.com/gpu=0");
    }
    if item.get("options").is_some_and(|options| !options.is_zero()) {
        return refuse("options", "not supported; remove it");
    }
    let capabilities = texts(item, "capabilities");
    if let Some(other) = capabilities.iter().find(|word| !is_gpu_capability(word)) {
        return refuse("capabilities", &format!("unknown capability {}; use gpu", brief(other)));
    }
    if !is_gpu && !capabilities.iter().any(|word| word == "gpu") {
        return refuse("capabilities", "must include gpu");
    }
    match (item.get("count").and_then(Node::as_text), ids.is_empty()) {
        (Some(_), false) => refuse("count", "cannot be combined with device_ids; remove one of them"),
        (None, false) => out.devices.extend(ids.iter().map(|id| named(format!("{NVIDIA}={id}")))),
        (count, true) => match count.and_then(|count| count.parse::<u32>().ok()).filter(|count| *count > 0) {
            Some(count) => out.count += i64::from(count),
            None => refuse("count", SAY_HOW_MANY),
        },
    }
}

/// Adds the count to what is reserved already.
pub(crate) fn reserve(generic: &mut std::collections::BTreeMap<String, i64>, count: i64) {
    if count > 0 {
        let all = generic.entry(GPU_RESOURCE.to_owned()).or_default();
        *all = all.saturating_add(count);
    }
}
