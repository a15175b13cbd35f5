//! The texts of a container's `/etc/resolv.conf` and `/etc/hosts`.

use crate::api::AttachSpec;
use crate::uplink::End;
use std::fmt::Write;
use std::net::IpAddr;
use swarm_model::model::{HOST_GATEWAY, TaskAttachment};

/// The values of each line of a resolv.conf(5) that starts with one of `keys`.
fn directives<'a>(text: &'a str, keys: &[&str]) -> Vec<Vec<&'a str>> {
    let lines = text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    lines.filter(|words| words.len() > 1 && keys.contains(&words[0])).map(|words| words[1..].to_vec()).collect()
}

/// The container's own options, or else the host's; without an invalid `ndots`.
fn options<'a>(spec: &'a AttachSpec, host_resolv: &'a str) -> Vec<&'a str> {
    let mut options: Vec<&str> = spec.dns.options.iter().map(String::as_str).collect();
    if options.is_empty() {
        options = directives(host_resolv, &["options"]).concat();
    }
    options.retain(|option| !option.starts_with("ndots") || ndots(option).is_some());
    options
}

fn ndots(option: &str) -> Option<u32> {
    option.strip_prefix("ndots:")?.parse().ok()
}

/// Whether the container's clients try a name without a dot under the search domains first.
pub(crate) fn searches_first(spec: &AttachSpec, host_resolv: &str) -> bool {
    options(spec, host_resolv).into_iter().rev().find_map(ndots).is_some_and(|dots| dots > 0)
}

pub(crate) fn resolv_conf(spec: &AttachSpec, host_resolv: &str) -> String {
    let (mut text, mut options) = (String::new(), options(spec, host_resolv));
    if !spec.has_resolver() {
        // There is no resolver, but something else may give the container a network later.
        let mut servers = spec.dns.nameservers.clone();
        if servers.is_empty() {
            let of_host = directives(host_resolv, &["nameserver"]).into_iter();
            servers.extend(of_host.filter_map(|line| line[0].parse::<IpAddr>().ok()).filter(|ip| !ip.is_loopback()));
        }
        text.extend(servers.iter().map(|server| format!("nameserver {server}\n")));
    } else {
        text.push_str("nameserver 127.0.0.11\n");
        // Names of services have no dot: without ndots:0 they would be tried under the search domains first.
        if options.iter().all(|option| ndots(option).is_none()) {
            options.push("ndots:0");
        }
    }
    let search = if spec.dns.search.is_empty() {
        directives(host_resolv, &["search", "domain"]).pop().unwrap_or_default()
    } else {
        // "." alone is the way to say: none at all.
        spec.dns.search.iter().map(String::as_str).filter(|domain| *domain != ".").collect()
    };
    for (key, values) in [("search", search), ("options", options)] {
        if !values.is_empty() {
            let _ = writeln!(text, "{key} {}", values.join(" "));
        }
    }
    text
}

pub(crate) fn hosts(spec: &AttachSpec) -> String {
    let mut text = String::from(
        "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\nfe00::\tip6-localnet\n\
         ff00::\tip6-mcastprefix\nff02::1\tip6-allnodes\nff02::2\tip6-allrouters\n",
    );
    for line in &spec.extra_hosts {
        let mut words = line.split_whitespace();
        if let Some(addr) = words.next() {
            let addr = if addr == HOST_GATEWAY { End::HOST.0.to_string() } else { addr.to_owned() };
            let _ = writeln!(text, "{addr}\t{}", words.collect::<Vec<_>>().join(" "));
        }
    }
    if !spec.hostname.is_empty() {
        // The full name first: it is what a look-up by address gives.
        let full = match spec.domainname.as_str() {
            "" => spec.hostname.clone(),
            domain => format!("{}.{domain}", spec.hostname),
        };
        let names = full.split_once('.').map_or_else(|| full.clone(), |(short, _)| format!("{full} {short}"));
        let is_free =
            |name: &&String| !spec.extra_hosts.iter().flat_map(|it| it.split_whitespace()).any(|it| it == *name);
        let names = spec.own_names.iter().filter(is_free).fold(names, |names, name| format!("{names} {name}"));
        // Programs advertise the address of their hostname, and peers cannot use one on the ingress network.
        let is_ingress = |at: &TaskAttachment| spec.networks.get(&at.network).is_some_and(|network| network.ingress);
        let has_others = !spec.attachments.iter().all(is_ingress);
        for addr in spec.attachments.iter().filter(|at| !(has_others && is_ingress(at))).flat_map(|at| at.addrs()) {
            let _ = writeln!(text, "{addr}\t{names}");
        }
        if spec.attachments.is_empty() {
            let _ = writeln!(text, "127.0.1.1\t{names}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarm_model::NetworkId;
    use swarm_model::fabric::FabricNetwork;

    fn spec() -> AttachSpec {
        let addr = "10.0.1.5".parse().expect("address");
        AttachSpec {
            attachments: vec![TaskAttachment { network: NetworkId(1), addr, aliases: Vec::new(), addr6: None }],
            hostname: "web1".into(),
            extra_hosts: vec!["192.0.2.9 db  db.example".into()],
            ..AttachSpec::default()
        }
    }

    #[test]
    fn resolv_conf_names_the_resolver_and_the_hosts_search_domains() {
        let host = "nameserver 192.0.2.1\nsearch a.example b.example\n";
        assert_eq!(resolv_conf(&spec(), host), "nameserver 127.0.0.11\nsearch a.example b.example\noptions ndots:0\n");
        let mut own = spec();
        own.dns.search = vec!["c.example".into()];
        own.dns.options = vec!["ndots:2".into()];
        assert_eq!(resolv_conf(&own, host), "nameserver 127.0.0.11\nsearch c.example\noptions ndots:2\n");
        own.dns.search = vec![".".into()];
        assert!(!resolv_conf(&own, host).contains("search"));
    }

    #[test]
    fn own_names_follow_the_hostname_unless_an_extra_host_has_them() {
        let (own_names, extra_hosts) = (vec!["web".into(), "front".into()], vec!["192.0.2.1 front".into()]);
        let text = hosts(&AttachSpec { own_names, extra_hosts, ..spec() });
        assert!(text.ends_with("192.0.2.1\tfront\n10.0.1.5\tweb1 web\n"), "{text}");
    }

    #[test]
    fn hosts_has_the_hostname_and_the_extra_lines() {
        let text = hosts(&spec());
        assert!(text.contains("10.0.1.5\tweb1\n"));
        assert!(text.contains("192.0.2.9\tdb db.example\n"));
        let mut own = spec();
        own.domainname = "shop.example".into();
        own.extra_hosts = vec!["host-gateway node".into()];
        let text = hosts(&own);
        assert!(text.contains("10.0.1.5\tweb1.shop.example web1\n") && text.contains("169.254.192.1\tnode\n"));
    }

    #[test]
    fn the_hosts_options_and_domain_are_kept_unless_the_container_has_its_own() {
        let host = "nameserver 127.0.0.53\nnameserver 192.0.2.1\nsearch a\ndomain\tb\noptions edns0\noptions ndots:x\n";
        assert_eq!(resolv_conf(&spec(), host), "nameserver 127.0.0.11\nsearch b\noptions edns0 ndots:0\n");
        let mut own = spec();
        own.dns.options = vec!["rotate".into()];
        assert!(resolv_conf(&own, host).ends_with("\noptions rotate ndots:0\n"));
        assert!(searches_first(&spec(), "options ndots:2") && !searches_first(&own, "options ndots:2"));
        assert!(!searches_first(&spec(), "options ndots:2 ndots:0"));
        own.attachments.clear();
        assert_eq!(resolv_conf(&own, host), "nameserver 192.0.2.1\nsearch b\noptions rotate\n");
    }

    #[test]
    fn hosts_has_the_short_form_of_a_hostname_and_the_ingress_address_only_if_there_is_no_other() {
        let mut own = AttachSpec { hostname: "db.example.com".into(), ..spec() };
        let ingress = r#"{"name": "ingress", "subnet": "10.0.0.0/24", "gateway": "10.0.0.1", "overlay_id": 1,
            "internal": false, "ingress": true}"#;
        own.networks.insert(NetworkId(9), serde_json::from_str::<FabricNetwork>(ingress).expect("a network"));
        let addr = [10, 0, 0, 5].into();
        own.attachments.push(TaskAttachment { network: NetworkId(9), addr, ..own.attachments[0].clone() });
        assert!(hosts(&own).ends_with("10.0.1.5\tdb.example.com db\n"));
        own.attachments.remove(0);
        assert!(hosts(&own).ends_with("10.0.0.5\tdb.example.com db\n"));
    }
}
