use super::servers::{FakeRegistry, Reply};
use super::*;
use crate::image::Digest;
use serde_json::json;

fn index(amd64: &str, arm64: &str) -> Vec<u8> {
    let entries = [("amd64", amd64), ("arm64", arm64)].map(|(architecture, content)| {
        json!({ "digest": Digest::sha256(content.as_bytes()), "size": 1, "platform": { "os": "linux", "architecture": architecture } })
    });
    json!({ "schemaVersion": 2, "manifests": entries }).to_string().into_bytes()
}

/// Its tag has moved for arm64. The two statuses are those of HEAD and of GET.
async fn registry() -> (FakeRegistry, Reference, Arc<Mutex<[u16; 2]>>) {
    let statuses = Arc::new(Mutex::new([200, 200]));
    let shared = statuses.clone();
    let server = FakeRegistry::start(move |_, asked| {
        let is_asked = |it: &Vec<u8>| asked.path.ends_with("/1") || asked.path.ends_with(Digest::sha256(it).as_str());
        let found = [index("a", "new"), index("a", "old")].into_iter().find(is_asked);
        match (shared.lock().unwrap()[usize::from(asked.method == "GET")], found) {
            (200, Some(body)) => {
                Reply::ok(body.clone()).header("docker-content-digest", Digest::sha256(&body).as_str())
            }
            (200, None) => Reply::status(404),
            (status, _) => Reply::status(status),
        }
    })
    .await;
    let tag = reference(&format!("{}/x:1", server.host));
    (server, tag, statuses)
}

#[tokio::test]
async fn an_unchanged_tag_resolves_with_a_spent_pull_limit_but_not_without_access() {
    let ((_server, tag, statuses), (_dir, store)) = (registry().await, quick_store(StoreOptions::default()));
    let first = store.resolve(&tag, None).await.unwrap();
    *statuses.lock().unwrap() = [200, 429];
    assert_eq!(store.resolve(&tag, None).await.unwrap(), first);
    *statuses.lock().unwrap() = [403, 403];
    assert!(store.resolve(&tag.pinned(first.digest), None).await.is_err());
}

#[tokio::test]
async fn a_tag_has_moved_only_for_the_architectures_whose_image_changed() {
    let ((_server, tag, statuses), (_dir, store)) = (registry().await, quick_store(StoreOptions::default()));
    let [old, new, deleted] = ["old", "new", "deleted"].map(|it| Digest::sha256(&index("a", it)));
    let moved = async |pinned, architecture: &str| store.moved_to(&tag, pinned, &[architecture.to_owned()], None).await;
    assert_eq!(moved(&new, "aarch64").await.unwrap(), None);
    assert_eq!(moved(&old, "x86_64").await.unwrap(), None);
    assert_eq!(moved(&old, "aarch64").await.unwrap().as_ref(), Some(&new));
    assert_eq!(moved(&deleted, "x86_64").await.unwrap().as_ref(), Some(&new));
    for status in [401, 404, 429] {
        *statuses.lock().unwrap() = [status; 2];
        assert!(moved(&new, "x86_64").await.is_err(), "{status}");
    }
}

#[tokio::test]
async fn lookups_in_turn_share_one_refusal_and_succeed_when_the_limit_has_passed() {
    let ((server, tag, statuses), (_dir, store)) = (registry().await, quick_store(StoreOptions::default()));
    let in_turn = || futures_util::future::join_all((0..5).map(|_| store.resolve_in_turn(&tag, None)));
    *statuses.lock().unwrap() = [429; 2];
    assert!(in_turn().await.iter().all(|result| matches!(result, Err(ImageError::RateLimited { .. }))));
    assert_eq!(server.count("/manifests/1"), 3, "only the first lookup makes its attempts");
    *statuses.lock().unwrap() = [200; 2];
    assert!(in_turn().await.iter().all(Result::is_ok));
}
