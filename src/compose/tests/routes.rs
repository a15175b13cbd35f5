//! `x-routes`.

use super::*;
use swarm_core::model::{Route, RouteProtocol, RouteTls};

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
        ("ports: ['80:80']\nx-routes: [{host: a.example}]", "services.web.ports: port 80 is used by the proxy"),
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
    assert!(warnings(&service("x-route: []"))[0].contains("did you mean x-routes?"));
}
