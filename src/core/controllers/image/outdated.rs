//! Decides which tags to look up in their registries, to tell whether the services' pinned images are outdated.

use crate::model::{ContainerSpec, LABEL_IMAGE, LABEL_ONE_OFF, ServiceSpec, TaskState};
use crate::store::View;
use crate::store::images::{Parts, pinned, resolve};
use crate::{Sensitive, constraint};
use std::collections::{BTreeMap, BTreeSet};

/// A tag, and the services that run one version of it with one login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lookup {
    pub tag: String,
    /// The digest that they run, or why there is none to compare with.
    pub digest: Result<String, &'static str>,
    pub auth: Option<Sensitive<String>>,
    /// A change for any other architecture does not count.
    pub architectures: Vec<String>,
    pub services: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Current,
    /// The tag has moved to this digest.
    Outdated(String),
    /// With the reason.
    Unknown(String),
}

/// Those of all nodes, also of those that are down.
pub fn architectures(view: &View) -> BTreeSet<String> {
    let described = view.nodes().filter_map(|node| node.description.as_ref());
    described.map(|it| constraint::architecture(&it.platform.architecture)).collect()
}

/// Sorted by tag.
pub fn lookups(view: &View) -> Vec<Lookup> {
    let architectures = architectures(view);
    let services = view.services().filter(|it| !it.removing && !it.spec.labels.contains_key(LABEL_ONE_OFF));
    let mut all = Vec::new();
    for service in services {
        // After a failed update, tasks still run the earlier image.
        let running = view
            .tasks_of_service(service.id)
            .filter(|task| task.is_wanted() && task.status.state == TaskState::Running);
        let mut versions: BTreeMap<_, _> =
            running.map(|task| (&task.spec.container.image, &task.spec.container)).collect();
        let wanted = &service.spec.task.container;
        versions.insert(&wanted.image, wanted);
        all.extend(
            versions.into_values().filter_map(|container| lookup(view, &service.spec, container, &architectures)),
        );
    }
    all.sort_by(|a, b| (a.key(), &a.services).cmp(&(b.key(), &b.services)));
    all.dedup_by(|next, kept| {
        let is_same = next.key() == kept.key();
        if is_same {
            kept.services.append(&mut next.services);
        }
        is_same
    });
    all
}

impl Lookup {
    fn key(&self) -> impl Ord {
        (&self.tag, &self.digest, self.auth.as_ref().map(Sensitive::expose), &self.architectures)
    }
}

/// `None` for a cluster image, and for a digest that the user wrote.
fn lookup(
    view: &View,
    spec: &ServiceSpec,
    container: &ContainerSpec,
    architectures: &BTreeSet<String>,
) -> Option<Lookup> {
    let parts = Parts::of(&container.image);
    let is_written = parts.tag.is_none() || spec.labels.get(LABEL_IMAGE) == Some(&container.image);
    if parts.digest.is_some() && is_written {
        return None;
    }
    let digest = match (parts.digest, pinned(view, &container.image)) {
        (Some(digest), None) => Ok(digest.to_owned()),
        _ if resolve(view, &parts.name()).is_some() => return None,
        // As after a move from Docker. The tag still means the registry's image.
        (Some(_), Some(_)) => Err("this version was uploaded, and does not come from the registry"),
        (None, _) => Err("it was deployed without a digest"),
    };
    let allowed = &spec.task.placement.platforms;
    let is_allowed = |name: &&String| {
        allowed.is_empty() || allowed.iter().any(|it| constraint::architecture(&it.architecture) == **name)
    };
    Some(Lookup {
        tag: parts.name(),
        digest,
        auth: container.pull_auth.clone(),
        architectures: architectures.iter().filter(is_allowed).cloned().collect(),
        services: vec![spec.name.clone()],
    })
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::tests::spec;
    use super::*;
    use crate::ServiceId;
    use crate::model::{Service, Task};
    use crate::store::Object;
    use crate::store::testing::cluster;

    pub fn service(id: u128, image: &str, written: &str) -> Object {
        let labels = [(LABEL_IMAGE.to_owned(), written.to_owned())].into();
        Object::Service(
            Service::new(ServiceId(id), ServiceSpec { name: format!("s{id}"), labels, ..spec(image, None) }).into(),
        )
    }

    #[test]
    fn each_version_is_looked_up_once_unless_the_user_chose_its_digest() {
        let mut old = Task::new(crate::TaskId(1), ServiceId(2), 1, spec("db:17@sha256:a", None).task.into());
        (old.desired, old.status.state) = (TaskState::Running, TaskState::Running);
        let store = cluster([
            Object::Task(old.into()),
            service(1, "db:17@sha256:a", "db:17"),
            service(2, "db:17@sha256:b", "db:17"),
            service(3, "docker.io/library/db:17@sha256:a", ""),
            service(4, "db:16@sha256:c", "db:16@sha256:c"),
            service(5, "db@sha256:c", ""),
            service(6, "web", "web"),
        ]);
        let show =
            |it: &Lookup| format!("{} {} {}", it.tag, it.digest.as_deref().unwrap_or("?"), it.services.join(","));
        let found: Vec<String> = lookups(&store.view()).iter().map(show).collect();
        assert_eq!(found, ["db:17 sha256:a s1,s2,s3", "db:17 sha256:b s2", "web:latest ? s6"]);
    }
}
