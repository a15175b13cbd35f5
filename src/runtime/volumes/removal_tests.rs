//! A caller may give up at any await, as when a client is interrupted. The work on the disk goes on then.

use super::*;
use futures_util::FutureExt;
use std::fs;
use std::sync::mpsc;

/// Runs `test` with one blocking thread, so that it can keep queued work from beginning.
fn with_one_blocking_thread(test: impl AsyncFnOnce(Volumes)) {
    let dir = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().max_blocking_threads(1).build().unwrap();
    runtime.block_on(async { test(Volumes::open(dir.path()).await.unwrap()).await });
}

async fn create(volumes: &Volumes) -> Result<Volume> {
    volumes.create("v", BTreeMap::new(), BTreeMap::new()).await
}

#[test]
fn the_lock_stays_with_the_work_of_a_caller_that_gave_up() {
    with_one_blocking_thread(async |volumes| {
        let mut unlocked = Vec::new();
        for (call, future) in [
            ("create", create(&volumes).map(drop).boxed_local()),
            (
                "populate",
                volumes.populate("v", &volumes.dir, Path::new("/none"), IdMap(None), |_| false).map(drop).boxed_local(),
            ),
            ("remove", volumes.remove("v").map(drop).boxed_local()),
        ] {
            let (release, released) = mpsc::channel::<()>();
            tokio::task::spawn_blocking(move || released.recv());
            assert!(future.now_or_never().is_none());
            unlocked.extend(volumes.changing.of("v").try_lock_owned().is_ok().then_some(call));
            drop(release);
            tokio::task::spawn_blocking(|| ()).await.unwrap();
        }
        assert_eq!(unlocked, [""; 0]);
    });
}

#[tokio::test]
async fn a_volume_that_is_created_during_an_interrupted_removal_gets_nothing_of_the_old_one() {
    let dir = tempfile::tempdir().unwrap();
    let volumes = Volumes::open(dir.path()).await.unwrap();
    let data = create(&volumes).await.unwrap().mountpoint;
    fs::write(data.join("old"), "").unwrap();
    (0..20_000).for_each(|number| fs::hard_link(data.join("old"), data.join(number.to_string())).unwrap());
    let has_begun = async {
        while volumes.read("v").is_ok() {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        removed = volumes.remove("v") => removed.unwrap(),
        () = has_begun => {}
    }
    create(&volumes).await.unwrap();
    assert_eq!(fs::read_dir(&data).unwrap().count(), 0);
}
