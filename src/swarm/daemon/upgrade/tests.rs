use super::*;
use futures_util::stream;
use sha2::{Digest as _, Sha256};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

fn installed_in(dir: &Path) -> Files {
    fs::write(dir.join("swarm"), "old").unwrap();
    fs::set_permissions(dir.join("swarm"), fs::Permissions::from_mode(0o750)).unwrap();
    Files::new(dir.join("swarm"), dir)
}

fn offer(content: &str) -> BinaryOffer {
    let sha256 = hex::encode(Sha256::digest(content));
    BinaryOffer { sha256, size: content.len() as u64, architecture: std::env::consts::ARCH.to_owned() }
}

fn upload(content: &str) -> Upload {
    stream::iter([Ok(content.to_owned().into())]).boxed()
}

fn staged_files(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir.join(".swarm-upgrade")).unwrap();
    entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

#[tokio::test]
async fn installing_keeps_the_mode_and_the_previous_binary() {
    let dir = tempfile::tempdir().unwrap();
    let files = installed_in(dir.path());
    for (before, after) in [("old", "new"), ("new", "newer")] {
        files.receive(&offer("forgotten"), upload("forgotten")).await.unwrap();
        files.receive(&offer(after), upload(after)).await.unwrap();
        assert_eq!(fs::read_to_string(&files.installed).unwrap(), before);
        files.install(&offer(after).sha256).unwrap();
        assert_eq!(fs::read_to_string(&files.installed).unwrap(), after);
        assert_eq!(fs::metadata(&files.installed).unwrap().permissions().mode() & 0o7777, 0o750);
        assert_eq!(staged_files(dir.path()), ["previous"]);
        assert_eq!(fs::read_to_string(dir.path().join(".swarm-upgrade/previous")).unwrap(), before);
    }
    assert!(files.install(&offer("absent").sha256).is_err());
    assert_eq!(fs::read_to_string(&files.installed).unwrap(), "newer");
}

#[tokio::test]
async fn content_that_differs_from_the_offer_leaves_nothing_behind() {
    let dir = tempfile::tempdir().unwrap();
    let files = installed_in(dir.path());
    let cut = upload("ne").chain(stream::iter([Err(std::io::ErrorKind::ConnectionReset.into())])).boxed();
    let endless = stream::repeat_with(|| Ok("new".into())).boxed();
    let cases = [(upload("wen"), "SHA-256"), (upload("ne"), "3 bytes"), (endless, "3 bytes"), (cut, "cannot receive")];
    for (content, expected) in cases {
        let error = files.receive(&offer("new"), content).await.unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
        assert!(staged_files(dir.path()).is_empty());
    }
}

#[tokio::test]
async fn a_staged_binary_is_verified_again_and_expires() {
    let dir = tempfile::tempdir().unwrap();
    let (files, new) = (installed_in(dir.path()), offer("new"));
    files.receive(&new, upload("new")).await.unwrap();
    files.remove_older_than(STAGED_AGE_MAX);
    files.verify(&new.sha256).await.unwrap();
    fs::write(files.staged(&new.sha256), "rot").unwrap();
    assert!(matches!(files.verify(&new.sha256).await, Err(UpgradeError::Checksum { .. })));
    let file = fs::File::open(files.staged(&new.sha256)).unwrap();
    file.set_modified(std::time::SystemTime::now() - STAGED_AGE_MAX).unwrap();
    files.remove_older_than(STAGED_AGE_MAX);
    assert!(matches!(files.verify(&new.sha256).await, Err(UpgradeError::NotStaged)));
}

#[tokio::test]
async fn files_of_others_are_not_removed_and_their_directories_are_not_used() {
    let dir = tempfile::tempdir().unwrap();
    let (files, new) = (installed_in(dir.path()), offer("new"));
    let (staging, elsewhere) = (dir.path().join(".swarm-upgrade"), dir.path().join("elsewhere"));
    files.receive(&new, upload("new")).await.unwrap();
    fs::write(staging.join("swarm-0.2.0"), "a copy of previous").unwrap();
    files.remove_older_than(Duration::ZERO);
    assert_eq!(staged_files(dir.path()), ["swarm-0.2.0"]);

    fs::write(staging.join("incoming"), "not ours").unwrap();
    let is_left_alone = async || {
        files.remove_older_than(Duration::ZERO);
        let received = files.receive(&new, upload("new")).await;
        matches!(received, Err(UpgradeError::ForeignDirectory { .. })) && staging.join("incoming").exists()
    };
    fs::set_permissions(&staging, fs::Permissions::from_mode(0o777)).unwrap();
    assert!(is_left_alone().await);
    fs::set_permissions(&staging, fs::Permissions::from_mode(0o700)).unwrap();
    fs::rename(&staging, &elsewhere).unwrap();
    std::os::unix::fs::symlink(&elsewhere, &staging).unwrap();
    assert!(is_left_alone().await);
}

#[test]
fn a_host_declines_while_a_restart_would_change_its_configuration() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("daemon.json");
    let flags = crate::daemon::config::tests::flags(&format!("--config-file {}", file.display()));
    fs::write(&file, r#"{"allow-upgrade": true}"#).unwrap();
    let started = crate::daemon::config::apply(&flags).unwrap();
    let check = |text: &str| {
        fs::write(&file, text).unwrap();
        checks::same_configuration(&flags, &started).map_err(|error| error.to_string())
    };
    assert_eq!(check(r#"{"allow-upgrade": true, "log-level": "debug"}"#), Ok(()));
    assert!(check(r#"{"allow-upgrade": true, "data-root": "/moved"}"#).unwrap_err().contains("(data-root)"));
    assert!(check("{}").unwrap_err().contains("(allow-upgrade)"));
    assert!(check("{oops").unwrap_err().contains("could not restart"));
}

#[tokio::test]
async fn a_host_declines_what_it_cannot_install() {
    let dir = tempfile::tempdir().unwrap();
    let (files, new) = (installed_in(dir.path()), offer("new"));
    let foreign = BinaryOffer { architecture: "s390x".to_owned(), ..new.clone() };
    assert!(matches!(checks::fits(dir.path(), &foreign), Err(UpgradeError::Architecture { .. })));
    assert!(matches!(
        checks::fits(dir.path(), &BinaryOffer { size: 1 << 60, ..new }),
        Err(UpgradeError::NoSpace { .. })
    ));
    assert!(matches!(checks::replaceable(&files), Err(UpgradeError::Replaced { .. })));
    checks::unpackaged(&files.installed).await.unwrap();
    prereq::require!("dpkg-query");
    let error = checks::unpackaged("/usr/bin/dpkg-query".as_ref()).await.unwrap_err().to_string();
    assert!(error.contains("belongs to the package dpkg: ") && error.contains("swarm machine upgrade"), "{error}");
}

#[tokio::test]
async fn a_self_check_must_succeed_and_print_a_report() {
    let dir = tempfile::tempdir().unwrap();
    let files = installed_in(dir.path());
    let check = async |script: &str| {
        fs::write(&files.installed, format!("#!/bin/sh\n{script}\n")).unwrap();
        checks::self_check(&files.installed).await
    };
    assert_eq!(check(&format!("echo '{}'", self_check_report())).await.unwrap().version, crate::VERSION);
    assert_eq!(check("echo 'needs GLIBC_9' >&2; exit 1").await.unwrap_err(), "needs GLIBC_9 (exit status: 1)");
    assert_eq!(check("true").await.unwrap_err(), "it is not a swarm binary");
    assert!(check("exec yes").await.unwrap_err().contains("SIGPIPE"));
}
