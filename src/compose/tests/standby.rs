//! `x-standby`.

use super::*;

fn file(top: &str, data: &str) -> String {
    format!(
        "{top}\nservices:\n  cache: {{image: app, volumes: ['cache:/c']}}\n  db: {{image: app, volumes: ['data:/d', 'wal:/w']}}\n  \
         shipper: {{image: app, volumes: ['wal:/w:ro']}}\n  web: {{image: app}}\nvolumes: {{cache: {{}}, wal: {{}}, data: {{{data}}}}}\n"
    )
}

fn intervals(text: &str) -> Vec<Option<u64>> {
    loaded(&[text]).stack.services.iter().map(|it| it.spec.task.standby.map(|policy| policy.every.as_secs())).collect()
}

#[test]
fn a_policy_covers_the_whole_group_and_a_volume_overrides_the_project() {
    for (top, data, expected) in [
        ("", "x-standby: {every: 5m, max_rate: 1MB}", [None, Some(300), Some(300), None]),
        ("", "x-standby: {}", [None, Some(60), Some(60), None]),
        ("x-standby: {every: 10s}", "x-standby: {every: 5m}", [Some(10), Some(300), Some(300), None]),
        ("x-standby: {every: 10s, except: [cache]}", "", [None, Some(10), Some(10), None]),
    ] {
        let text = file(top, data);
        assert_eq!(intervals(&text), expected, "{text}");
        assert_eq!(intervals(&canonical(&[&text])), expected, "{text}");
    }
}

#[test]
fn only_writers_get_a_lease() {
    let stack = loaded(&[&file("", "x-standby: {auto_promote_within: 15m}")]).stack;
    let leases: Vec<_> = stack.services.iter().map(|it| it.spec.task.lease().map(|lease| lease.as_secs())).collect();
    assert_eq!(leases, [None, Some(300), None, None]);
}

#[test]
fn one_line_gives_each_writer_a_lease_that_is_over_when_the_project_fails_over() {
    let stack = loaded(&[&file("x-standby: {failover_after: 1m}", "x-standby: {every: 5s}")]).stack;
    let leases: Vec<_> = stack.services.iter().map(|it| it.spec.task.lease().map(|lease| lease.as_secs())).collect();
    assert_eq!(leases, [Some(44), Some(44), None, None]);
}

#[test]
fn a_policy_that_cannot_work_is_an_error() {
    for (data, expected) in [
        ("x-standby: {every: 0s}", "between 1s and 24h"),
        ("x-standby: {max_rate: fast}", "a size such as 50MB"),
        ("x-standby: {evry: 1m}", "evry"),
        ("x-standby: {every: 10s, auto_promote_within: 1m}", "x-replace-after"),
        ("x-standby: {failover_after: 20s}", "raise it to at least 26s"),
        ("x-standby: {failover_after: 2h}", "at most 1h"),
        ("x-standby: {failover_after: 1m, auto_promote_within: 10m}", "remove auto_promote_within"),
        ("x-standby: {every: 1m}, x-placement: any", "no single copy"),
        ("x-standby: {every: 1m}, driver_opts: {type: tmpfs, device: tmpfs}", "no single copy"),
    ] {
        let found = errors(&file("", data)).join("\n");
        assert!(found.contains(expected), "{data}: {found}");
    }
}

#[test]
fn a_fragment_for_anchors_is_no_policy() {
    for fragment in ["{image: postgres}", "[a, b]", "db2"] {
        let text = file(&format!("x-standby: &shared {fragment}"), "");
        assert_eq!(intervals(&text), [None; 4]);
        assert!(warnings(&text).join("\n").contains("no standby"));
    }
}

#[test]
fn a_misspelt_policy_is_an_error_and_an_unknown_exception_gets_a_warning() {
    for policy in ["{failover-after: 1m}", "{failover_after:1m}", "true", "1m", "{}"] {
        let found = errors(&file(&format!("x-standby: {policy}"), "")).join("\n");
        assert!(found.contains("such as {failover_after: 1m}"), "{policy}: {found}");
    }
    assert!(warnings(&file("x-standby: {except: [dta]}", "")).join("\n").contains("which no service mounts"));
}

#[test]
fn replicas_that_share_a_name_get_a_policy_only_from_its_owner() {
    let replicated = |service: &str| {
        file("x-standby: {every: 1m}", "")
            .replace(&format!("{service}: {{image"), &format!("{service}: {{deploy: {{replicas: 2}}, image"))
    };
    assert_eq!(intervals(&replicated("cache")), [None, Some(60), Some(60), None]);
    assert_eq!(intervals(&replicated("shipper").replace(":ro", "")), [Some(60), Some(60), Some(60), None]);
}

#[test]
fn lossless_is_for_postgresql_and_is_refused_for_any_other_engine() {
    let project = |top: &str, image: &str, directory: &str, of_data: &str, of_cache: &str| {
        format!(
            "{top}\nservices:\n  db: {{image: {image}, volumes: ['data:{directory}']}}\n  \
             cache: {{image: redis, volumes: ['cache:/data']}}\nvolumes:\n  data: {{{of_data}}}\n  cache: {{{of_cache}}}\n"
        )
    };
    let (lossless, other, directory) =
        ("x-standby: {lossless: true}", "x-standby: {every: 5m}", "/var/lib/postgresql/data");
    for (top, of_data) in [(lossless, ""), (other, lossless), (lossless, other)] {
        let stack = loaded(&[&project(top, "postgres", directory, of_data, "")]).stack;
        let marked = stack.services.iter().filter(|it| it.spec.task.standby.is_some_and(|policy| policy.lossless));
        assert_eq!(marked.map(|it| it.spec.task.container.image.as_str()).collect::<Vec<_>>(), ["postgres:latest"]);
    }
    for (file, expected) in [
        (project(lossless, "mariadb", "/var/lib/mysql", "", ""), "this is MySQL"),
        (project("", "postgres", directory, "", lossless), "this is Redis"),
        (project("", "nginx", "/srv", lossless, ""), "no database's data directory"),
        (project(lossless, "nginx", "/srv", "", ""), "no PostgreSQL service"),
    ] {
        let found = errors(&file).join("\n");
        assert!(found.contains(expected), "{file}: {found}");
    }
}
