//! Token lifetimes, redirects, refusals and rate limits.

use super::servers::{FakeRegistry, Reply};
use super::*;
use crate::image::RegistryAuth;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

fn challenge(host: &str, scope: &str) -> Reply {
    Reply::status(401).header("www-authenticate", format!(r#"Bearer realm="http://{host}/token",scope="{scope}""#))
}

#[tokio::test]
async fn an_old_token_is_replaced_when_it_expires_or_is_rejected() {
    // A 404 does not cause a renewal, so only the lifetime can.
    for (lifetime, status) in [(3600.0, 400), (3600.0, 403), (1e-9, 404)] {
        let generation = Arc::new(AtomicUsize::new(0));
        let current = generation.clone();
        let server = FakeRegistry::with_image(&image(), move |host, asked| {
            let token = current.load(SeqCst);
            if asked.path.starts_with("/token") {
                return Some(Reply::ok(format!(r#"{{"token":"{token}","expires_in":{lifetime}}}"#).into_bytes()));
            }
            match asked.headers.get("authorization") {
                None => Some(challenge(host, "")),
                Some(sent) => (*sent != format!("Bearer {token}")).then(|| Reply::status(status)),
            }
        })
        .await;
        let (_dir, store) = quick_store(StoreOptions::default());
        for _ in 0..2 {
            pull(&store, &format!("{}/x:1", server.host)).await.expect("pulls");
            generation.fetch_add(1, SeqCst);
        }
    }
}

#[tokio::test]
async fn a_redirect_target_gets_a_token_of_its_own_and_no_credentials() {
    let target = FakeRegistry::with_image(&image(), |host, asked| {
        match (asked.path.strip_prefix("/token"), asked.headers.get("authorization").map(String::as_str)) {
            (Some(query), None) if query.contains("elsewhere") => Some(Reply::ok(br#"{"token":"t"}"#.to_vec())),
            (None, None) => Some(challenge(host, "repository:elsewhere:pull")),
            (None, Some("Bearer t")) => None,
            _ => Some(Reply::status(418)),
        }
    })
    .await;
    let to = target.host.clone();
    let front = FakeRegistry::start(move |_, asked| match asked.headers.contains_key("authorization") {
        true => Reply::status(307).header("location", format!("http://{to}/v2/{}", asked.path)),
        false => Reply::status(401),
    })
    .await;
    let (_dir, store) = quick_store(StoreOptions::default());
    let auth = RegistryAuth::basic("ann", "s3cret-word");
    store.pull(&reference(&format!("{}/x:1", front.host)), None, Some(&auth), |_| {}).await.expect("pulls");
    assert_eq!(target.count("/token"), 1);
}

#[tokio::test]
async fn a_refusal_keeps_its_reason_and_a_long_retry_after_is_not_waited_for() {
    let server = FakeRegistry::start(|_, asked| match asked.path.as_str() {
        "x/manifests/seconds" => Reply::status(429).header("retry-after", "3600"),
        "x/manifests/date" => Reply::status(429).header("retry-after", "Fri, 31 Dec 2100 23:59:59 GMT"),
        _ => Reply { status: 403, ..Reply::ok(br#"{"errors":[{"message":"token has expired"}]}"#.to_vec()) },
    })
    .await;
    let (_dir, store) = quick_store(StoreOptions::default());
    for (tag, message) in [("seconds", "rate-limiting"), ("date", "rate-limiting"), ("denied", ": token has expired")] {
        let error = pull(&store, &format!("{}/x:{tag}", server.host)).await.expect_err(tag).to_string();
        assert!(error.contains(message) && server.count(tag) == 1, "{error}");
    }
}
