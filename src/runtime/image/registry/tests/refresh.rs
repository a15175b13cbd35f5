//! The check of a tag before a task starts.

use super::servers::{FakeRegistry, RealOptions, RealRegistry, Reply};
use super::*;
use crate::image::Digest;
use std::sync::atomic::{AtomicU16, Ordering::SeqCst};

#[tokio::test]
async fn a_moved_tag_is_pulled_and_a_stopped_registry_leaves_the_local_image() {
    prereq::require!("docker-registry");
    let registry = RealRegistry::start(RealOptions::default()).await;
    let (_dir, store) = quick_store(StoreOptions::default());
    let (name, next) = (reference(&format!("{}/x:1", registry.host)), TestImage::new(vec![], ""));
    let id = async |group: &str| store.refresh(&name, None, group, drop).await.expect("an image").id;
    registry.push("x", "1", &image()).await;
    assert_eq!(id("a").await, image().id());
    registry.push("x", "1", &next).await;
    assert_eq!(id("b").await, next.id());
    drop(registry);
    assert_eq!(id("c").await, next.id());
}

#[tokio::test]
async fn replicas_share_one_head_request_and_no_response_fails_them() {
    let status = Arc::new(AtomicU16::new(200));
    let (wanted, digest) = (status.clone(), Digest::sha256(&image().for_registry().0).to_string());
    let server = FakeRegistry::with_image(&image(), move |_, asked| {
        (asked.method == "HEAD").then(|| match wanted.load(SeqCst) {
            0 => Reply { after: Duration::from_secs(3600), ..Reply::status(200) },
            status => Reply::status(status).header("docker-content-digest", digest.clone()),
        })
    })
    .await;
    let (_dir, store) = quick_store(StoreOptions::default());
    let name = reference(&format!("{}/x:1", server.host));
    for requests in [1, 2] {
        store.pull(&name, None, None, drop).await.expect("pulls");
        assert_eq!(server.count("manifests"), requests, "one GET, then one HEAD");
    }
    for code in [200, 401, 403, 404, 429, 503] {
        status.store(code, SeqCst);
        let (before, group) = (server.count(""), code.to_string());
        let replicas = (0..100).map(|_| store.refresh(&name, None, &group, drop));
        futures_util::future::try_join_all(replicas).await.expect("the local image");
        assert_eq!(server.count("") - before, 1, "{code}");
    }
    status.store(0, SeqCst);
    assert_eq!(store.check_tag(&name, None, "silent", Duration::from_millis(20)).await, None);
}
