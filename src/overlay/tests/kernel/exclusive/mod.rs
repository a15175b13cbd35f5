//! Tests that flood a link, count packets or measure time. Each runs alone.

mod big_frames;
mod data_path;
mod detached;
mod faults;
mod shards;
