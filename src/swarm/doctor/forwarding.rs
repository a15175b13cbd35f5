//! Reports that forwarding between the host's own interfaces is blocked.
//!
//! The daemon has turned forwarding on already, so it cannot notice that an administrator does so later.

use super::report::{Check, Topic};
use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

pub fn check(network_dirs: &[PathBuf]) -> Option<Check> {
    let blocked: Vec<_> = network_dirs.iter().flat_map(|dir| overlay::preflight::blocked_forwarding(dir)).collect();
    let files = fs::read_dir("/etc/sysctl.d").into_iter().flatten().flatten().map(|entry| entry.path());
    let files: BTreeSet<PathBuf> = files.filter(|path| path.extension().is_some_and(|it| it == "conf")).collect();
    let texts = files.into_iter().chain(["/etc/sysctl.conf".into()]).filter_map(|path| fs::read_to_string(path).ok());
    judge(&blocked, &texts.collect::<Vec<_>>().join("\n"))
}

fn judge(blocked: &[(PathBuf, Vec<String>)], sysctl: &str) -> Option<Check> {
    let message = format!("packets between {} are not forwarded", blocked.first()?.1.join(", "));
    let files: Vec<String> = blocked.iter().map(|(file, _)| file.display().to_string()).collect();
    let remedy = format!("if this host is a router or a VPN gateway, delete {}", files.join(" and "));
    let last =
        sysctl.lines().filter_map(|line| line.split_once('=')).rfind(|(key, _)| key.trim() == "net.ipv4.ip_forward");
    let topic = Topic("forwarding");
    Some(match last.map(|(_, value)| value.trim()) {
        Some("1") => topic.warning(format!("{message}, although the sysctl files turn forwarding on"), remedy),
        _ => topic.ok(format!("{message}; {remedy}")),
    })
}

#[cfg(test)]
mod tests {
    use super::super::report::Status;
    use super::judge;

    #[test]
    fn the_block_is_a_warning_on_a_host_that_is_set_up_as_a_router() {
        let blocked = [("/run/forwarding".into(), vec!["eth0".to_owned(), "tailscale0".to_owned()])];
        let router = "net.ipv4.ip_forward=0\nnet.ipv4.ip_forward = 1\n";
        assert!(judge(&[], router).is_none());
        assert_eq!(judge(&blocked, "#net.ipv4.ip_forward=1").unwrap().status, Status::Ok);
        let check = judge(&blocked, router).unwrap();
        assert!(check.status == Status::Warning && check.remedy.ends_with("delete /run/forwarding"), "{check:?}");
    }
}
