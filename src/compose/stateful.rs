//! The keys that say how a service's tasks follow their data: `x-placement` and `deploy.x-replace-after`.

use super::accessors::word;
use super::context::Context;
use super::interpolate::join;
use super::parse::brief;
use super::units;
use super::value::Node;
use swarm_model::model::{
    LABEL_PLACEMENT, Labels, Mount, MountSource, PLACEMENT_ANY, PLACEMENT_REPLACEABLE, ReplaceAfter,
};

const PLACEMENT: &str = "x-placement";

/// The volume label that the `x-placement` of `owner`, a volume or a service's `deploy`, stands for; none by default.
pub(crate) fn placement_label(context: &mut Context<'_>, owner: Option<&Node>, path: &str) -> Labels {
    let node = owner.and_then(|owner| owner.get(PLACEMENT));
    let words =
        [("pinned", None), (PLACEMENT_ANY, Some(PLACEMENT_ANY)), (PLACEMENT_REPLACEABLE, Some(PLACEMENT_REPLACEABLE))];
    let value = word(context, node, &join(path, PLACEMENT), &words);
    value.map(|value| (LABEL_PLACEMENT.to_owned(), value.to_owned())).into_iter().collect()
}

/// Applies `deploy.x-placement` to all volumes of the service.
pub(crate) fn apply_placement(context: &mut Context<'_>, deploy: Option<&Node>, path: &str, mounts: &mut [Mount]) {
    let label = placement_label(context, deploy, path);
    for mount in mounts {
        if let MountSource::Volume { labels, .. } = &mut mount.source {
            labels.extend(label.clone());
        }
    }
}

/// A duration or `never`.
pub(crate) fn replace_after(context: &mut Context<'_>, deploy: Option<&Node>, path: &str) -> Option<ReplaceAfter> {
    let node = deploy?.get("x-replace-after")?;
    let text = node.scalar_text().unwrap_or_default();
    let after =
        if text == "never" { Some(ReplaceAfter::Never) } else { units::duration(&text).map(ReplaceAfter::Delay) };
    if after.is_none() {
        let message = format!("must be never or a duration such as 30s, got \"{}\"", brief(&text));
        context.report.error(node.pos, &join(path, "x-replace-after"), message);
    }
    after
}
