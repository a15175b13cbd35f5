//! The real binary on three hosts made of network namespaces: what a user does, what breaks, and what
//! must hold then. Each scenario is one file and brings up its own cluster.
//!
//! Nothing here waits for a time to pass: every wait is for a condition, with a limit that fails.

mod access;
mod acts;
mod backup;
mod beside;
mod canary;
mod carry;
mod chaos;
mod clients;
mod compose;
mod conditions;
mod contents;
mod daemon_kill;
mod data_path;
mod deploy;
mod dev;
mod dns;
mod docker;
mod docker_cli;
mod docker_py;
mod docker_socket;
mod doctor;
mod encryption;
mod firewall;
mod harness;
mod images;
mod keys;
mod leader_kill;
mod lease;
mod local_network;
mod locked;
mod manual;
mod nets;
mod overlays;
mod partition;
mod profiles;
mod prometheus;
mod ready;
mod registries;
mod rejoin;
mod release;
mod run;
mod service_manager;
mod settings;
mod stack;
mod stalled;
mod stateful;
mod traefik;
mod update;
mod volume_move;
