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
        ("environment: !a {A: !b 010, B: !!binary aGk=}", "environment: {A: '010', B: hi}"),
        ("volumes: [{type: bind, source: /a, target: /b, bind: {recursive: enabled}}]", "volumes: ['/a:/b']"),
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
        ("deploy: {x-readyness: {}}", "x-readiness?"),
        ("x-autoscale: {}", "x-autoscale under deploy?"),
        ("deploy: {x-canary: 1}", "x-canary under deploy.update_config?"),
        ("deploy: {x-replicas: 2}", "replicas?"),
    ] {
        assert!(warnings(&service(lines))[0].ends_with(&format!("(did you mean {meant})")), "{lines}");
    }
    for lines in ["policy: {}", "X-Policy: {}", "x_policy: {}"] {
        assert!(errors(&service(lines))[0].ends_with("(did you mean x-policy?)"), "{lines}");
    }
    assert!(errors(&service("deploy: {x-At_Most_One: true}"))[0].contains("(did you mean x-at-most-one?)"));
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

#[test]
fn continuation_lines_may_start_with_a_tab_or_follow_a_backslash() {
    let with = |lines: &str| service("") + "    " + lines;
    let plain = loaded(&[&service("command: [a, b]")]).stack;
    for odd in ["command: [\n\t'a',\n  \tb\n    ]", "command: 'a\n\tb'", "command: |\n      a \\\n      b"] {
        assert_eq!(loaded(&[&with(odd)]).stack, plain, "{odd}");
    }
    assert!(errors(&with("labels:\n\tuser: a"))[0].contains("tabs disallowed"));
}

#[test]
fn a_drive_letter_is_told_from_a_volume_with_a_short_name() {
    let text = canonical(&[&service("volumes: ['C:/a:/b:ro', 'v:/c:ro']")]);
    let words = text.split_whitespace().collect::<Vec<_>>().join(" ").replace('"', "");
    assert!(words.contains("bind source: C:/a target: /b") && words.contains("volume source: v target: /c"), "{text}");
}

#[test]
fn what_has_no_effect_warns_and_what_would_be_lost_is_an_error() {
    for (lines, words) in [
        ("user: !hunter2 a", "tag is ignored"),
        ("volumes: [{type: bind, source: /a, target: /b, bind: {recursive: disabled}}]", "recursive: ignored"),
        ("volumes: [{type: volume, target: /b, volume: {labels: {a: b}}}]", "labels: ignored"),
    ] {
        let said = warnings(&service(lines));
        assert!(said[0].contains(words) && !said[0].contains("hunter2"), "{said:?}");
    }
    let image = "volumes: [{type: image, source: a, target: /b}]";
    assert!(canonical(&[&service(image)]).contains("type: image"));
    for (lines, words) in [
        (image, "cannot mount an image"),
        ("user: !hunter2", "quote it"),
        ("user: !!binary /w==", "UTF-8"),
        ("mem_limit: '0.5'", "mem_limit"),
        ("secrets: [{source: s, mode: '0448'}]", "file mode"),
    ] {
        let said = errors(&service(lines));
        assert!(said[0].contains(words) && !said[0].contains("hunter2"), "{said:?}");
    }
}

#[test]
fn only_the_dependencies_of_a_cycle_are_dropped() {
    let others = "  db: {image: a, depends_on: [web]}\n  cache: {image: a, depends_on: [cache]}\n";
    let Loaded { stack, warnings, .. } = loaded(&[&(service("depends_on: [db, cache]") + others)]);
    let left = stack.services.iter().flat_map(|service| &service.spec.depends_on);
    assert_eq!(left.map(|dependency| dependency.service.as_str()).collect::<Vec<_>>(), ["shop_cache"]);
    assert_eq!(warnings.len(), 3, "{warnings:?}");
}

#[test]
fn replacing_an_external_volume_in_a_later_file_warns() {
    let file = |keys: &str| service("volumes: ['data:/data']") + &format!("volumes: {{data: {{{keys}}}}}");
    let (external, own) = (file("external: true, name: prod"), file("driver: local"));
    let replaced = loaded(&[&external, &own]);
    assert_eq!(replaced.stack, loaded(&[&own]).stack);
    assert!(replaced.warnings[0].to_string().contains("volumes.data: replaces the external volume"));
    assert!(loaded(&[&own, &external]).warnings.is_empty());
}
