//! Credentials, checked by the registry itself.

use super::servers::{FakeRegistry, PASSWORD, RealOptions, RealRegistry, Reply, USER};
use super::*;
use crate::image::RegistryAuth;
use swarm_model::Sensitive;

#[tokio::test]
async fn a_registry_says_whether_it_takes_a_password() {
    prereq::require!("docker-registry");
    let registry = RealRegistry::start(RealOptions { password: true, ..RealOptions::default() }).await;
    let (_dir, store) = quick_store(StoreOptions::default());
    let address = format!("http://{}/v2/", registry.host);
    for server in [&registry.host, &address] {
        assert_eq!(store.log_in(server, &RegistryAuth::basic(USER, PASSWORD)).await.expect("right"), None);
        let error = store.log_in(server, &RegistryAuth::basic(USER, "guess")).await.expect_err("wrong");
        assert_eq!(error.to_string(), format!("registry {} refused the login: wrong credentials", registry.host));
    }
}

/// Its token service gives an identity token for ann's password, and takes that for what is pulled.
#[tokio::test]
async fn an_identity_token_stands_in_for_the_password() {
    let server = FakeRegistry::with_image(&image(), |host, asked| {
        let login = asked.headers.get("authorization").map(String::as_str).unwrap_or_default();
        if asked.path.starts_with("/token") {
            let form = String::from_utf8_lossy(&asked.body).into_owned();
            return Some(match (asked.method.as_str(), login) {
                ("GET", "Basic YW5uOnMzY3JldC13b3Jk") if asked.path.contains("offline_token=true") => {
                    Reply::ok(br#"{"token":"short","refresh_token":"lasting"}"#.to_vec())
                }
                ("POST", "") if form.contains("grant_type=refresh_token&refresh_token=lasting&service=test") => {
                    assert!(form.contains("scope=repository%3Ax%3Apull"), "{form}");
                    Reply::ok(br#"{"access_token":"short"}"#.to_vec())
                }
                _ => Reply::status(401),
            });
        }
        let challenge = format!(r#"Bearer realm="http://{host}/token",service="test""#);
        match login {
            "Bearer short" if asked.path.is_empty() => Some(Reply::ok(Vec::new())),
            "Bearer short" => None,
            _ => Some(Reply::status(401).header("www-authenticate", challenge)),
        }
    })
    .await;
    let (_dir, store) = quick_store(StoreOptions::default());
    let identity = store.log_in(&server.host, &RegistryAuth::basic("ann", "s3cret-word")).await.expect("right");
    assert_eq!(identity, Some(Sensitive::new("lasting".to_owned())));
    let name = reference(&format!("{}/x:1", server.host));
    let auth = RegistryAuth::Identity(Sensitive::new("lasting".to_owned()));
    assert_eq!(store.pull(&name, None, Some(&auth), |_| {}).await.expect("pulls").id, image().id());
    let wrong = RegistryAuth::Identity(Sensitive::new("old".to_owned()));
    let error = store.pull(&name, None, Some(&wrong), |_| {}).await.expect_err("refused");
    assert!(matches!(error, ImageError::Unauthorized { .. }), "{error}");
}

#[tokio::test]
async fn a_password_is_not_sent_in_plain_text_because_a_registry_says_so() {
    let server = FakeRegistry::start(|_, asked| {
        assert!(!asked.headers.contains_key("authorization"), "the password was sent");
        Reply::status(401).header("www-authenticate", r#"Bearer realm="ftp://127.0.0.1/token",service="x""#)
    })
    .await;
    let (_dir, store) = quick_store(StoreOptions::default());
    let error = store.log_in(&server.host, &RegistryAuth::basic("ann", "s3cret-word")).await.expect_err("refused");
    assert!(error.to_string().contains("in plain text") && !error.to_string().contains("s3cret"), "{error}");
}
