//! `certs.d` and self-signed certificates.

use super::servers::{RealOptions, RealRegistry};
use super::*;
use std::fs;

/// Certificate and key, with CA:TRUE as from `openssl req -x509`.
fn self_signed(name: &str, until: i32) -> (String, String) {
    let mut params = rcgen::CertificateParams::new([name.to_owned()]).expect("a name");
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    params.not_after = rcgen::date_time_ymd(until, 1, 1);
    let key = rcgen::KeyPair::generate().expect("a key");
    (params.self_signed(&key).expect("signs").pem(), key.serialize_pem())
}

#[tokio::test]
async fn a_self_signed_certificate_is_trusted_once_it_is_in_certs_d_if_name_and_date_are_right() {
    prereq::require!("docker-registry");
    for (host, until, problem) in
        [("127.0.0.1", 3000, None), ("other.lan", 3000, Some("alternative name")), ("127.0.0.1", 2000, Some("renew"))]
    {
        let (certificate, key) = self_signed(host, until);
        let registry =
            RealRegistry::start(RealOptions { tls: Some((certificate.clone(), key)), password: false }).await;
        registry.push("x", "1", &image()).await;
        let root = tempfile::tempdir().expect("tempdir");
        let (_dir, store) =
            quick_store(StoreOptions { certs_dirs: vec![root.path().into()], ..StoreOptions::default() });
        let name = format!("{}/x:1", registry.host);
        pull(&store, &name).await.expect("loopback is insecure, so it is not verified");
        verify_loopback(&store);
        let error = pull(&store, &name).await.expect_err("not trusted").to_string();
        assert!(error.contains(&format!("--insecure-registry {}", registry.host)), "{error}");

        let saved = format!("\u{feff}{}{certificate}", self_signed("first", 3000).0.trim()).replace('\n', " \r\n");
        fs::create_dir(root.path().join(&registry.host)).expect("mkdir");
        let utf16: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write(root.path().join(&registry.host).join("ca.crt"), utf16).expect("write");
        match (pull(&store, &name).await, problem) {
            (Ok(_), None) => {}
            (Err(error), Some(problem)) => assert!(error.to_string().contains(problem), "{error}"),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn bad_files_in_certs_d_are_named_with_a_remedy() {
    let ((certificate, key), (_, other)) = (self_signed("a", 3000), self_signed("b", 3000));
    let read = |files: &[(&str, &str)]| {
        let root = tempfile::tempdir().expect("tempdir");
        fs::create_dir(root.path().join("reg.lan")).expect("mkdir");
        files.iter().for_each(|(name, text)| fs::write(root.path().join("reg.lan").join(name), text).expect("write"));
        let mut found = super::super::Certificates::default();
        let endpoint = super::super::Endpoint { host: "reg.lan".into(), ..Default::default() };
        found.add_registry(root.path(), &endpoint).map(|()| found.identities.len()).map_err(|e| e.to_string())
    };
    assert_eq!(read(&[("a.cert", &certificate), ("a.key", &key), ("README", "text")]), Ok(1));
    let encrypted = key.replace("PRIVATE", "ENCRYPTED PRIVATE");
    let cases: [(&[(&str, &str)], &str); 6] = [
        (&[("a.cert", &certificate)], "rename it to *.crt"),
        (&[("a.key", &key)], "add its client certificate"),
        (&[("a.cert", &certificate), ("a.key", &other)], "not the key of"),
        (&[("a.cert", &certificate), ("a.key", &encrypted)], "passphrase"),
        (&[("ca.crt", &key)], "ca.crt: it contains no certificate"),
        (&[("ca.crt", &certificate[..200])], "certificate 1 is damaged"),
    ];
    for (files, message) in cases {
        let error = read(files).expect_err(message);
        assert!(error.contains(message), "{error}");
    }
}
