//! The check of a tag before a task starts.

use super::servers::{FakeRegistry, RealOptions, RealRegistry, Reply};
use super::*;
use crate::image::Digest;
use std::sync::atomic::{AtomicU16, Ordering::SeqCst};

#[tokio::test]
async fn a_moved_tag_is_noticed_and_a_stopped_registry_gives_no_digest() {
    prereq::require!("docker-registry");
    let registry = RealRegistry::start(RealOptions::default()).await;
    let (_dir, store) = quick_store(StoreOptions::default());
    let (name, next) = (reference(&format!("{}/x:1", registry.host)), TestImage::new(vec![], ""));
    for (group, image) in [("a", image()), ("b", next)] {
        let pushed = registry.push("x", "1", &image).await;
        assert_eq!(store.check_tag(&name, None, group, Duration::from_secs(60)).await, Some(Some(pushed)));
    }
    drop(registry);
    assert_eq!(store.current_digest(&name, None, "c").await, None);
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
        let replicas = (0..100).map(|_| store.check_tag(&name, None, &group, Duration::from_secs(60)));
        let digests = futures_util::future::join_all(replicas).await;
        assert!(digests.iter().all(|digest| digest.clone().flatten().is_some() == (code == 200)), "{code}");
        assert_eq!(server.count("") - before, 1, "{code}");
    }
    status.store(0, SeqCst);
    assert_eq!(store.check_tag(&name, None, "silent", Duration::from_millis(20)).await, None);
}
