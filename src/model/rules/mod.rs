//! Rules that clients and nodes apply as the managers do.

pub mod control;
pub mod image_policy;
pub mod trust;
