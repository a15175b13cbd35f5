//! What is pushed is pulled again as it was.

use super::servers::{Asked, FakeRegistry, PASSWORD, RealOptions, RealRegistry, Reply, USER};
use super::*;
use crate::image::digest::Digest;
use crate::image::{PushState, Pushed, RegistryAuth};
use std::collections::BTreeMap;

/// Pushes `name`, and gives what was told of layers.
async fn push(
    store: &ImageStore,
    name: &str,
    auth: Option<&RegistryAuth>,
) -> Result<(Pushed, Vec<PushState>), ImageError> {
    let told: Arc<Mutex<Vec<PushState>>> = Arc::default();
    let steps = told.clone();
    let pushed = store.push(&reference(name), auth, move |step| steps.lock().expect("lock").push(step.state)).await?;
    let mut told = told.lock().expect("lock").clone();
    told.retain(|state| !matches!(state, PushState::Preparing | PushState::Pushing { .. }));
    Ok((pushed, told))
}

/// A store with the image under that name, from an archive.
fn loaded(name: &str) -> (TempDir, ImageStore) {
    let (dir, store) = quick_store(StoreOptions::default());
    store.load(&image().docker_save(&[name])[..]).expect("loads");
    (dir, store)
}

#[tokio::test]
async fn a_loaded_image_is_pushed_and_runs_elsewhere_with_the_same_id() {
    prereq::require!("docker-registry");
    let registry = RealRegistry::start(RealOptions::default()).await;
    let name = format!("{}/team/x:1", registry.host);
    let (_dir, store) = loaded(&name);
    let (pushed, told) = push(&store, &name, None).await.expect("pushes");
    assert_eq!(told, [PushState::Pushed, PushState::Pushed]);
    assert_eq!(
        store.inspect(&name).expect("there").repo_digests,
        [format!("{}/team/x@{}", registry.host, pushed.digest)]
    );

    let (_other_dir, other) = quick_store(StoreOptions::default());
    let pulled = pull(&other, &format!("{}/team/x@{}", registry.host, pushed.digest)).await.expect("pulls");
    assert_eq!(pulled.id, image().id());
    let root = other.prepare("c", &pulled).expect("mounts");
    assert_eq!(std::fs::read_to_string(root.path.join("etc/name")).expect("read"), "top");
    other.release("c").expect("releases");

    let (again, told) = push(&store, &name, None).await.expect("pushes again");
    assert_eq!((again, told), (pushed.clone(), vec![PushState::Exists, PushState::Exists]));
    let second = format!("{}/own/y:2", registry.host);
    store.tag(&name, &reference(&second)).expect("tags");
    let (mounted, told) = push(&store, &second, None).await.expect("pushes to another repository");
    let from = || PushState::Mounted { from: "team/x".to_owned() };
    assert_eq!((mounted, told), (pushed, vec![from(), from()]));
}

#[tokio::test]
async fn a_pulled_image_keeps_its_digest_where_the_registry_has_its_layers() {
    prereq::require!("docker-registry");
    let registry = RealRegistry::start(RealOptions::default()).await;
    let digest = registry.push("team/x", "1", &image()).await;
    let (_dir, store) = quick_store(StoreOptions::default());
    let name = format!("{}/team/x:1", registry.host);
    pull(&store, &name).await.expect("pulls");
    let copy = format!("{}/copy:1", registry.host);
    store.tag(&name, &reference(&copy)).expect("tags");
    let (pushed, told) = push(&store, &copy, None).await.expect("pushes");
    assert_eq!(pushed.digest, digest);
    assert!(told.iter().all(|state| matches!(state, PushState::Mounted { .. })), "{told:?}");

    // Another registry has nothing of it: packed anew, it is the same image.
    let elsewhere = RealRegistry::start(RealOptions::default()).await;
    let far = format!("{}/copy:1", elsewhere.host);
    store.tag(&name, &reference(&far)).expect("tags");
    let (_, told) = push(&store, &far, None).await.expect("pushes");
    assert_eq!(told, [PushState::Pushed, PushState::Pushed]);
    let (_other_dir, other) = quick_store(StoreOptions::default());
    assert_eq!(pull(&other, &far).await.expect("pulls").id, image().id());
}

#[tokio::test]
async fn pushing_needs_the_right_password_and_an_image() {
    prereq::require!("docker-registry");
    let registry = RealRegistry::start(RealOptions { password: true, ..RealOptions::default() }).await;
    let name = format!("{}/x:1", registry.host);
    let (_dir, store) = loaded(&name);
    let error = push(&store, &name, None).await.expect_err("anonymous");
    assert_eq!(
        error.to_string(),
        format!("registry {} refused {name}: log in first, or check the name", registry.host)
    );
    let wrong = RegistryAuth::basic(USER, "guess");
    assert!(matches!(push(&store, &name, Some(&wrong)).await, Err(ImageError::Unauthorized { .. })));
    push(&store, &name, Some(&RegistryAuth::basic(USER, PASSWORD))).await.expect("pushes");
    let error = push(&store, &format!("{}/x:2", registry.host), None).await.expect_err("not here");
    assert!(matches!(error, ImageError::NotFound { .. }), "{error}");
}

/// Takes uploads into memory. A large one stops in the middle once; `forgets` it then, or tells how much it has.
async fn takes_half(forgets: bool) -> (FakeRegistry, Arc<Mutex<BTreeMap<String, Vec<u8>>>>) {
    let uploads: Arc<Mutex<BTreeMap<String, Vec<u8>>>> = Arc::default();
    let (held, stopped) = (uploads.clone(), Mutex::new(false));
    let server = FakeRegistry::start(move |_, asked: &Asked| {
        let mut held = held.lock().expect("lock");
        let (path, query) = asked.path.split_once('?').unwrap_or((&asked.path, ""));
        match asked.method.as_str() {
            "HEAD" => Reply::status(404),
            "POST" => {
                let place = format!("/v2/x/blobs/uploads/{}", held.len());
                held.insert(place.clone(), Vec::new());
                Reply::status(202).header("location", place)
            }
            "PATCH" => {
                let upload = held.get_mut(&format!("/v2/{path}")).expect("begun");
                let mut stopped = stopped.lock().expect("lock");
                if asked.body.len() > 500 && !*stopped {
                    *stopped = true;
                    upload.extend_from_slice(&asked.body[..asked.body.len() / 2]);
                    return Reply::status(503);
                }
                let from = asked.headers.get("content-range").and_then(|range| range.split('-').next()?.parse().ok());
                assert_eq!(from.unwrap_or(0), upload.len(), "it goes on where it stopped");
                upload.extend_from_slice(&asked.body);
                Reply::status(202).header("location", format!("/v2/{path}"))
            }
            "GET" if forgets => Reply::status(404),
            "GET" => Reply::status(204).header("range", format!("0-{}", held[&format!("/v2/{path}")].len() - 1)),
            "PUT" if path == "x/manifests/1" => Reply::status(201),
            "PUT" => {
                let digest = Digest::sha256(&held[&format!("/v2/{path}")]);
                assert_eq!(query, format!("digest={}", digest.as_str().replace(':', "%3A")), "all of it came");
                Reply::status(201)
            }
            other => panic!("{other}"),
        }
    })
    .await;
    (server, uploads)
}

#[tokio::test]
async fn an_interrupted_upload_goes_on_where_it_stopped_or_begins_anew() {
    for (forgets, uploads) in [(false, 3), (true, 4)] {
        let (server, held) = takes_half(forgets).await;
        let name = format!("{}/x:1", server.host);
        let (_dir, store) = loaded(&name);
        let (_, told) = push(&store, &name, None).await.expect("pushes");
        assert_eq!(told.iter().filter(|state| matches!(state, PushState::Retrying { .. })).count(), 1, "{told:?}");
        assert_eq!(held.lock().expect("lock").len(), uploads, "two layers and a configuration");
    }
}

/// Takes uploads, and closes each as `close` says, by how often it was asked to before.
async fn closes(close: impl Fn(usize) -> Reply + Send + Sync + 'static) -> FakeRegistry {
    let closed: Mutex<std::collections::BTreeSet<String>> = Mutex::default();
    FakeRegistry::start(move |_, asked: &Asked| {
        let (path, query) = asked.path.split_once('?').unwrap_or((&asked.path, ""));
        match asked.method.as_str() {
            "HEAD" => {
                let digest = path.rsplit('/').next().unwrap_or_default().replace(':', "%3A");
                let there = closed.lock().expect("lock").contains(&format!("digest={digest}"));
                Reply::status(if there { 200 } else { 404 })
            }
            "POST" => Reply::status(202).header("location", format!("/v2/x/blobs/uploads/{}", asked.before)),
            "PATCH" => Reply::status(202).header("location", format!("/v2/{path}")),
            "GET" => Reply::status(404),
            "PUT" if path == "x/manifests/1" => Reply::status(201),
            "PUT" => {
                closed.lock().expect("lock").insert(query.to_owned());
                close(asked.before)
            }
            other => panic!("{other}"),
        }
    })
    .await
}

#[tokio::test]
async fn a_registry_may_take_its_time_to_check_what_was_uploaded() {
    let answer_max = Duration::from_millis(300);
    let server = closes(move |_| Reply { after: answer_max * 2, ..Reply::status(201) }).await;
    let name = format!("{}/x:1", server.host);
    let retry = RetryPolicy { answer_max, ..RetryPolicy::default() };
    let (_dir, store) = quick_store(StoreOptions { retry, ..StoreOptions::default() });
    store.load(&image().docker_save(&[&name])[..]).expect("loads");
    let (_, told) = push(&store, &name, None).await.expect("pushes");
    assert_eq!(told, [PushState::Pushed, PushState::Pushed]);
}

#[tokio::test]
async fn what_the_registry_has_is_not_sent_again_because_its_answer_was_lost() {
    let server = closes(|_| Reply::status(503)).await;
    let name = format!("{}/x:1", server.host);
    let (_dir, store) = loaded(&name);
    push(&store, &name, None).await.expect("pushes");
    assert_eq!(server.count("digest="), 3, "each of the three is closed once");
}

#[tokio::test]
async fn nothing_is_sent_of_a_damaged_layer() {
    let server = FakeRegistry::start(|_, asked| {
        assert_ne!(asked.method, "PATCH", "something was sent");
        Reply::status(404)
    })
    .await;
    let name = format!("{}/x:1", server.host);
    let (_dir, store) = loaded(&name);
    let chain = crate::image::digest::chain_ids(&store.inspect(&name).expect("there").diff_ids);
    for layer in &chain {
        std::fs::write(store.inner.layers.diff_dir(layer).join("etc/name"), "other").expect("damage");
    }
    assert!(matches!(push(&store, &name, None).await, Err(ImageError::Damaged { .. })));
    // The other layer may be read at this moment: that thread ends by itself, and takes its file with it.
    let left = || std::fs::read_dir(&store.inner.tmp).expect("list").count();
    let emptied = async {
        while left() > 0 {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(20), emptied).await.expect("nothing is left behind");
}
