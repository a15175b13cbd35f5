//! `x-routes`.

use super::*;
use swarm_model::model::{Route, RouteProtocol, RouteTls};

fn routes(texts: &[&str]) -> Vec<Route> {
    let loaded = loaded(texts);
    assert!(loaded.warnings.is_empty(), "{:?}", loaded.warnings);
    loaded.stack.services[0].spec.endpoint.routes.clone()
}

#[test]
fn routes_have_defaults_and_survive_the_canonical_form() {
    let file = service(
        "expose: [3000, 53/udp]\nx-routes:\n- {host: Shop.Example.}\n- {host: a.example, path: /rpc/, protocol: H2C, tls: off}\n\
         - {host: b.example, port: '3000', tls: false}\n- {host: '*.c.example', tls: Internal}",
    );
    let rpc = Route { protocol: RouteProtocol::H2c, tls: RouteTls::Off, ..Route::at("a.example", "/rpc", 3000) };
    let with = |host, tls| Route { tls, ..Route::new(host, 3000) };
    let expected = [
        Route::new("shop.example", 3000),
        rpc,
        with("b.example", RouteTls::Off),
        with("*.c.example", RouteTls::Internal),
    ];
    assert_eq!(routes(&[&file]), expected);
    assert_eq!(routes(&[&canonical(&[&file])]), expected);
    let production = "services: {web: {x-routes: [{host: live.example}]}}";
    assert_eq!(routes(&[&file, production]), [Route::new("live.example", 3000)]);
}

#[test]
fn a_route_to_the_published_port_is_warned_of() {
    let file = |ports| service(&format!("ports: {ports}\nx-routes: [{{host: a.example, port: 8080}}]"));
    let warnings = loaded(&[&file("['8080:3000']")]).warnings;
    assert!(warnings.len() == 1 && warnings[0].to_string().ends_with("did you mean 3000?"), "{warnings:?}");
    for ports in ["['8080:8080']", "['8080:3000', '9000:8080']", "['8080:3000/udp']", "['9000:3000']"] {
        assert_eq!(routes(&[&file(ports)])[0].port, 8080);
    }
}

#[test]
fn the_secrets_of_a_route_have_the_stack_s_names_and_are_not_mounted() {
    let file = service("x-routes: [{host: a.example, port: 80, tls: {certificate: chain, key: key}}]")
        + "secrets: {chain: {file: ./token.txt}, key: {external: true}}\n";
    let stack = loaded(&[&file]).stack;
    assert_eq!(stack.services[0].spec.endpoint.routes[0].tls.to_string(), "certificate shop_chain with key key");
    assert!(stack.external_secrets.contains("key") && stack.services[0].secrets.is_empty());
}

#[test]
fn errors_name_the_line_and_the_key() {
    for (lines, error) in [
        (
            "x-routes:\n- {host: a.example, port: 1}\n- {host: 'https://b.example'}",
            "stack.yml:6:14: services.web.x-routes[1].host: \"https://b.example\" is not",
        ),
        ("x-routes: [{host: a.example}]", "x-routes[0].port: route a.example needs a port"),
        ("expose: [80-81]\nx-routes: [{host: a.example}]", "needs a port"),
        ("x-routes: [{host: a.example, port: 65536}]", "x-routes[0].port: must be 1 to 65535"),
        ("x-routes: [{port: 80}]", "x-routes[0].host: a route needs a host name"),
        ("x-routes: [{hots: a.example}]", "did you mean host?"),
        ("x-routes: [{host: a.example, port: 80, tls: auto}]", "must be one of acme, internal, off"),
        ("x-routes: [{host: a.example, port: 80, tls: {key: k}}]", "certificate is missing"),
        ("x-routes: [{host: a.example, port: 80, tls: {certificate: c}}]", "c is not declared in secrets"),
        ("x-routes: [{host: a.example, port: 80, tls: {certificate: ./c.pem}}]", "must be the name of a secret"),
        ("deploy: {mode: global-job}\nx-routes: [{host: a.example, port: 80}]", "x-routes: a job cannot have routes"),
        ("network_mode: host\nx-routes: [{host: a.example, port: 80}]", "x-routes: the proxy cannot reach"),
        ("deploy: {x-routes: []}", "set it on the service"),
        ("deploy: {update_config: {x-canary: 1, x-canary-weight: 5}}", "x-canary-weight: applies only to HTTP routes"),
        ("deploy: {update_config: {x-canary: 1, x-canary-weight: 0}}", "must be a percentage from 1 to 99"),
        ("x-routes: [{host: *.a.example}]", "put it in quotes"),
        ("routes: []", "did you mean x-routes?"),
    ] {
        let errors = errors(&service(lines));
        assert!(errors.len() == 1 && errors[0].contains(error), "{lines}: {errors:?}");
    }
    let twice = "services:\n  a: &a {image: a, x-routes: [{host: a.example, port: 80}]}\n  b: *a\n";
    assert!(errors(twice)[0].contains("a.example is already routed to service shop_a"), "{:?}", errors(twice));
    loaded(&[&service("ports: ['80:80']\nx-routes: [{host: a.example}]")]);
    assert!(warnings(&service("x-route: []"))[0].contains("did you mean x-routes?"));
}

#[test]
fn options_survive_the_canonical_form_and_their_errors_name_the_key() {
    let auth = "  auth: {image: a, x-routes: [{host: auth.example, port: 4180}]}\nsecrets: {users: {external: true}}\n";
    let file =
        |options: &str| service(&format!("x-routes: [{{host: a.example, path: /a, port: 80, {options}}}]")) + auth;
    let options = |text: &str| {
        let stack = loaded(&[text]).stack;
        stack.services.iter().find(|it| it.spec.name == "shop_web").unwrap().spec.endpoint.routes[0].options.clone()
    };
    let all = file(
        "protocol: https, timeout: 5m, max_body: 1m, sticky: true, basic_auth: users, forward_auth: 'http://auth:4180/x', \
         forward_auth_headers: X-User, allow: [192.0.2.7, '2001:db8::/32'], rate_limit: 5/m, response_headers: {Server: ''}, \
         request_headers: {X-A: 1}, redirect: 'https://b.example', strip_prefix: true, compress: yes, maintenance: true",
    );
    let read = options(&all);
    assert_eq!(read, options(&canonical(&[&all])));
    assert_eq!(read.forward_auth.unwrap().to_string(), "http://shop_auth:4180/x");
    assert_eq!((read.max_body, read.allow.len(), read.response_headers["Server"].as_str()), (Some(1 << 20), 2, ""));
    assert!(read.https && read.compress && read.sticky.is_some() && !read.maintenance.is_empty());
    assert!(options(&file("sticky: false, maintenance: false, compress: false")).is_empty());
    for (given, error) in [
        ("allow: []", "allow: is empty"),
        ("allow: ['']", "allow: must be an IP address"),
        ("allow: 10.1.2.3/8", "allow: has bits set"),
        ("basic_auth: ''", "basic_auth: is empty"),
        ("basic_auth: 'ann:$$apr1$$x'", "must be the name of a secret"),
        ("forward_auth: 'https://sso.example/'", "forward_auth: must name a service"),
        ("forward_auth: 'http://auth/a/../b'", "forward_auth: \"/a/../b\" is not a valid path"),
        ("forward_auth_headers: [X-User]", "forward_auth_headers: requires forward auth"),
        ("rate_limit: 100", "rate_limit: must be a number of requests per"),
        ("timeout: 0s", "timeout: must be from 1s to 1h"),
        ("max_body: 0", "max_body: must be at least 1 byte"),
        ("sticky: ip", "sticky: must be cookie"),
        ("request_headers: {Content-Length: 1}", "request_headers: \"Content-Length\" is managed by the proxy"),
        ("response_headers: {A: \"1\\r\\nB: 2\"}", "response_headers: \"A\" has a line break"),
        ("redirect: b.example", "redirect: \"b.example\" is not a URL"),
        ("redirect: 'https://A.example/'", "would redirect to itself"),
    ] {
        let errors = errors(&file(given));
        assert!(errors.len() == 1 && errors[0].contains(error), "{given}: {errors:?}");
    }
}

#[test]
fn a_canary_analysis_implies_one_canary_and_is_checked() {
    let file = |settings: &str| {
        let deploy = format!("deploy: {{replicas: 2, update_config: {{x-canary-analysis: {{{settings}}}}}}}");
        service(&format!("x-routes: [{{host: a.example, port: 80}}]\n{deploy}"))
    };
    let update =
        loaded(&[&file("steps: [5, 25], max_error_rate: 2.5%")]).stack.services[0].spec.update.clone().unwrap();
    let analysis = update.canary_analysis.unwrap();
    assert_eq!((update.canary, &analysis.steps[..], analysis.max_error_rate), (1, &[5, 25][..], 0.025));
    for (settings, error) in [
        ("steps: [50, 100]", "x-canary-analysis.steps: must be 1 to 20 rising"),
        ("max_error_rate: 5", "max_error_rate: must be a share"),
        ("interval: 1s", "x-canary-analysis.interval: must be from 5s"),
    ] {
        let errors = errors(&file(settings));
        assert!(errors.len() == 1 && errors[0].contains(error), "{settings}: {errors:?}");
    }
}
