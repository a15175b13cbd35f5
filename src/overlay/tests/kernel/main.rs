//! The overlay on hosts made of network namespaces. These tests need root.

mod addresses;
mod broadcast;
mod clients;
mod closed;
mod exclusive;
mod firewalls;
mod lab;
mod names;
mod one_host;
mod paths;
mod published;
mod services;
mod three_hosts;
