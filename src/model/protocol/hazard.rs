//! What a client tells the managers so that they find hazards, and the codes that it can accept.

use crate::model::{GitOrigin, ProjectSource};
use serde::{Deserialize, Serialize};

crate::codes! {
    /// What a user passes to `--accept`. No code stands for all hazards, so a script cannot accept a loss that its author
    /// has never seen.
    enum Code {
        DatabasePassword = "database-password",
        DatabaseVersion = "database-version",
        DataLeftBehind = "data-left-behind",
        DataReplaced = "data-replaced",
        DataShared = "data-shared",
        FileMissing = "file-missing",
        GuardRemoved = "guard-removed",
        HostPathUnclear = "host-path-unclear",
        LocalOverride = "local-override",
        MigrationUndone = "migration-undone",
        NetworkOpen = "network-open",
        NoCheckpoint = "no-checkpoint",
        OtherProject = "other-project",
        PortExposed = "port-exposed",
        RouteOpen = "route-open",
        SecondServer = "second-server",
        SecretReverted = "secret-reverted",
        VariableMissing = "variable-missing",
        VolumeMissing = "volume-missing",
    }
}

impl Code {
    /// Whether a stack token may not accept it. A guard or a rotation may be an administrator's, shared data is
    /// another stack's, and a token can neither restore data nor end its backups.
    pub fn needs_administrator(self) -> bool {
        matches!(self, Self::GuardRemoved | Self::SecretReverted | Self::DataShared | Self::DataReplaced)
    }
}

/// What only the client knows of a deploy: the field `Source` of its request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct SourceReport {
    /// Recorded for the next deploy.
    #[serde(rename = "Project")]
    pub source: ProjectSource,
    /// The variables that the files use and that are not set, not even to an empty value.
    pub unset_variables: Vec<String>,
    /// The user chose the stack's name for this deploy. Otherwise it comes from the directory or the files.
    pub is_stack_named: bool,
}

/// The project in which a command is run: the body of `POST /stacks/{name}/check-checkout`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct Checkout {
    /// `None` outside a git repository.
    pub origin: Option<GitOrigin>,
    /// The names that its services have in the cluster. Empty if they are not known.
    pub services: Vec<String>,
}
