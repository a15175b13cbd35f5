use super::facts::{Boot, Cgroups, Disk, Kernel, Nft, Security, Storage, Trial};
use super::peers::Peer;
use super::report::Status;
use super::*;
use Status::{Failed, Skipped, Warning};
use node::ports::{CheckError, Reachability};
use overlay::preflight::Firewall;

/// `text` is part of the message or the remedy.
#[track_caller]
fn assert_checks(checks: &[Check], expected: &[(Status, &str)]) {
    assert_eq!(checks.len(), expected.len(), "{checks:#?}");
    for (check, (status, text)) in checks.iter().zip(expected) {
        assert!(check.status == *status && format!("{} {}", check.message, check.remedy).contains(text), "{check:#?}");
        assert_eq!(check.remedy.is_empty(), check.status < Warning, "{check:#?}");
    }
}

#[test]
fn a_kernel_is_judged_by_its_system_calls_and_not_by_its_version() {
    let kernel = |missing_calls| judge::kernel(&Kernel { release: "5.10.0".into(), missing_calls, glibc: None });
    assert_checks(&[kernel(vec![]), kernel(vec!["mount_setattr"])], &[(Status::Ok, "5.10"), (Failed, "mount_setattr")]);
}

#[test]
fn a_missing_controller_is_a_warning_and_unusable_cgroups_fail() {
    let cgroups = |version, controllers: &str, read_only| {
        let controllers = controllers.split(' ').map(str::to_owned).collect();
        judge::cgroups(Some(&Cgroups { version, controllers, read_only }))
    };
    assert_checks(&cgroups(2, "cpu memory pids", false), &[(Status::Ok, "v2")]);
    assert_checks(&cgroups(2, "cpuset cpu io pids", false), &[(Warning, "cgroup_enable=memory")]);
    assert_checks(&cgroups(1, "cpu memory pids devices", false), &[(Warning, "freezer")]);
    assert_checks(&cgroups(2, "cpu memory pids", true), &[(Failed, "read-only")]);
    assert_checks(&judge::cgroups(None), &[(Failed, "mount -t cgroup2")]);
}

#[test]
fn a_failed_trial_fails_and_one_that_was_not_run_does_not() {
    let (failed, not_run) = (|| Trial::Failed("the cause".into()), || Trial::NotRun("it needs root".into()));
    let nft = |version: Option<&str>, rules| judge::nft(&Nft { version: version.map(str::to_owned), rules });
    assert_checks(
        &[nft(Some("v0.9.8"), failed()), nft(None, failed()), nft(None, not_run())],
        &[(Failed, "v0.9.8 rejects the rules: the cause"), (Failed, "not found"), (Skipped, "root")],
    );
    let storage = |file_system, overlay| judge::storage(Path::new("/data"), &Storage { file_system, overlay });
    assert_checks(
        &[storage("NFS", failed()), storage("tmpfs", Trial::Passed), storage("XFS", not_run())],
        &[(Failed, "/data is on NFS: the cause"), (Warning, "reboot"), (Skipped, "root")],
    );
}

#[test]
fn disk_and_conntrack_warn_before_they_fail() {
    let disk =
        |mib: u64, free_inodes| judge::disk(Path::new("/"), &Ok(Disk { free_bytes: mib << 20, free_inodes })).status;
    let disks = [disk(4096, None), disk(1024, None), disk(99, None), disk(4096, Some(0))];
    assert_eq!(disks, [Status::Ok, Warning, Failed, Failed]);
    let tables = [Some((10, 65_536)), Some((60_000, 65_536)), Some((10, 8192)), Some((8192, 8192)), Some((5, 0)), None];
    assert_eq!(
        tables.map(|it| judge::conntrack(it).status),
        [Status::Ok, Warning, Warning, Failed, Status::Ok, Skipped]
    );
}

#[test]
fn a_firewall_manager_is_a_warning_only_while_the_ports_are_untested() {
    let found = Ok(vec![Firewall::Ufw, Firewall::Docker, Firewall::ReadOnly { table: "inet x".into() }]);
    assert_checks(&judge::firewalls(&found, false), &[(Warning, "ufw allow"), (Status::Ok, ""), (Warning, "inet x")]);
    assert_checks(&[judge::routes(None, found.as_ref().unwrap())], &[(Warning, "ufw allow 80,443/tcp")]);
    assert_checks(&[judge::routes(None, &[Firewall::Docker])], &[(Status::Ok, "")]);
    assert_checks(&[judge::routes(Some("port 80 is in use"), &[])], &[(Warning, "")]);
    assert_checks(&judge::firewalls(&found, true), &[(Status::Ok, ""), (Status::Ok, ""), (Warning, "inet x")]);
}

#[test]
fn a_range_clashes_with_routes_inside_and_around_it() {
    let routes = Ok(vec![HostRoute { subnet: "10.0.0.0/16".parse().unwrap(), interface: "eth0".into() }]);
    let ranges = |pool: &str, subnet: &str| Ranges {
        pools: vec![pool.parse().unwrap()],
        networks: vec![("web".to_owned(), subnet.parse().unwrap())],
    };
    let clashes = [(Warning, "network web (10.0.1.0/24) overlaps"), (Warning, "pool 10.0.0.0/8 overlaps")];
    assert_checks(&judge::subnets(&ranges("10.0.0.0/8", "10.0.1.0/24"), &routes), &clashes);
    assert_checks(&judge::subnets(&ranges("10.128.0.0/9", "10.1.0.0/24"), &routes), &[(Status::Ok, "no overlap")]);
}

#[test]
fn only_an_enabled_unit_that_runs_the_daemon_survives_a_reboot() {
    let boot =
        |state: Option<&str>, outside_unit| judge::boot(&Boot { unit_state: state.map(Into::into), outside_unit });
    assert_checks(
        &[boot(Some("enabled"), false), boot(Some("enabled"), true), boot(Some("disabled"), false), boot(None, true)],
        &[(Status::Ok, ""), (Warning, "not started by"), (Warning, "systemctl enable"), (Warning, "init system")],
    );
}

#[test]
fn apparmor_without_its_parser_and_enforcing_selinux_are_warnings() {
    let security = |apparmor_in_kernel, apparmor_usable, selinux_enforcing| {
        judge::security(&Security { apparmor_in_kernel, apparmor_usable, selinux_enforcing })
    };
    assert_checks(
        &[security(true, true, false), security(true, false, false), security(false, false, true)],
        &[(Status::Ok, "AppArmor"), (Warning, "package apparmor"), (Warning, "SELinux")],
    );
}

fn judge_peer(alive: bool, result: std::result::Result<Reachability, CheckError>) -> Vec<Check> {
    peers::judge(&[(Peer { name: "b".into(), control: "192.0.2.2:2377".parse().unwrap(), alive }, result)])
}

fn all_open() -> Reachability {
    let ports = |host: u8| [2377, 7946, 4789].map(|port| ([192, 0, 2, host], port).into());
    Reachability { own: ports(1), peer: ports(2), outbound: [true; 3], inbound: [true; 3], skew_ms: 0 }
}

#[test]
fn a_peer_that_cannot_be_tested_fails_only_if_it_does_not_respond() {
    assert_checks(&judge_peer(true, Err(CheckError::Timeout)), &[(Skipped, "timed out")]);
    assert_checks(&judge_peer(false, Err(CheckError::NoResponse)), &[(Failed, "start its daemon")]);
    for text in ["2377/udp (control) is blocked from this host to b", "or that host is too busy"] {
        assert_checks(&judge_peer(true, Err(CheckError::NoResponse)), &[(Failed, text), (Skipped, "other ports")]);
    }
}

#[test]
fn skew_names_its_direction_and_fails_before_certificates_do() {
    for (skew_ms, expected) in
        [(1999, (Status::Ok, "none")), (-5000, (Warning, "5 s behind")), (1_800_000, (Failed, "1800 s ahead"))]
    {
        let checks = judge_peer(true, Ok(Reachability { skew_ms, ..all_open() }));
        assert_checks(&checks, &[(Status::Ok, "1 of 1 peers"), expected]);
    }
}

#[test]
fn a_long_report_shows_failures_first_and_counts_the_rest() {
    let mut checks = vec![Topic("ports").skipped("old"); 30];
    checks.push(Topic("ports").failed("blocked\x1b[2J", "open it"));
    let report = Report::new(checks);
    let text = report.render();
    assert!(!report.healthy && text.starts_with("FAILED   ports       blocked") && !text.contains('\x1b'), "{text}");
    assert!(
        text.ends_with("and 11 more; --format json lists all\n\nFailed: 1, warnings: 0, not checked: 30\n"),
        "{text}"
    );
}
