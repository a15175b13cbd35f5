//! Shows what each mount of a project is in the cluster.

use super::mounts::Plan;
use crate::error::Result;
use crate::output::table::{Output, Table};
use compose::Stack;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use swarm_model::model::*;
use swarm_model::spec::is_singleton;

const MOUNTS: Table = Table {
    headers: &[("Service", "SERVICE"), ("Source", "SOURCE"), ("Target", "TARGET"), ("Becomes", "BECOMES")],
    template: "{{.Service}}\t{{.Source}}\t{{.Target}}\t{{.Becomes}}",
    quiet: "Target",
    ..Table::OURS
};

impl Plan {
    /// Every mount of the stack, and what it is in the cluster.
    pub fn table(&self, stack: &Stack) -> Result<String> {
        let mut rows = BTreeMap::new();
        for spec in stack.services.iter().map(|service| &service.spec) {
            for mount in &spec.task.container.mounts {
                rows.insert((spec.name.clone(), mount.target.clone()), other_outcome(spec, mount));
            }
        }
        rows.extend(self.outcomes.clone());
        let row = |((service, target), (source, becomes))| json!({ "Service": service, "Source": source, "Target": target, "Becomes": becomes });
        let rows: Vec<Value> = rows.into_iter().map(row).collect();
        if rows.is_empty() { Ok(String::new()) } else { MOUNTS.render(&rows, &Output::default()) }
    }
}

fn other_outcome(spec: &ServiceSpec, mount: &Mount) -> (String, String) {
    let (source, outcome) = match &mount.source {
        MountSource::Tmpfs { .. } => ("-", "tmpfs".to_owned()),
        MountSource::Volume { labels, .. } if let Some(name) = labels.get(LABEL_SCRATCH) => {
            (name.as_str(), "a scratch volume for each pod".to_owned())
        }
        MountSource::Volume { name, .. } if name.is_empty() => ("-", "a new volume for each task".to_owned()),
        MountSource::Volume { name, .. } if Some(name) == kept_volume_name(&spec.name, &mount.target).as_ref() => {
            ("-", format!("volume {}, for each replica", name.replace("{{.Task.Slot}}", "SLOT")))
        }
        MountSource::Volume { name, .. } => (name.as_str(), format!("volume {name}")),
        MountSource::Bind { path, .. } if is_docker_socket(path) || is_node_socket(path) => {
            (path.as_str(), "the node's API socket".to_owned())
        }
        MountSource::Bind { path, .. } if !mount.read_only && is_singleton(spec) => {
            (path.as_str(), "that path on the node, where the service then stays".to_owned())
        }
        MountSource::Bind { path, .. } => (path.as_str(), "that path on each task's node".to_owned()),
    };
    (source.to_owned(), outcome)
}
