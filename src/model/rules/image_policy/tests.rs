use super::*;
use crate::Sensitive;
use crate::model::SigningKey;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;
use std::time::Duration;

/// Written by `cosign generate-key-pair`.
const PEM: &str = "\
-----BEGIN PUBLIC KEY-----
MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEYo2VY16lle4KOgKDxWyk+CigT+Qs
l5pQoODhIWJVGwUBgVc4qaaQMqs0aUx+TfD+GIasoQZT+f75zx9JFnvk/w==
-----END PUBLIC KEY-----
";

fn key(seed: u8) -> SigningKey {
    let mut key = parse_keys(PEM.as_bytes()).unwrap().remove(0);
    key.der[90] = seed;
    key
}

fn rule(pattern: &str, mode: ImageRuleMode) -> ImageRule {
    ImageRule {
        pattern: pattern.to_owned(),
        mode,
        keys: mode.checks_signatures().then(|| key(1)).into_iter().collect(),
    }
}

fn policy(patterns: &[&str]) -> ImagePolicy {
    let mut policy = ImagePolicy::default();
    patterns.iter().for_each(|pattern| policy.set_rule(rule(pattern, ImageRuleMode::Enforce)).unwrap());
    policy
}

fn hook(url: &str, token: &str) -> AdmissionHook {
    let (url, token) = (url.to_owned(), Sensitive::new(token.to_owned()));
    AdmissionHook { url, token, patterns: Vec::new(), timeout: HOOK_TIMEOUT_DEFAULT, fail_open: false }
}

#[test]
fn every_spelling_of_a_name_has_one_normal_form() {
    let hub =
        ["redis", "library/redis", "docker.io/redis", "Docker.IO:443/redis", "registry-1.docker.io/library/redis"];
    for (normal, spellings) in [
        ("docker.io/library/redis", &hub[..]),
        ("docker.io/acme/app", &["acme/app", "index.docker.io/acme/app"]),
        ("r.example/a/b", &["R.Example/a/b", "r.example:443/a/b", "r.example:80/a/b", "r.example:0443/a/b"]),
        ("r.example:5000/a", &["r.example:05000/a"]),
        ("[::1]:5000/a", &["[0:0::1]:5000/a"]),
        ("[::1]/a", &["[::1]:443/a"]),
        ("host:443/a", &["host:80/a"]),
    ] {
        for name in spellings.iter().chain([&normal]) {
            assert_eq!(parse_pattern(name).as_deref(), Ok(normal), "{name}");
            for suffix in ["", ":7", "@sha256:0a", ":7@sha256:0a"] {
                assert_eq!(repository(&format!("{name}{suffix}")).as_deref(), Some(normal), "{name}{suffix}");
            }
        }
    }
    assert_eq!(repository("Host/a").as_deref(), Some("host:443/a"));
    assert_eq!(repository(&format!("sha256:{}", "a".repeat(64))), None);
}

#[test]
fn a_pattern_is_a_repository_a_prefix_or_everything() {
    for (text, normal) in
        [("*", "*"), ("docker.io/*", "docker.io/*"), ("acme/*", "docker.io/acme/*"), ("a/x/x", "docker.io/a/x/x")]
    {
        assert_eq!(parse_pattern(text).as_deref(), Ok(normal));
    }
    for text in ["redis:7", "r.example/a:*", "r.example/a@sha256:0a"] {
        assert!(matches!(parse_pattern(text), Err(PatternError::Tagged { .. })), "{text}");
    }
    for text in ["r.example", "r.example:5000", "localhost:5000"] {
        assert!(matches!(parse_pattern(text), Err(PatternError::Registry { .. })), "{text}");
    }
    for text in ["", "/*", "**", "a*", "*/a", "a/*/b", "*.example/*", "a/**", "a/B", "https://r.example/a", "a b", "a/"]
    {
        assert!(matches!(parse_pattern(text), Err(PatternError::Malformed { .. })), "{text}");
    }
}

#[test]
fn the_most_specific_rule_applies() {
    let all = policy(&["r.example/team/a", "*", "r.example/team/*", "r.example/*"]);
    for (image, pattern) in [
        ("r.example/team/a:1", "r.example/team/a"),
        ("r.example/team/a/b", "r.example/team/*"),
        ("r.example/team/ab", "r.example/team/*"),
        ("r.example/team", "r.example/*"),
        ("r.example/teams/a", "r.example/*"),
        ("r.example.org/team/a", "*"),
        ("r.example:5000/team/a", "*"),
        (&"a".repeat(64), "*"),
    ] {
        assert_eq!(all.rule_for(image).unwrap().pattern, pattern, "{image}");
    }
    assert_eq!(policy(&["r.example/*"]).rule_for("redis"), None);
}

#[test]
fn an_image_that_is_run_by_id_must_satisfy_the_rules_of_all_its_names() {
    let (all, id) = (policy(&["*", "a", "b", "library/*"]), format!("sha256:{}", "db".repeat(32)));
    let patterns = |requested: &str, names: &[&str]| {
        let names = names_in_use(requested, &id, names.iter().map(|name| (*name).to_owned()));
        all.rules_for(&names).iter().map(|rule| rule.pattern.replace("docker.io/library/", "")).collect::<Vec<_>>()
    };
    assert_eq!(patterns("a:1", &["a:1", "b:1"]), ["a"]);
    for requested in [&id, "dbdb", "sha256:db"] {
        assert_eq!(patterns(requested, &["a:1", "a:2", "b:1", "r.example/c"]), ["a", "b"]);
        assert_eq!(all.rules_for(&names_in_use(requested, &id, []))[0].pattern, "*");
    }
}

#[test]
fn key_files_are_read_as_people_save_them() {
    let keys = parse_keys(PEM.as_bytes()).unwrap();
    assert_eq!((keys[0].to_pem().as_str(), keys[0].point().len()), (PEM, 65));
    let utf16 = format!("\u{feff}{PEM}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let texts = [format!("\u{feff}# CI\n{PEM}\n\n"), PEM.replace('\n', " \r\n  "), PEM.replace('\n', "")];
    for file in texts.map(String::into_bytes).into_iter().chain([utf16]) {
        assert_eq!(parse_keys(&file).as_ref(), Ok(&keys));
    }
    assert_eq!(parse_keys((key(1).to_pem() + &key(2).to_pem()).as_bytes()), Ok(vec![key(1), key(2)]));
    let ed25519 = SigningKey { der: [&b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00"[..], &[7; 32]].concat() };
    for (file, error) in [
        (String::new(), KeyError::Missing),
        (format!("{PEM}-----BEGIN ENCRYPTED SIGSTORE PRIVATE KEY-----"), KeyError::Private),
        (PEM[..100].to_owned(), KeyError::Damaged { number: 1 }),
        (format!("{PEM}{}", &PEM[10..]), KeyError::Damaged { number: 2 }),
        (PEM.to_owned() + &ed25519.to_pem(), KeyError::Unsupported { number: 2 }),
        (PEM.repeat(400), KeyError::TooLarge),
    ] {
        assert_eq!(parse_keys(file.as_bytes()), Err(error));
    }
}

/// Stands in for ECDSA: a signature is a hash of key and message.
fn sign(key: &SigningKey, message: &[u8]) -> Vec<u8> {
    use sha2::Digest as _;
    sha2::Sha256::new().chain_update(&key.der).chain_update(message).finalize().to_vec()
}

fn simple(key: &SigningKey, kind: &str, digest: &str) -> Signature {
    let payload = json!({ "critical": { "type": kind, "image": { "docker-manifest-digest": digest } } }).to_string();
    Signature::simple(payload.clone().into(), &STANDARD.encode(sign(key, payload.as_bytes()))).unwrap()
}

fn bundle(key: &SigningKey, predicate: &str, hex: &str) -> Signature {
    let payload = json!({ "predicateType": predicate, "subject": [{ "digest": { "sha256": hex } }] }).to_string();
    let signed = sign(key, format!("DSSEv1 28 application/vnd.in-toto+json {} {payload}", payload.len()).as_bytes());
    let envelope = json!({ "payload": STANDARD.encode(payload), "signatures": [{ "sig": STANDARD.encode(signed) }] });
    Signature::of_bundle(json!({ "dsseEnvelope": envelope }).to_string().as_bytes()).remove(0)
}

#[test]
fn only_an_image_signature_of_this_digest_by_a_listed_key_counts() {
    const KIND: &str = "cosign container image signature";
    let (ours, other) = (&key(1), &key(2));
    let finding = |signatures: &[Signature]| {
        examine("sha256:0a", signatures, &[key(3), key(1)], |key, message, signature| sign(key, message) == signature)
    };
    let invalid = [
        (simple(other, KIND, "sha256:0a"), Finding::OtherKey),
        (bundle(other, SIGN_PREDICATE, "0a"), Finding::OtherKey),
        (simple(ours, KIND, "sha256:0b"), Finding::OtherImage),
        (bundle(ours, SIGN_PREDICATE, "0b"), Finding::OtherImage),
        (simple(ours, "something else", "sha256:0a"), Finding::Unsigned),
        (bundle(ours, "https://slsa.dev/provenance/v1", "0a"), Finding::Unsigned),
    ];
    for (signature, expected) in &invalid {
        assert_eq!(finding(std::slice::from_ref(signature)), *expected);
    }
    for valid in [simple(ours, KIND, "sha256:0a"), bundle(ours, SIGN_PREDICATE, "0a")] {
        let all: Vec<_> = invalid.iter().map(|(signature, _)| signature.clone()).chain([valid]).collect();
        assert_eq!(finding(&all), Finding::Signed { key: ours.id() });
    }
    assert_eq!(Signature::simple(vec![b' '; PAYLOAD_BYTES_MAX + 1], ""), None);
    assert_eq!(Signature::of_bundle(br#"{"messageSignature": {"signature": "AA=="}}"#), []);
}

#[test]
fn a_silent_registry_rejects_only_images_that_are_new_to_their_service() {
    let (enforce, unknown) = (rule("a", ImageRuleMode::Enforce), || Finding::Unknown { reason: "down".to_owned() });
    assert!(enforce.verdict("a", unknown()).is_err());
    assert!(enforce.verdict_on_earlier("a", unknown()).unwrap().is_some());
    assert!(enforce.verdict_on_earlier("a", Finding::OtherKey).is_err());
    assert!(rule("a", ImageRuleMode::Warn).verdict("a", unknown()).unwrap().is_some());
    assert!(rule("a", ImageRuleMode::Reject).verdict("a", Finding::Signed { key: String::new() }).is_err());
    assert_eq!(rule("a", ImageRuleMode::Allow).verdict("a", Finding::Unsigned), Ok(None));
}

#[test]
fn the_hook_fails_closed_and_a_veto_holds_even_if_it_fails_open() {
    let closed = hook("http://a.example", "");
    let open = AdmissionHook { fail_open: true, ..closed.clone() };
    for body in ["", "true", "{}", r#"{"Allowed": "true"}"#, r#"{"allowed": true}"#] {
        let response = HookResponse::parse(body.as_bytes());
        assert!(matches!(closed.verdict("a", response.clone()), Err(Violation::HookFailed { .. })), "{body}");
        assert!(open.verdict("a", response).unwrap().is_some());
    }
    assert_eq!(closed.verdict("a", HookResponse::parse(br#"{"Allowed": true}"#)), Ok(None));
    let veto = json!({ "Allowed": false, "Message": format!("\u{1b}[1mCVE\r\n\u{202e}{}", "é".repeat(900)) });
    let message = format!("[1mCVE {}...", "é".repeat(493));
    let verdict = open.verdict("a", HookResponse::parse(veto.to_string().as_bytes()));
    assert_eq!(verdict, Err(Violation::Vetoed { image: "a".to_owned(), message }));
}

#[test]
fn invalid_changes_leave_the_policy_as_it_was() {
    let mut all = policy(&["redis"]);
    all.set_rule(ImageRule { keys: Vec::new(), ..rule("docker.io/redis", ImageRuleMode::Warn) }).unwrap();
    assert_eq!(all.rules, [rule("docker.io/library/redis", ImageRuleMode::Warn)]);
    let before = all.clone();
    let mut set = |mode, keys: u8| all.set_rule(ImageRule { keys: (0..keys).map(key).collect(), ..rule("a", mode) });
    assert_eq!(set(ImageRuleMode::Enforce, 0), Err(PolicyError::KeyMissing { mode: "enforce" }));
    assert_eq!(set(ImageRuleMode::Allow, 1), Err(PolicyError::KeyUnused { mode: "allow" }));
    assert_eq!(set(ImageRuleMode::Warn, 9), Err(PolicyError::TooMany { what: "keys", limit: 8 }));
    for (hook, error) in [
        (hook("a.example/scan", ""), PolicyError::Url),
        (hook("ftp://a.example", ""), PolicyError::Url),
        (hook("http://", ""), PolicyError::Url),
        (hook("https://me:secret@a.example", ""), PolicyError::SecretInUrl),
        (hook("https://a.example/?token=secret", ""), PolicyError::SecretInUrl),
        (hook("https://a.example", "a\nb"), PolicyError::Token),
        (hook("http://127.0.0.1.example", "secret"), PolicyError::TokenInClear),
        (AdmissionHook { timeout: Duration::from_secs(61), ..hook("https://a.example", "") }, PolicyError::Timeout),
    ] {
        assert_eq!(all.set_hook(hook), Err(error));
    }
    assert!(all.remove_rule("a").is_err() && all.remove_hook().is_err());
    assert_eq!(all, before);
    all.set_hook(AdmissionHook { patterns: vec!["acme/*".to_owned()], ..hook("http://[::1]:80/a", "secret") }).unwrap();
    assert!(all.hook_for("acme/a:1").is_some() && all.hook_for("redis").is_none());
}
