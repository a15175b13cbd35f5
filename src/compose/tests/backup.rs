//! `x-backup`.

use super::*;
use swarm_model::model::{BackupMode, BackupPolicy, Retention};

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

#[test]
fn a_top_level_policy_without_a_target_is_rejected() {
    for policy in ["{schedule: '@hourly'}", "{except: [data]}", "true"] {
        let errors = errors(&format!("x-backup: {policy}\nservices: {{db: {{image: db}}}}\n")).concat();
        assert!(errors.contains("x-backup") && errors.contains("target"), "{policy}: {errors}");
    }
}

#[test]
fn data_that_opts_out_is_named_in_the_services_that_have_it() {
    for (top, cache, expected, policies) in [
        ("", "", &[][..], 0),
        ("", ", x-backup: false", &["cache"], 0),
        ("x-backup: s3", ", x-backup: false", &["cache"], 1),
        ("x-backup: {target: s3, except: [cache, /srv/tmp/, /other]}", "", &["/srv/tmp", "cache"], 1),
        ("x-backup: false", "", &["*"], 0),
        ("x-backup: false", ", x-backup: s3", &["*"], 1),
    ] {
        let text = format!(
            "{top}\nservices: {{db: {{image: db, volumes: ['data:/a', 'cache:/b', '/srv/tmp:/c']}}}}\n\
             volumes: {{data: {{name: rows}}, cache: {{name: cache{cache}}}}}\n"
        );
        for text in [canonical(&[&text]), text] {
            let spec = loaded(&[&text]).stack.services.remove(0).spec;
            assert_eq!(spec.no_backup, expected, "{text}");
            assert_eq!(spec.backups.len(), policies, "{text}");
        }
    }
}

#[test]
fn a_project_s_backups_and_standbys_do_not_depend_on_its_replicas() {
    for replicas in [0, 1, 2] {
        let text = format!(
            "x-backup: s3\nx-standby: {{every: 1m}}\nvolumes: {{uploads: {{name: uploads}}}}\n\
             services: {{web: {{image: web, volumes: ['uploads:/a'], deploy: {{replicas: {replicas}}}}}}}\n"
        );
        let mut stack = COMPOSE.load(&[&text]).stack;
        assert_eq!(crate::defaults::complete(&mut stack), Ok(Vec::new()));
        let spec = &stack.services[0].spec;
        assert!(
            spec.backups.contains(&BackupPolicy::new("uploads", "s3")) && spec.task.standby.is_some(),
            "{replicas}"
        );
    }
}
