//! `x-backup`.

use super::*;
use swarm_core::model::{BackupMode, BackupPolicy, Retention};

fn file(backup: &str) -> String {
    format!(
        "services:\n  db: {{image: db, volumes: ['data:/data']}}\n  viewer: {{image: db, volumes: ['data:/data:ro']}}\n\
         volumes:\n  data: {{name: rows, x-backup: {backup}}}\n"
    )
}

fn policies(text: &str) -> Vec<Vec<BackupPolicy>> {
    loaded(&[text]).stack.services.iter().map(|service| service.spec.backups.clone()).collect()
}

#[test]
fn the_policy_goes_to_the_service_that_writes_and_survives_the_canonical_form() {
    let default = BackupPolicy::new("rows", "s3");
    assert_eq!(policies(&file("s3")), [vec![default.clone()], vec![]]);
    let text = file("{target: s3, command: [pg_dump, -Fc], verify: 'test -s /backup/dump', keep: {daily: 7}}");
    let expected = BackupPolicy {
        mode: BackupMode::Command,
        command: ["pg_dump", "-Fc"].map(str::to_owned).into(),
        verify: ["/bin/sh", "-ec", "test -s /backup/dump"].map(str::to_owned).into(),
        keep: Retention { daily: 7, ..Retention::NONE },
        ..default
    };
    assert_eq!(policies(&text)[0], [expected]);
    assert_eq!(policies(&canonical(&[&text])), policies(&text));
    assert_eq!(policies(&canonical(&[&file("{target: s3, keep: all}")]))[0][0].keep, Retention::ALL);
}

#[test]
fn a_policy_that_would_back_up_nothing_is_rejected() {
    for (backup, words) in [
        ("{schedule: '@daily'}", "a target is required"),
        ("{}", "a target is required"),
        ("{target: s3, schedule: often}", "expected 5 or 6 fields"),
        ("{target: s3, keep: {daily: 0}}", "it would keep no snapshot"),
        ("{target: s3, keep: some}", "must be all, or counts"),
        ("{target: s3, mode: command}", "needs a command"),
        ("{target: s3, command: ''}", "needs a command"),
        ("{target: s3, service: web}", "no service \"web\" mounts the volume"),
        ("s3, x-placement: any", "no single copy"),
    ] {
        let errors = errors(&file(backup));
        assert!(errors.iter().any(|error| error.contains(words)), "{backup}: {errors:?}");
    }
    assert!(warnings(&file("{target: s3, command: 'pg_dump | gzip'}"))[0].contains("a pipeline hides the failure"));
}

#[test]
fn a_top_level_policy_covers_each_volume_that_has_one_copy_and_no_policy() {
    let text = "x-backup: {target: s3, schedule: '@hourly', except: [cache]}\nservices:\n  \
        db: {image: db, volumes: ['data:/a', 'own:/b', 'cache:/c', 'seed:/d:ro']}\n  \
        web: {image: web, deploy: {replicas: 2}, volumes: ['each:/a']}\n\
        volumes: {data: {name: rows}, own: {name: mine, x-backup: nas}, cache: , seed: , each: }\n";
    let rows = BackupPolicy { schedule: "@hourly".into(), ..BackupPolicy::new("rows", "s3") };
    assert_eq!(policies(text), [vec![BackupPolicy::new("mine", "nas"), rows], vec![]]);
    assert_eq!(policies(&canonical(&[text])), policies(text));
}

#[test]
fn a_fragment_under_the_top_level_key_stays_a_fragment() {
    let rest = "\nservices: {db: {image: db, volumes: ['data:/a']}}\nvolumes: {data: }\n";
    for fragment in ["{image: restic}", "[a]", "'postgres:17'", "{target: s3, command: pg_dump}"] {
        let loaded = loaded(&[&format!("x-backup: {fragment}{rest}")]);
        assert!(loaded.stack.services[0].spec.backups.is_empty(), "{fragment}");
        assert!(format!("{:?}", loaded.warnings).contains("does not back up the project"), "{fragment}");
    }
}
