//! Stacks: objects that are deployed together, and what they were before, to go back to as a whole.
//!
//! What belongs to a stack is told by its label, as docker's command line has it; a stack made by that has no object here
//! until it is first deployed through our API.

use super::{ContentId, ContentVersion, Labels, Meta, NetworkSpec, ServiceMode, ServiceSpec};
use crate::{NetworkId, StackId, WallTime};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The label that names the stack of an object; docker's.
pub const LABEL_NAMESPACE: &str = "com.docker.stack.namespace";
/// The image of a service as the file names it, without the digest that was found for it; docker's.
pub const LABEL_IMAGE: &str = "com.docker.stack.image";

/// Whether a deploy that names `wanted` leaves a service's image name as it is. `label` is its [`LABEL_IMAGE`], which has
/// the name as written, such as `postgres` for `postgres:latest`.
pub fn is_same_image_name(label: &str, running: &str, wanted: &str) -> bool {
    label == wanted || !label.contains('@') && running.split('@').next() == Some(wanted)
}

/// Whether `service update` has given a service another image than `wanted`, which leaves [`LABEL_IMAGE`] as it was. A
/// project's deploy undoes that, and `docker stack deploy` does not.
pub fn is_overridden_image(running: &str, wanted: &str) -> bool {
    let [running, wanted] = [running, wanted].map(|image| image.split('@').next()?.rsplit('/').next());
    running != wanted
}

impl super::ServiceSpec {
    /// See [`is_same_image_name`].
    pub fn has_image_name(&self, wanted: &str) -> bool {
        self.labels.get(LABEL_IMAGE).is_some_and(|label| is_same_image_name(label, &self.task.container.image, wanted))
            && (self.compose.is_none() || !is_overridden_image(&self.task.container.image, wanted))
    }
}

/// The stack that the labels of an object name.
pub fn stack_of(labels: &Labels) -> Option<&str> {
    labels.get(LABEL_NAMESPACE).map(String::as_str)
}

/// A network that the services of a stack are on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackNetwork {
    pub id: NetworkId,
    pub name: String,
    /// `None`: it is not the stack's.
    pub own: Option<NetworkSpec>,
}

/// A secret or config of a stack, with one of its contents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackContent {
    pub content: ContentVersion,
    pub name: String,
    pub labels: Labels,
}

/// All that a stack was at one time. Each list is sorted by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackRevision {
    /// 1 for the first; what people go back by.
    pub number: u64,
    pub written: WallTime,
    /// Who deployed it, as the client told; empty when it did not.
    pub author: String,
    /// Who the manager authenticated, such as `token ci`. Feature level 3.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub caller: String,
    /// The project's commit, as the client reported it. Feature level 3.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub commit: String,
    /// It was not deployed as a whole, but found when the next one was: made by docker's command line, or changed by hand.
    pub found: bool,
    /// The revision it brought back.
    pub restores: Option<u64>,
    /// Contents of secrets and configs that are not the stack's have version 0 in them: the newest.
    pub services: Vec<Arc<ServiceSpec>>,
    pub networks: Vec<StackNetwork>,
    /// Its own secrets and configs.
    pub contents: Vec<StackContent>,
    /// Names of the services that were deployed without a replica count: scaling them does not change the stack.
    /// Feature level 2.
    #[serde(default)]
    pub free_replicas: Vec<String>,
    /// Feature level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub release: Option<super::Release>,
    /// [`Stack::pasted`] as it was when the next revision came. The newest revision has none. Feature level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pasted: Option<PastedFile>,
}

impl StackRevision {
    /// The service of this name.
    pub fn service(&self, name: &str) -> Option<&Arc<ServiceSpec>> {
        self.services.get(self.services.binary_search_by(|spec| spec.name.as_str().cmp(name)).ok()?)
    }

    /// Whether the service was deployed without a replica count.
    pub fn has_free_replicas(&self, service: &str) -> bool {
        self.free_replicas.binary_search_by(|name| name.as_str().cmp(service)).is_ok()
    }

    /// Whether the stack was the same then, apart from registry credentials and replica counts that both leave free.
    pub fn is_like(&self, other: &Self) -> bool {
        let same = |(a, b): (&Arc<ServiceSpec>, &Arc<ServiceSpec>)| {
            let is_free = || self.has_free_replicas(&a.name) && other.has_free_replicas(&a.name);
            let is_replicated = |spec: &ServiceSpec| matches!(spec.mode, ServiceMode::Replicated { .. });
            let is_alike = || {
                let mut compared = (**a).clone();
                compared.task.container.pull_auth.clone_from(&b.task.container.pull_auth);
                if is_free() && is_replicated(a) && is_replicated(b) {
                    compared.mode = b.mode.clone();
                }
                compared == **b
            };
            a == b || is_alike()
        };
        (self.services.len(), &self.networks, &self.contents)
            == (other.services.len(), &other.networks, &other.contents)
            && self.services.iter().zip(&other.services).all(same)
    }

    /// Contents of secrets and configs that going back to it takes.
    pub fn needs(&self) -> impl Iterator<Item = (ContentId, u64)> {
        let used = self.services.iter().flat_map(|spec| spec.task.container.contents());
        let used = used.filter(|(_, version)| *version > 0);
        used.chain(self.contents.iter().map(|own| (own.content.content, own.content.version)))
    }

    /// There is nothing of it.
    pub fn is_empty(&self) -> bool {
        self.services.is_empty() && self.networks.is_empty() && self.contents.is_empty()
    }
}

/// The stored stack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stack {
    pub id: StackId,
    pub meta: Meta,
    pub name: String,
    /// As it was last deployed, then what it was before, newest first. Never empty.
    pub revisions: Vec<StackRevision>,
    /// When the leader removes the stack. Feature level 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<WallTime>,
    /// Feature level 4.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pasted: Option<PastedFile>,
    /// Of its last deploy as a project. Feature level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<super::ProjectSource>,
    /// The guards that were set outside its files, and that a deploy has kept. Feature level 5.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kept_guards: Vec<super::Guard>,
    /// The version since which only outcomes and checkpoints have been written. They make no deploy conflict. Feature level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outcome_only_since: Option<u64>,
    /// Newest first. Feature level 5.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checkpoints: Vec<super::Checkpoint>,
    /// Feature level 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_origin: Option<DataOrigin>,
}

impl Stack {
    /// The stored file that belongs to this revision.
    pub fn file_of(&self, number: u64) -> Option<&PastedFile> {
        match self.revisions.first() {
            Some(newest) if newest.number == number => self.pasted.as_ref(),
            _ => self.revision(number)?.pasted.as_ref(),
        }
    }
}

/// Says that a stack's data is a copy of another's. Its jobs would repeat the original's work, such as its invoices, and its
/// backups would spread the original's data, so it has neither, and no standbys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataOrigin {
    pub stack: String,
    /// The copy only exists to try that stack's next migration.
    pub is_trial: bool,
}

/// The file that was last pasted for a stack, kept so that it can be edited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastedFile {
    pub text: crate::Sensitive<String>,
    /// The sorted names of the variables that were given with it. Their values may be those of secrets, and are not kept.
    pub variables: Vec<String>,
    /// The revision that it was deployed as.
    pub revision: u64,
}

impl PastedFile {
    pub fn bytes(&self) -> usize {
        self.text.expose().len() + self.variables.iter().map(String::len).sum::<usize>()
    }
}
