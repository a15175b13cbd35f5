//! An HTTP route, as in `Swarm.Routes` of a service spec.

use crate::error::ApiError;
use crate::json::fields::Fields;
use crate::json::object::Object;
use swarm_core::model::{Route, RouteProtocol, RouteSecret, RouteTls, TlsSecrets};
use swarm_core::store::View;

/// A port of 0 is left for the caller to fill in. Secrets are looked up by name in `view`.
pub fn read_route(mut object: Object, view: &View) -> Result<Route, ApiError> {
    let port = object.number("Port", "a port, 1 to 65535")?;
    let route = Route {
        protocol: object.word("Protocol", &RouteProtocol::NAMES)?,
        tls: read_tls(&mut object, view)?,
        ..Route::at(&object.string("Host")?, &object.string("Path")?, port)
    };
    object.finish()?;
    Ok(route)
}

fn read_tls(object: &mut Object, view: &View) -> Result<RouteTls, ApiError> {
    let word = object.word("TLS", &["", "acme", "internal", "off", "secret"].map(|word| (word, word)))?;
    let (certificate, key) = (object.string("CertificateSecret")?, object.string("KeySecret")?);
    let bad = |field, why: &str| ApiError::bad(format!("{}: {why}", object.path(field)));
    let secret = |field, name: &str| match view.secret_by_name(name) {
        Some(secret) => Ok(RouteSecret { id: secret.id, name: secret.spec.name.clone() }),
        None if name.is_empty() => Err(bad(field, "name the secret that holds the certificate chain")),
        None if name.contains(['/', '\n', ' ']) => {
            Err(bad(field, "must be the name of a secret, not a file or its content"))
        }
        None => Err(bad(field, &format!("secret not found: {name}"))),
    };
    let has_secrets = !(certificate.is_empty() && key.is_empty());
    match RouteTls::NAMES.into_iter().find(|(name, _)| *name == word) {
        Some(_) if has_secrets => {
            Err(bad("TLS", &format!("{word} cannot be combined with secrets: remove one of them")))
        }
        Some((_, tls)) => Ok(tls),
        None if word.is_empty() && !has_secrets => Ok(RouteTls::default()),
        None => Ok(RouteTls::Secrets(TlsSecrets {
            certificate: secret("CertificateSecret", &certificate)?,
            key: secret("KeySecret", if key.is_empty() { &certificate } else { &key })?,
        })),
    }
}

pub fn write_route(route: &Route) -> Fields {
    let mut secrets = route.tls.secrets().map(|secret| secret.name.as_str());
    Fields::new()
        .set("Host", route.host.as_str())
        .set("Path", route.path.as_str())
        .set("Port", u32::from(route.port))
        .set("Protocol", route.protocol.name())
        .set("TLS", route.tls.name())
        .opt("CertificateSecret", secrets.next())
        .opt("KeySecret", secrets.next())
}
