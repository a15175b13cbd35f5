//! Whole groups of members on a virtual clock, with disks that lose what was not synced.

mod alone;
mod elections;
mod faults;
mod harness;
mod membership;
mod progress;
mod recovery;
mod writes;
