//! The running tasks that a restored cluster cannot adopt.

/// Why a running task cannot be adopted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Mismatch {
    #[error("its node joined after the backup")]
    UnknownNode,
    #[error("its service is not in the backup")]
    UnknownService,
    #[error("its service was updated after the backup")]
    OtherSpec,
    #[error("it belongs to a job")]
    Job,
    #[error("the backup does not allow it on this node")]
    Placement,
    #[error("the backup has no free replica for it")]
    NoSlot,
    #[error("its address is not free in the backup")]
    Address,
}

/// A running task that the restored cluster will stop.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Displaced {
    pub task: String,
    pub hostname: String,
    pub reason: Mismatch,
}
