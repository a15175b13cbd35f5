//! What can be broken on purpose, to show that the simulator notices.
//!
//! Each is done in the shells of the simulator (a disk that lies, a plan that is altered on its way to the log):
//! nothing of it is in the product.

use crate::check;
use crate::controllers::{alerts, backups, canaries, certificates, images, releases, standbys, streams, volumes};
use std::fmt;

/// One thing broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mutation {
    /// A manager forgets at a restart whom it voted for.
    VoteTwice,
    /// The disk says that it synced what it did not.
    SkipFsync,
    /// The plan sees updates as if all slots could be replaced at once.
    IgnoreParallelism,
    /// A task is given the address of another.
    ReuseAddress,
    /// Decisions of a leader are written whoever leads by then.
    SkipFence,
    /// A replacement counts its restarts from nothing.
    ForgetRestarts,
    /// A session is sent a secret its node does not need.
    LeakSecret,
    /// The agent forgets its records when the daemon restarts.
    ForgetRecords,
    /// A leader answers reads without asking the others.
    ReadAlone,
    /// A shim does not look at the end of its lease.
    ForgetLease,
    /// The leader decides as if every volume had opted out of placement.
    IgnoreVolumes,
    /// The leader sees restart policies as if they allowed one more attempt.
    OneMoreAttempt,
    /// The leader forgets the due time of a scheduled run that has ended.
    ForgetRuns,
    /// The leader passes over scheduled runs for which it is late.
    DropLateRuns,
    /// The leader promotes a worker that is not eligible.
    ElectAnyone,
    /// The leader demotes a lost manager before it has a replacement.
    DemoteFirst,
    /// The mover installs a copy without reading the store after its last passes, and without a stamp.
    SkipReadAfterTickets,
    /// The mover does not reserve the volume on the target.
    SkipReservation,
    /// Lists of reserved volumes have no version.
    DropListVersion,
    /// Image collection does not see which nodes hold cluster images.
    IgnoreHolders,
    /// A new leader does not see the certificate orders of its predecessor.
    ForgetOrder,
    /// The canary analysis accepts that half of the requests fail.
    TolerateErrors,
    /// A move does not seal its source.
    SkipSeal,
    /// A node mounts whatever it has, and reports its volumes late.
    SkipCopyCheck,
    /// Nodes report no volumes.
    HideCopies,
    /// Only the recorded copy of a volume is reserved.
    ReserveRecordedOnly,
    /// A node reports project files as unwritten after it has reported a write to them.
    ForgetWrites,
    /// No manifest is written, and each snapshot has a time of its own.
    TakeNewestPieces,
    /// A volume's retention ignores the manifests.
    ExpirePieces,
    /// A restore does not see the tasks that it has to wait for.
    InstallEarly,
    /// An undo restores the data, and leaves the services as they are.
    KeepNewCode,
    /// A node reports a volume that it cannot read as absent.
    UnreadableIsAbsent,
    /// A message that the receiver has refused counts as delivered.
    IgnoreRefusal,
    /// A node stops reporting its broken disk once an incident has been announced.
    HideFailedWrite,
    /// A standby is promoted without waiting for the old task's lease.
    PromoteEarly,
    /// A database stops waiting for its standby on a request of an earlier stream.
    IgnoreEpoch,
    /// The judge of releases sees each task as if it had been watched already.
    SkipWatch,
    /// The rollback of a release leaves the worker on the failed revision.
    HalfRollback,
}

impl Mutation {
    pub const ALL: [Self; 38] = [
        Self::VoteTwice,
        Self::SkipFsync,
        Self::IgnoreParallelism,
        Self::ReuseAddress,
        Self::SkipFence,
        Self::ForgetRestarts,
        Self::LeakSecret,
        Self::ForgetRecords,
        Self::ReadAlone,
        Self::ForgetLease,
        Self::IgnoreVolumes,
        Self::OneMoreAttempt,
        Self::ForgetRuns,
        Self::DropLateRuns,
        Self::ElectAnyone,
        Self::DemoteFirst,
        Self::SkipReadAfterTickets,
        Self::SkipReservation,
        Self::DropListVersion,
        Self::IgnoreHolders,
        Self::ForgetOrder,
        Self::TolerateErrors,
        Self::SkipSeal,
        Self::SkipCopyCheck,
        Self::HideCopies,
        Self::ReserveRecordedOnly,
        Self::ForgetWrites,
        Self::TakeNewestPieces,
        Self::ExpirePieces,
        Self::InstallEarly,
        Self::KeepNewCode,
        Self::UnreadableIsAbsent,
        Self::IgnoreRefusal,
        Self::HideFailedWrite,
        Self::PromoteEarly,
        Self::IgnoreEpoch,
        Self::SkipWatch,
        Self::HalfRollback,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::VoteTwice => "vote-twice",
            Self::SkipFsync => "skip-fsync",
            Self::IgnoreParallelism => "ignore-parallelism",
            Self::ReuseAddress => "reuse-address",
            Self::SkipFence => "skip-fence",
            Self::ForgetRestarts => "forget-restarts",
            Self::LeakSecret => "leak-secret",
            Self::ForgetRecords => "forget-records",
            Self::ReadAlone => "read-alone",
            Self::ForgetLease => "forget-lease",
            Self::IgnoreVolumes => "ignore-volumes",
            Self::OneMoreAttempt => "one-more-attempt",
            Self::ForgetRuns => "forget-runs",
            Self::DropLateRuns => "drop-late-runs",
            Self::ElectAnyone => "elect-anyone",
            Self::DemoteFirst => "demote-first",
            Self::SkipReadAfterTickets => "skip-read-after-tickets",
            Self::SkipReservation => "skip-reservation",
            Self::DropListVersion => "drop-list-version",
            Self::IgnoreHolders => "ignore-holders",
            Self::ForgetOrder => "forget-order",
            Self::TolerateErrors => "tolerate-errors",
            Self::SkipSeal => "skip-seal",
            Self::SkipCopyCheck => "skip-copy-check",
            Self::HideCopies => "hide-copies",
            Self::ReserveRecordedOnly => "reserve-recorded-only",
            Self::ForgetWrites => "forget-writes",
            Self::TakeNewestPieces => "take-newest-pieces",
            Self::ExpirePieces => "expire-pieces",
            Self::InstallEarly => "install-early",
            Self::KeepNewCode => "keep-new-code",
            Self::UnreadableIsAbsent => "unreadable-is-absent",
            Self::IgnoreRefusal => "ignore-refusal",
            Self::HideFailedWrite => "hide-failed-write",
            Self::PromoteEarly => "promote-early",
            Self::IgnoreEpoch => "ignore-epoch",
            Self::SkipWatch => "skip-watch",
            Self::HalfRollback => "half-rollback",
        }
    }

    /// The invariants that this is to break: noticed by another one, those would not be proven to work.
    pub fn breaks(self) -> &'static [&'static str] {
        match self {
            Self::VoteTwice => &[check::ONE_LEADER],
            Self::SkipFsync => &[check::NOTHING_LOST, check::SAME_HISTORY],
            Self::IgnoreParallelism => &["an update keeps to its parallelism"],
            Self::ReuseAddress => &["an address has one holder"],
            Self::SkipFence => &[check::FENCED],
            Self::ForgetRestarts => &[check::COUNTED],
            Self::LeakSecret => &[check::NEED_TO_KNOW],
            Self::ForgetRecords => &[check::STARTS_ONCE],
            Self::ReadAlone => &[check::READS_CURRENT],
            Self::ForgetLease => &[check::ONCE, check::OVER],
            Self::IgnoreVolumes | Self::SkipSeal | Self::SkipCopyCheck => &[check::DATA_FOLLOWS],
            // A used volume that is never reported counts as missing, so its tasks wait instead of starting empty.
            Self::HideCopies => &[crate::recovery::RECORD_FOLLOWS],
            Self::OneMoreAttempt => &[check::ATTEMPTS],
            Self::ForgetRuns => &[check::RUNS_ONCE],
            Self::DropLateRuns => &[check::RUNS_KEPT],
            Self::ElectAnyone => &[crate::elected::ELIGIBLE],
            Self::DemoteFirst => &[crate::elected::REPLACED_FIRST],
            Self::SkipReadAfterTickets => &[volumes::NEWER_KEPT],
            Self::SkipReservation => &[volumes::LIVE_KEPT],
            Self::DropListVersion | Self::ReserveRecordedOnly => &[volumes::LIVE_KEPT],
            Self::ForgetWrites => &[crate::data::GIVEN_UP_RIGHTLY],
            Self::TakeNewestPieces => &[backups::TOGETHER],
            Self::ExpirePieces => &[backups::LAST_WHOLE],
            Self::InstallEarly => &[backups::STOPPED_FIRST],
            Self::KeepNewCode => &[crate::controllers::checkpoints::UNDONE_WHOLE],
            Self::UnreadableIsAbsent => &[backups::LOST_ONLY, volumes::LIVE_KEPT],
            Self::PromoteEarly => &[standbys::ALONE],
            Self::IgnoreEpoch => &[streams::NO_COMMIT_LOST],
            Self::SkipWatch => &[releases::GOOD_RIGHTLY],
            Self::HalfRollback => &[releases::RETURNS_WHOLE],
            Self::IgnoreRefusal => &[alerts::TOLD],
            Self::HideFailedWrite => &[alerts::RESOLVED_RIGHTLY],
            Self::IgnoreHolders => &[images::LAST_COPY_KEPT],
            Self::ForgetOrder => &[certificates::ORDER_CONTINUED],
            Self::TolerateErrors => &[canaries::JUDGED_RIGHTLY],
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|mutation| mutation.name() == name)
    }
}

impl fmt::Display for Mutation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
