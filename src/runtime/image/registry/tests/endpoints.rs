//! Insecure registries and mirrors.

use super::servers::{FakeRegistry, Reply};
use super::*;
use crate::image::{RegistryAuth, RegistrySettings};

fn strings(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

#[test]
fn insecure_registries_match_by_name_and_by_subnet() {
    let listed = strings(&["HTTP://Reg.lan:5000/", "10.1.2.3/16", "2001:db8::1", "registry-1.docker.io"]);
    let settings = RegistrySettings::parse(&listed, &[]).expect("valid");
    let addresses = ["192.0.2.1:0", "10.1.0.9:0"].map(|text| text.parse().expect("an address"));
    let endpoint =
        |host| settings.endpoint_with(host, |name| addresses.into_iter().filter(|_| name == "in.lan").collect());
    for host in ["reg.lan:5000", "10.1.9.9:443", "[2001:db8::1]", "127.9.9.9", "[::1]:5000", "in.lan:1"] {
        assert!(endpoint(host).insecure, "{host}");
    }
    for host in ["reg.lan", "10.2.0.1", "localhost.example", "registry-1.docker.io"] {
        assert!(!endpoint(host).insecure, "{host}");
    }
    assert_eq!(endpoint("in.lan").addresses, addresses[1..]);
    for bad in ["", "ftp://a", "a/b", "10.0.0.0/33", "a:70000", "-a", "*.lan"] {
        assert!(RegistrySettings::parse(&strings(&[bad]), &[]).is_err(), "{bad}");
    }
    for bad in ["mirror.lan", "ftp://a", "https://a?b", "https://ann:s3cret@a"] {
        let error = RegistrySettings::parse(&[], &strings(&[bad])).expect_err(bad).to_string();
        assert!(!error.contains("s3cret"), "{error}");
    }
}

#[tokio::test]
async fn an_invalid_insecure_registry_is_skipped_at_the_start() {
    let insecure_registries = strings(&["reg.lan/team", "", "reg.lan:5000", "*.lan"]);
    let (_dir, store) = quick_store(StoreOptions { insecure_registries, ..StoreOptions::default() });
    assert_eq!(store.registry_settings().insecure(), ["reg.lan:5000", "::1/128", "127.0.0.0/8"]);
}

#[tokio::test]
async fn mirrors_are_tried_in_order_below_their_path_and_then_the_hub() {
    let (manifest, blobs) = image().for_registry();
    let served = manifest.clone();
    let without_blobs = FakeRegistry::start(move |_, asked| {
        assert!(!asked.headers.contains_key("authorization"));
        if asked.path == "/hub/v2/library/x/manifests/1" { Reply::ok(served.clone()) } else { Reply::status(404) }
    })
    .await;
    let hub = FakeRegistry::start(move |_, asked| {
        let blob = asked.path.strip_prefix("library/x/blobs/").and_then(|digest| blobs.get(digest));
        Reply::ok(blob.unwrap_or(&manifest).clone())
    })
    .await;
    let mirrors = vec![format!("http://{}/hub/", without_blobs.host)];
    let (_dir, store) = quick_store(StoreOptions { mirrors, ..StoreOptions::default() });
    super::super::lock(&store.inner.registries.settings).hub = hub.host.clone();
    let auth = RegistryAuth::basic("ann", "s3cret-word");
    store.pull(&reference("x:1"), None, Some(&auth), |_| {}).await.expect("pulls");
    assert_eq!((without_blobs.count("/hub/v2/library/x/blobs/"), hub.count("manifests")), (1, 1));
}

#[tokio::test]
async fn a_refused_connection_is_not_retried_and_a_failed_lookup_reports_no_progress() {
    let server = FakeRegistry::start(|_, _| Reply::status(404)).await;
    let hour = Duration::from_secs(3600);
    let retry = RetryPolicy { first_wait: hour, wait_max: hour, ..RetryPolicy::default() };
    let dir = tempfile::tempdir().expect("tempdir");
    let store = ImageStore::open(dir.path(), StoreOptions { retry, ..StoreOptions::default() }).expect("opens");
    // Bound and not listening.
    let closed = tokio::net::TcpSocket::new_v4().expect("a socket");
    closed.bind(([127, 0, 0, 1], 0).into()).expect("bind");
    for host in [closed.local_addr().expect("bound").to_string(), server.host.clone()] {
        let (steps, name) = (Steps::default(), reference(&format!("{host}/x:1")));
        let pulled = tokio::time::timeout(Duration::from_secs(60), store.pull(&name, None, None, steps.sink())).await;
        pulled.expect("no retry").expect_err("fails");
        assert_eq!(steps.states(), []);
    }
}
