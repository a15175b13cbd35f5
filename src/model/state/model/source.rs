//! What a project's last deploy was made from, as its client reported it. The next deploy is compared with it, to find
//! a checkout that lacks something or belongs to another project. It has names, never values. Feature level 5.

use serde::{Deserialize, Serialize};

/// Paths are relative to the project's directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct ProjectSource {
    /// `None` outside a git repository.
    pub origin: Option<GitOrigin>,
    /// The compose files, without those that they include.
    pub files: Vec<ComposeFile>,
    /// The variables that the files use and that had a value.
    pub variables: Vec<String>,
    /// Those of `env_file`.
    pub env_files: Vec<EnvFile>,
    /// The host paths that `x-mounts` marks as `host`. Other projects may write to them.
    pub shared_paths: Vec<String>,
    /// The networks that the files declare as internal.
    pub internal_networks: Vec<String>,
    /// The files that `--env-file` has named in place of `.env`.
    pub variable_files: Vec<String>,
}

/// What the cluster remembers of a project's removed services. `down` followed by `up` is how people restart, and must not
/// get a change past the gate. Feature level 5.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedProject {
    pub stack: String,
    pub source: Option<ProjectSource>,
    /// Those that had a protected route or a writable mount.
    pub services: Vec<RemovedService>,
    /// It holds for as long as the stack's volumes do.
    pub data_origin: Option<super::DataOrigin>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedService {
    pub name: String,
    pub routes: Vec<super::Route>,
    /// Only what tells where its data was.
    pub container: super::ContainerSpec,
}

/// The place of a project in a git repository.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct GitOrigin {
    /// The first commit. Empty in a shallow clone, and before the first commit.
    pub root_commit: String,
    /// The host and path of the remote `origin`, without credentials. Empty if there is none.
    pub remote: String,
    /// Empty at the top of the repository.
    pub directory: String,
}

impl GitOrigin {
    /// `None` if the two have no fact in common to compare. One equal fact is enough: a fork keeps the first commit,
    /// and a rewritten history keeps the remote.
    pub fn is_same_project(&self, other: &Self) -> Option<bool> {
        Some(self.is_same_repository(other)? && self.directory == other.directory)
    }

    /// As [`Self::is_same_project`], whatever the directories.
    pub fn is_same_repository(&self, other: &Self) -> Option<bool> {
        let facts = [(&self.root_commit, &other.root_commit), (&self.remote, &other.remote)];
        let known = facts.into_iter().filter(|(own, others)| !own.is_empty() && !others.is_empty());
        known.map(|(own, others)| own == others).max()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct ComposeFile {
    pub path: String,
    /// The user chose it, with `-f` or `COMPOSE_FILE`.
    pub is_named: bool,
    /// Other clones of the repository lack it.
    pub is_local: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct EnvFile {
    pub path: String,
    /// Other clones of the repository lack it.
    pub is_local: bool,
    /// Empty if the file is optional and absent.
    pub variables: Vec<String>,
}

/// One guard of a service; see [`crate::guard`].
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Guard {
    pub service: String,
    pub kind: GuardKind,
    /// A route's host and path, or a volume. Empty for the standby of all the service's volumes.
    pub object: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum GuardKind {
    Password,
    AllowList,
    ForwardAuth,
    RateLimit,
    Backup,
    Standby,
}

impl std::fmt::Display for Guard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let object = &self.object;
        match self.kind {
            GuardKind::Password => write!(f, "the password of {object}"),
            GuardKind::AllowList => write!(f, "the allow list of {object}"),
            GuardKind::ForwardAuth => write!(f, "the forward auth of {object}"),
            GuardKind::RateLimit => write!(f, "the rate limit of {object}"),
            GuardKind::Backup => write!(f, "the backups of volume {object}"),
            GuardKind::Standby if object.is_empty() => f.write_str("the standby of its volumes"),
            GuardKind::Standby => write!(f, "the standby of volume {object}"),
        }
    }
}
