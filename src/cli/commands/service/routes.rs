//! `--route`, `--route-add` and `--route-rm`. The manager validates the routes and fills in their defaults.

use super::parse::fields;
use super::route_options;
use crate::error::{CliError, Result};
use crate::json::{int, list, list_mut, object_mut, text};
use clap::Args;
use serde_json::{Map, Value};
use swarm_model::model::Route;

const ROUTES: &str = "/Swarm/Routes";
/// A route's keys in the flag and in the API. The last three make up its TLS setting.
const KEYS: [(&str, &str); 7] = [
    ("host", "Host"),
    ("path", "Path"),
    ("port", "Port"),
    ("protocol", "Protocol"),
    ("tls", "TLS"),
    ("certificate", "CertificateSecret"),
    ("key", "KeySecret"),
];

#[derive(Debug, Args)]
pub struct RouteChanges {
    /// Add an HTTP route, written as for "service create --route", or change the given settings of an existing one
    /// (repeatable)
    #[arg(long, value_name = "HOST[/PATH][:PORT]")]
    route_add: Vec<String>,
    /// Remove an HTTP route, HOST[/PATH] (repeatable)
    #[arg(long, value_name = "ROUTE")]
    route_rm: Vec<String>,
}

impl RouteChanges {
    pub fn apply(&self, spec: &mut Value) -> Result<()> {
        for word in &self.route_rm {
            let unwanted = name(&parse(word)?.into());
            let names: Vec<String> = list(spec, ROUTES).iter().map(name).collect();
            let Some(at) = names.iter().position(|name| *name == unwanted) else {
                let hint =
                    if names.is_empty() { "it has none".to_owned() } else { format!("it has {}", names.join(", ")) };
                return Err(CliError::hinted(format!("the service has no route {unwanted:?}"), hint));
            };
            list_mut(spec, ROUTES).remove(at);
        }
        for word in &self.route_add {
            let given = parse(word)?;
            let (wanted, routes) = (name(&given.clone().into()), list_mut(spec, ROUTES));
            match routes.iter_mut().find(|route| name(route) == wanted) {
                Some(route) => merge(object_mut(route, ""), given),
                None => routes.push(given.into()),
            }
        }
        Ok(())
    }
}

fn merge(route: &mut Map<String, Value>, given: Map<String, Value>) {
    let is_tls = |key: &String| KEYS[4..].iter().any(|(_, field)| field == key);
    if given.keys().any(is_tls) {
        route.retain(|key, _| !is_tls(key));
    }
    route.extend(given);
}

/// Gives a new service the routes of `--route`.
pub fn add(spec: &mut Value, words: &[String]) -> Result<()> {
    for word in words {
        list_mut(spec, ROUTES).push(parse(word)?.into());
    }
    Ok(())
}

/// `HOST[/PATH][:PORT]` or `HOST:PORT/PATH`, followed or replaced by `KEY=VALUE` fields.
fn parse(word: &str) -> Result<Map<String, Value>> {
    let invalid = |why: String| {
        let hint = "write shop.example/api:8080, or fields: host, path, port, protocol, tls, certificate, key and options, as \
                    in host=shop.example,port=8080,tls=off,timeout=5m";
        CliError::hinted(format!("invalid route {word:?}: {why}"), hint)
    };
    let (first, rest) = word.split_once(',').map_or((word, None), |(first, rest)| (first, Some(rest)));
    let (mut given, rest) = if first.contains('=') { (Vec::new(), Some(word)) } else { (short(first), rest) };
    given.extend(rest.map(fields).unwrap_or_default());
    let mut route = Map::new();
    for (key, value) in given {
        if let Some(added) = route_options::add(&mut route, &key, value.as_deref()) {
            added.map_err(invalid)?;
            continue;
        }
        let Some((_, field)) = KEYS.into_iter().find(|(name, _)| *name == key) else {
            return Err(invalid(format!("unknown field {key:?}")));
        };
        let value = value.filter(|value| !value.is_empty()).ok_or_else(|| invalid(format!("{key} has no value")))?;
        let value = match (field, value.parse::<u16>()) {
            ("Port", Ok(port @ 1..)) => Value::from(port),
            ("Port", _) => return Err(invalid(format!("port {value:?} is not a number from 1 to 65535"))),
            _ => Value::from(value),
        };
        if route.insert(field.to_owned(), value).is_some() {
            return Err(invalid(format!("{key} is given twice")));
        }
    }
    Ok(route)
}

fn short(text: &str) -> Vec<(String, Option<String>)> {
    let field = |key: &str, value: &str| (key.to_owned(), Some(value.to_owned()));
    // Validation explains what is wrong with a URL or an IPv6 address.
    if text.contains("://") || text.contains("::") {
        return vec![field("host", text)];
    }
    let (host, path) = text.split_at(text.find('/').unwrap_or(text.len()));
    let (host, path, port) = match (host.split_once(':'), path.rsplit_once(':')) {
        (Some((host, port)), _) => (host, path, Some(port)),
        (None, Some((path, port))) => (host, path, Some(port)),
        (None, None) => (host, path, None),
    };
    let path = Some(path).filter(|path| !path.is_empty()).map(|path| field("path", path));
    [field("host", host)].into_iter().chain(path).chain(port.map(|port| field("port", port))).collect()
}

/// What identifies a route of the API: `shop.example/api`.
pub fn name(route: &Value) -> String {
    Route::at(text(route, "/Host"), text(route, "/Path"), 0).to_string()
}

/// A route of the API as the flag takes it, without its defaults.
pub fn as_flag(route: &Value) -> String {
    let settings = KEYS[3..].iter().map(|(key, field)| (*key, text(route, &format!("/{field}"))));
    let settings =
        settings.filter(|setting| !matches!(setting, (_, "") | ("protocol", "http") | ("tls", "acme" | "secret")));
    let first = format!("{}:{}", name(route), int(route, "/Port"));
    let settings = settings.map(|(key, value)| format!("{key}={value}")).chain(route_options::fields(route));
    settings.fold(first, |flag, field| format!("{flag},{field}"))
}

/// The routes that were added and removed between two lists. A changed route is among both.
pub fn difference(before: &Value, after: &Value) -> String {
    let [old, new] = [before, after].map(|routes| Vec::from_iter(list(routes, "").iter().map(as_flag)));
    let added = new.iter().filter(|route| !old.contains(route)).map(|route| format!(" +{route}"));
    let removed = old.iter().filter(|route| !new.contains(route)).map(|route| format!(" -{route}"));
    let changes: String = added.chain(removed).collect();
    format!("routes{}", if changes.is_empty() { " reordered" } else { &changes })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::diff::differences;
    use serde_json::json;

    #[test]
    fn a_route_is_written_short_or_as_fields() {
        let expected = json!({"Host": "a.example", "Path": "/Api", "Port": 8080, "TLS": "off"});
        for word in
            ["a.example/Api:8080,tls=off", "a.example:8080/Api,TLS=off", "tls=off,host=a.example,path=/Api,port=8080"]
        {
            assert_eq!(Value::from(parse(word).unwrap()), expected, "{word}");
        }
        assert_eq!(as_flag(&expected), "a.example/Api:8080,tls=off");
        assert_eq!(Value::from(parse("https://a.example").unwrap()), json!({"Host": "https://a.example"}));
        for (word, reason) in [
            ("", "host has no value"),
            ("a.example:0", "from 1 to 65535"),
            ("a.example:80:8080", "from 1 to 65535"),
            ("a.example:80,port=81", "port is given twice"),
            ("a.example,b.example", "unknown field \"b.example\""),
            ("a.example,tls", "tls has no value"),
        ] {
            let error = parse(word).unwrap_err().to_string();
            assert!(error.contains(reason), "{word}: {error}");
        }
    }

    #[test]
    fn options_are_printed_as_they_are_written_and_removed_only_on_purpose() {
        let flag = "a.example:80,timeout=5m0s,sticky=cookie,allow=10.0.0.0/8,allow=::1,response-headers=\"Vary:A, B\",compress=true";
        assert_eq!(as_flag(&parse(flag).unwrap().into()), flag);
        let short = "a.example:80,timeout=5m,sticky,allow=\"10.0.0.0/8, ::1\",response_header=\"Vary: A, B\",compress";
        assert_eq!(parse(short).unwrap(), parse(flag).unwrap());
        let mut route = parse(flag).unwrap();
        merge(&mut route, parse("a.example,allow=off,sticky=false,response-header=Server:").unwrap());
        assert_eq!(as_flag(&route.into()), "a.example:80,timeout=5m0s,response-headers=Server:,compress=true");
        assert!(parse("a.example,allow=").is_err() && parse("a.example,basic-auth").is_err());
    }

    #[test]
    fn an_update_changes_only_what_is_given() {
        let mut before = json!({});
        add(&mut before, &["a.example:80,certificate=pem,protocol=h2c", "a.example/old:81"].map(String::from)).unwrap();
        let changed = |add: &[&str], remove: &[&str]| {
            let [route_add, route_rm] = [add, remove].map(|words| words.iter().map(ToString::to_string).collect());
            let mut after = before.clone();
            let result = RouteChanges { route_add, route_rm }.apply(&mut after);
            result.map_or_else(|error| error.to_string(), |()| differences(&before, &after).concat())
        };
        let old = "-a.example:80,protocol=h2c,certificate=pem";
        assert_eq!(
            changed(&["A.example.:90"], &[]),
            format!("routes +a.example:90,protocol=h2c,certificate=pem {old}")
        );
        assert_eq!(changed(&["a.example,tls=off"], &[]), format!("routes +a.example:80,protocol=h2c,tls=off {old}"));
        assert_eq!(changed(&["b.example:1"], &["a.example/old/"]), "routes +b.example:1 -a.example/old:81");
        assert!(changed(&[], &["b.example"]).contains("has no route \"b.example\""));
        assert_eq!(changed(&[], &[]), "");
    }
}
