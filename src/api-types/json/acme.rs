//! `Swarm.ACME` of the cluster's settings, both ways.

use super::fields::Fields;
use super::object::Object;
use crate::error::ApiError;
use swarm_model::Sensitive;
use swarm_model::model::AcmeSettings;

/// An absent field keeps its value, and an empty one is reset.
pub(super) fn merge_acme(mut object: Object, acme: &mut AcmeSettings) -> Result<(), ApiError> {
    let old_key_id = acme.eab_key_id.clone();
    let fields = [
        ("Directory", &mut acme.directory),
        ("Email", &mut acme.email),
        ("CA", &mut acme.ca),
        ("EABKeyID", &mut acme.eab_key_id),
        ("DNSProvider", &mut acme.dns.provider),
        ("DNSSecret", &mut acme.dns.secret),
        ("DNSImage", &mut acme.dns.image),
        ("DNSResolver", &mut acme.dns.resolver),
    ];
    for (name, stored) in fields {
        if let Some(text) = object.opt_string(name)? {
            *stored = text;
        }
    }
    match object.opt_string("EABKey")? {
        Some(key) => acme.eab_key = Sensitive::new(key),
        None if acme.eab_key_id != old_key_id => acme.eab_key = Sensitive::default(),
        None => {}
    }
    object.finish()
}

/// Without `EABKey`; `None` while nothing is set.
pub(super) fn write_acme(acme: &AcmeSettings) -> Option<Fields> {
    let fields = Fields::new()
        .filled("Directory", acme.directory.as_str())
        .filled("Email", acme.email.as_str())
        .filled("CA", acme.ca.as_str())
        .filled("EABKeyID", acme.eab_key_id.as_str())
        .filled("DNSProvider", acme.dns.provider.as_str())
        .filled("DNSSecret", acme.dns.secret.as_str())
        .filled("DNSImage", acme.dns.image.as_str())
        .filled("DNSResolver", acme.dns.resolver.as_str());
    (!fields.is_empty()).then_some(fields)
}

#[cfg(test)]
mod tests {
    use crate::json::{Object, merge_cluster_spec, write_cluster_spec};
    use serde_json::{Value, json};
    use swarm_model::model::{AcmeSettings, ClusterSpec};

    #[test]
    fn the_settings_survive_clients_that_omit_them_and_the_key_is_never_shown() {
        let merge =
            |json: Value, spec: &ClusterSpec| merge_cluster_spec(Object::root(json).unwrap(), spec.clone()).unwrap();
        let acme = json!({ "Directory": "https://ca.example/", "EABKeyID": "id", "EABKey": "c2VjcmV0" });
        let spec = merge(json!({ "Swarm": { "ACME": acme } }), &ClusterSpec::default());
        let shown = write_cluster_spec(&spec);
        assert_eq!(shown["Swarm"]["ACME"], json!({ "Directory": "https://ca.example/", "EABKeyID": "id" }));
        assert_eq!(spec.acme.eab_key_bytes().unwrap(), b"secret");
        assert_eq!((merge(shown, &spec).acme, merge(json!({}), &spec).acme), (spec.acme.clone(), spec.acme.clone()));
        let reset = merge(json!({ "Swarm": { "ACME": { "Directory": "", "EABKeyID": "" } } }), &spec);
        assert_eq!(*reset.acme, AcmeSettings::default());
    }
}
