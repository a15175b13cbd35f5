//! Credentials for registries: in a header of many requests, and `/auth`, where they are checked.

use crate::backend::RegistryAuth;
use crate::server::request::{Call, Outcome, ok};
use serde_json::{Value, json};
use swarm_core::Sensitive;

/// Credentials of `X-Registry-Auth`; what can't be read, or says nothing, counts as none (as Docker).
pub fn auth(call: &Call) -> Option<RegistryAuth> {
    parse(&call.registry_auth()?)
}

/// The same of a header that was kept.
pub fn parse(header: &Sensitive<String>) -> Option<RegistryAuth> {
    let auth = read(&crate::server::request::decode_auth(header.expose())?);
    (auth != RegistryAuth::default()).then_some(auth)
}

/// API `AuthConfig`, with its older form `auth`: "user:password" in base64.
fn read(config: &Value) -> RegistryAuth {
    let text = |name: &str| field(config, name).to_owned();
    let mut auth = RegistryAuth {
        username: text("username"),
        password: Sensitive::new(text("password")),
        identity_token: Sensitive::new(text("identitytoken")),
        registry_token: Sensitive::new(text("registrytoken")),
    };
    if auth.username.is_empty() {
        let joined =
            crate::server::request::decode_base64(&text("auth")).and_then(|bytes| String::from_utf8(bytes).ok());
        if let Some((user, password)) = joined.as_deref().and_then(|joined| joined.split_once(':')) {
            auth.username = user.to_owned();
            auth.password = Sensitive::new(password.to_owned());
        }
    }
    auth
}

/// Keys match in any letter case: docker-py sends `Username` for credentials from a helper.
fn field<'a>(config: &'a Value, name: &str) -> &'a str {
    let matching = config.as_object().into_iter().flatten().filter(|(key, _)| key.eq_ignore_ascii_case(name));
    matching.filter_map(|(_, value)| value.as_str()).find(|text| !text.is_empty()).unwrap_or_default()
}

/// `POST /auth`: asks the registry whether it takes the credentials.
pub async fn check(mut call: Call) -> Outcome {
    let config = call.value().await?;
    let server = field(&config, "serveraddress");
    let identity = call.ports.local.log_in(server, read(&config)).await?;
    ok(json!({ "Status": "Login Succeeded", "IdentityToken": identity.expose() }))
}
