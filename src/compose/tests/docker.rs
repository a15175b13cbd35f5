//! Forms that `docker stack` reads, near misses of our extensions, and errors that name the file's key.

use super::*;

#[test]
fn what_docker_reads_has_the_same_meaning() {
    for (odd, plain) in [
        ("ports: [{target: 80, protocol: UDP, mode: Host}]", "ports: [{target: 80, protocol: udp, mode: host}]"),
        ("ports: ['80/']", "ports: [80]"),
        ("volumes: ['/a:/b:ro,rw']", "volumes: ['/a:/b']"),
        ("volumes: [{type: BIND, source: /a, target: /b, bind: {other: 1}}]", "volumes: ['/a:/b']"),
        ("deploy: {endpoint_mode: DNSRR}", "deploy: {endpoint_mode: dnsrr}"),
        ("deploy: {resources: {limits: {cpus: 1/2, memory: 1e1m, pids: -1}}}", "cpus: 0.5\nmem_limit: 10m"),
        ("command: [cat, -]#c", "command: [cat, '-']"),
        ("command: 'a \"\\b\" #c'", "command: [a, b]"),
        ("environment: [FROM_CALLER=]", "environment: [FROM_CALLER=called]"),
        ("environment: {A: '${N:-$2a$b}', B: '$(x) $HOME'}", "environment: {A: $$2a$$b, B: (x) /home/me}"),
        ("restart: always\ndeploy: {mode: global-job}", "deploy: {mode: global-job}"),
    ] {
        assert_eq!(loaded(&[&service(odd)]).stack, loaded(&[&service(plain)]).stack, "{odd}");
    }
}

#[test]
fn keys_beside_external_are_ignored_with_a_warning() {
    let with = |network: &str, secret: &str| {
        let objects =
            format!("networks: {{n: {{external: true{network}}}}}\nsecrets: {{s: {{external: true{secret}}}}}");
        loaded(&[&(service("networks: [n]\nsecrets: [s]") + &objects)])
    };
    let odd = with(", driver: overlay", ", file: nowhere");
    assert_eq!((odd.stack, odd.warnings.len()), (with("", "").stack, 2));
}

#[test]
fn a_near_miss_of_an_extension_suggests_it_and_other_extensions_are_silent() {
    for (lines, meant) in [
        ("x-polcy: {allow: []}", "x-policy?"),
        ("deploy: {x-readyness: {}}", "x-readiness?"),
        ("deploy: {x-At_Most_One: true}", "x-at-most-one?"),
        ("x-autoscale: {}", "x-autoscale under deploy?"),
        ("deploy: {x-canary: 1}", "x-canary under deploy.update_config?"),
        ("deploy: {x-replicas: 2}", "replicas?"),
    ] {
        assert!(warnings(&service(lines))[0].ends_with(&format!("(did you mean {meant})")), "{lines}");
    }
    for lines in ["policy: {}", "X-Policy: {}", "x_policy: {}"] {
        assert!(errors(&service(lines))[0].ends_with("(did you mean x-policy?)"), "{lines}");
    }
    let others = "x-podman: 1\nx-ports: 1\nx-aws-policies: 1\nx-proxy: 1\nx-deployment: 1";
    assert_eq!(warnings(&format!("x-volumes: []\nx-readiness: &r {{}}\n{}", service(others))), [""; 0]);
}

#[test]
fn errors_name_keys_and_not_api_fields() {
    let found = errors(&service("deploy:\n  replicas: 2\n  x-at-most-one: true"));
    let message = "the service has 2 replicas: set deploy.replicas to 1";
    assert_eq!(found, [format!("stack.yml:6:22: services.web.deploy.x-at-most-one: {message}")]);
    let places = loaded(&[&service("ports: ['80:80']")]).places;
    let explained = places.explain("failed to update service shop_web: EndpointSpec.Ports[0].PublishedPort: in use");
    assert_eq!(explained.unwrap(), "failed to update service shop_web: stack.yml:4:12: services.web.ports: in use");
    assert_eq!(places.explain("stack shop changed during this deploy: it was removed"), None);
}
