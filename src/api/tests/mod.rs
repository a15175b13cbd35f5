//! The API over a real unix socket, in front of ports kept in memory.

mod access;
mod acts;
mod behind;
mod carry;
mod client;
mod clients;
mod compatibility;
mod containers;
mod docker_cli;
mod endpoints;
mod events;
mod fake;
mod fake_containers;
mod fake_images;
mod fake_networks;
mod images;
mod limits;
mod lists;
mod networks;
mod recorded;
mod roundtrip;
mod stacks;
mod standalone;
mod streams;
mod versions;
mod wild;
