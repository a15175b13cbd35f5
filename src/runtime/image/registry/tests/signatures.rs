//! Finding signatures, for what docker-registry cannot show: the referrers API, mirrors and limits.

use super::servers::{FakeRegistry, Reply};
use super::*;
use crate::image::Digest;
use serde_json::{Value, json};
use swarm_model::image_policy::Signature;

const BUNDLE: &str = "application/vnd.dev.sigstore.bundle.v0.3+json";
const ENVELOPE: &[u8] = br#"{"dsseEnvelope": {"payload": "e30=", "signatures": [{"sig": "AA=="}]}}"#;

fn reply(body: &Value) -> Reply {
    Reply::ok(body.to_string().into_bytes())
}

fn referrer(name: &str, kind: &str) -> Value {
    json!({ "digest": Digest::sha256(name.as_bytes()), "artifactType": kind })
}

/// Its referrers API has `pages`, and every referrer is a bundle.
async fn registry(pages: Vec<Vec<Value>>) -> FakeRegistry {
    FakeRegistry::start(move |_, asked| match asked.path.split('/').rev().nth(1) {
        Some("referrers") => {
            let page = asked.path.split_once("?page=").map_or(0, |(_, page)| page.parse().expect("a number"));
            let reply = reply(&json!({ "manifests": pages[page] }));
            let next = format!("</v2/elsewhere?page={}>; rel=\"next\"", page + 1);
            if page + 1 < pages.len() { reply.header("link", next) } else { reply }
        }
        Some("manifests") if asked.path.contains("sha256:") => {
            reply(&json!({ "layers": [{ "mediaType": BUNDLE, "digest": Digest::sha256(ENVELOPE), "size": 1 }] }))
        }
        Some("blobs") => Reply::ok(ENVELOPE.to_vec()),
        _ => Reply::status(404),
    })
    .await
}

async fn fetch(store: &ImageStore, name: &str) -> crate::image::FoundSignatures {
    store.fetch_signatures(&reference(name), &Digest::sha256(b"image"), None).await
}

#[tokio::test]
async fn the_referrers_api_is_read_page_by_page_without_downloading_other_artifacts() {
    let mut attestation = referrer("attestation", BUNDLE);
    attestation["annotations"] = json!({ "dev.sigstore.bundle.predicateType": "https://slsa.dev/provenance/v1" });
    let first = vec![referrer("sbom", "application/spdx+json"), attestation];
    let server = registry(vec![first, vec![referrer("signature", BUNDLE)]]).await;
    let (_dir, store) = quick_store(StoreOptions::default());
    let found = fetch(&store, &format!("{}/x", server.host)).await;
    assert_eq!((found.signatures, server.count("manifests/sha256:")), (Signature::of_bundle(ENVELOPE), 1));
}

#[tokio::test]
async fn pages_and_referrers_are_bounded() {
    let server = registry(vec![vec![referrer("signature", BUNDLE); 100]; 10]).await;
    let (_dir, store) = quick_store(StoreOptions::default());
    let found = fetch(&store, &format!("{}/x", server.host)).await;
    assert_eq!((found.signatures.len(), server.count("referrers")), (32, 4));
}

#[tokio::test]
async fn a_mirror_without_signatures_leads_on_and_a_failure_is_not_taken_for_none() {
    let (mirror, hub) = (registry(vec![Vec::new()]).await, registry(vec![vec![referrer("a", BUNDLE)]]).await);
    let mirrors = vec![format!("http://{}", mirror.host)];
    let (_dir, store) = quick_store(StoreOptions { mirrors, ..StoreOptions::default() });
    super::super::lock(&store.inner.registries.settings).hub.clone_from(&hub.host);
    assert_eq!((fetch(&store, "x").await.signatures.len(), mirror.count("referrers")), (1, 1));

    let unsigned = fetch(&store, &format!("{}/x", mirror.host)).await;
    assert!(unsigned.signatures.is_empty() && unsigned.error.is_none());
    let broken = FakeRegistry::start(|_, _| Reply::status(500)).await;
    assert!(fetch(&store, &format!("{}/x", broken.host)).await.error.is_some());
}
