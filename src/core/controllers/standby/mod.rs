//! Standby volumes: a recent, consistent copy of each [`Group`] of volumes on another node.
//!
//! The [`Replicator`] runs a round for each group. The target keeps two [generations](Generations) of a volume, patches
//! the spare one and then publishes it, so an interrupted round never damages the standby. A [promotion] is a restore
//! whose data is already on its node: it adds no rule about which copy wins. A [switch-over](switch_over) is a move
//! to the standby's node, and loses nothing.

mod group;
pub mod promotion;
mod replicator;
pub(crate) mod round;
mod shutdown;
pub mod space;
pub mod status;
pub mod stream;
mod survey;
pub mod switch_over;
mod target;
#[cfg(test)]
mod tests;

pub use group::{Group, Loss, group_of, groups};
pub use replicator::{Replicator, Request};
pub use swarm_model::standby::*;

use crate::WallTime;
use crate::model::{Standby, Volume};
use crate::store::{Change, ObjectRef, Precondition, Txn};

/// Sets each record's standby to what `change` makes of it. Records that would stay the same are not written.
fn update<'a>(
    records: impl IntoIterator<Item = &'a Volume>,
    now: WallTime,
    change: impl Fn(&Volume, Standby) -> Option<Standby>,
) -> Txn {
    let mut txn = Txn { wall: now, ..Txn::default() };
    for old in records {
        let standby = change(old, old.standby.clone().unwrap_or(Standby { since: now, ..Standby::default() }));
        if standby != old.standby {
            txn.preconditions.push(Precondition::Version(ObjectRef::Volume(old.id), old.meta.version));
            txn.changes.push(Change::Replace(Volume { standby, ..old.clone() }.into()));
        }
    }
    txn
}
