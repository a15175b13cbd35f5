//! The `build` key in all its forms.

use super::*;
use swarm_model::Sensitive;

fn build_of(text: &str) -> ServiceBuild {
    loaded(&[text]).stack.services.remove(0).build.expect("a build")
}

#[test]
fn every_key_reaches_the_build() {
    let text = service(
        "build:
  context: app
  dockerfile: docker/Dockerfile
  target: prod
  args: [B=-2, FROM_CALLER, NOT_SET, EMPTY=]
  labels: {team: a}
  secrets: [token, {source: key, target: id}]
  ssh: [default, deploy=~/.ssh/id]
  additional_contexts: {lib: ../lib, base: 'docker-image://alpine'}
  network: host
  extra_hosts: [db=10.0.0.1]
  shm_size: 1k
  ulimits: {nofile: {soft: 1, hard: 2}, nproc: 3}
  privileged: true
  cache_from: [a]
  cache_to: [b]
  no_cache: true
  no_cache_filter: deps
  pull: true
  tags: [more]
  platforms: [linux/aarch64]",
    ) + "secrets: {token: {file: token.txt}, key: {environment: FROM_CALLER}}";
    let list = |items: &[&str]| items.iter().map(|item| (*item).to_owned()).collect::<Vec<_>>();
    let found = build_of(&text);
    let expected = Build {
        context: "/project/app".into(),
        dockerfile: Dockerfile::Path("/project/app/docker/Dockerfile".into()),
        target: "prod".into(),
        args: list(&["B=-2", "EMPTY=", "FROM_CALLER=called"]),
        labels: list(&["team=a"]),
        secrets: vec![
            BuildSecret { id: "token".into(), source: SecretSource::File("/project/token.txt".into()) },
            BuildSecret { id: "id".into(), source: SecretSource::Value(Sensitive::new("called".into())) },
        ],
        ssh: list(&["default", "deploy=/home/me/.ssh/id"]),
        additional_contexts: list(&["lib=/lib", "base=docker-image://alpine"]),
        network: "host".into(),
        extra_hosts: list(&["db:10.0.0.1"]),
        shm_size: "1024".into(),
        ulimits: list(&["nofile=1:2", "nproc=3:3"]),
        entitlements: list(&["security.insecure"]),
        cache_from: list(&["a"]),
        cache_to: list(&["b"]),
        no_cache: true,
        no_cache_filter: list(&["deps"]),
        pull: true,
    };
    assert_eq!(found.build, expected);
    assert_eq!((found.tags, found.problems), (list(&["more"]), list(&[])));
    assert_eq!(found.platforms[0].architecture, "arm64");
    assert_eq!(warnings(&text), [""; 0]);
    assert_eq!(build_of(&canonical(&[&text])).build.context, expected.context);
}

#[test]
fn a_url_keeps_its_dockerfile_relative() {
    for url in ["https://git.example/app.git#main:web", "git@git.example:app.git"] {
        let build = build_of(&service(&format!("build: {{context: '{url}', dockerfile: D}}"))).build;
        assert_eq!((build.context.as_str(), build.dockerfile), (url, Dockerfile::Path("D".into())));
    }
    let build = build_of(&service("build: {dockerfile_inline: 'RUN echo $$A', ssh: default}")).build;
    assert_eq!((build.context.as_str(), build.dockerfile), ("/project", Dockerfile::Inline("RUN echo $A".into())));
    assert_eq!(build.ssh, ["default"]);
}

#[test]
fn a_context_is_relative_to_the_file_that_names_it() {
    let other = "services: {a: {build: src}, b: {build: {target: t, additional_contexts: [x=y]}}}";
    let files = Memory([("/project/sub/other.yml".to_owned(), other.into())].into());
    let contexts = |texts: &[&str]| {
        let printed = config(&sources(texts), &environment(), &files).unwrap().yaml;
        let [direct, again] = [texts, &[printed.as_str()]].map(|texts| {
            let services = load(Some("shop"), &sources(texts), &environment(), &files).unwrap().stack.services;
            let builds = services.into_iter().filter_map(|service| service.build).map(|found| found.build);
            builds.flat_map(|build| [vec![build.context], build.additional_contexts]).flatten().collect::<Vec<_>>()
        });
        assert_eq!(direct, again, "the printed file means the same");
        direct
    };
    assert_eq!(contexts(&["include: [sub/other.yml]"]), ["/project/sub/src", "/project/sub", "x=/project/sub/y"]);
    let extends = "services: {web: {extends: {file: sub/other.yml, service: a}, build: {target: t}}}";
    assert_eq!(contexts(&[extends]), ["/project/sub/src"]);
    assert_eq!(contexts(&[extends, "services: {web: {build: here}}"]), ["/project/here"]);
}

#[test]
fn a_service_without_an_image_is_named_after_its_stack() {
    let service = loaded(&["services: {Web: {build: ., pull_policy: build}}"]).stack.services.remove(0);
    assert_eq!(service.spec.task.container.image, "shop-web:latest");
    assert!(service.build.is_some_and(|build| build.always && !build.has_image));
    assert_eq!(crate::builds::default_image("my_shop", "_a.b___c--d."), "my_shop-a.b-c--d:latest");
}

#[test]
fn a_secret_that_only_builds_use_is_neither_read_nor_stored() {
    let text = service("build: {secrets: [npm, token]}\nsecrets: [token]")
        + "secrets: {npm: {file: absent}, token: {file: token.txt}}";
    let names: Vec<String> = loaded(&[&text]).stack.secrets.into_iter().map(|secret| secret.name).collect();
    assert_eq!(names, ["shop_token"]);
}

#[test]
fn a_build_does_not_need_the_secrets_of_the_containers() {
    let text = service("build: .\nsecrets: [db, key]") + "secrets: {db: {environment: NOT_SET}, key: {file: absent}}";
    assert_eq!(errors(&text).len(), 2);
    let stack = load_for_build(Some("shop"), &sources(&[&text]), &environment(), &memory()).unwrap().stack;
    assert!(stack.services[0].build.is_some() && stack.secrets.is_empty());
}

#[test]
fn what_cannot_be_built_can_still_be_deployed() {
    for (lines, problem) in [
        ("build: {secrets: [none]}", "stack.yml:4:23: services.web.build.secrets: secret none: it is not declared"),
        ("build: {secrets: [far]}", "cannot read external secrets"),
        ("build: {secrets: [unset]}", "the variable NOT_SET is not set"),
        ("build: {dockerfile: a, dockerfile_inline: b}", "both set"),
        ("build: {platforms: [a/b/c/d]}", "must be a platform"),
        ("build: {platforms: [linux/amd64]}\nplatform: linux/arm64", "is not one of build.platforms"),
    ] {
        let secrets = if lines.contains("unset") { "unset: {environment: NOT_SET}" } else { "far: {external: true}" };
        let problems = build_of(&format!("{}secrets: {{{secrets}}}", service(lines))).problems;
        assert!(problems.len() == 1 && problems[0].contains(problem), "{lines}: {problems:?}");
    }
    assert!(warnings(&service("build: {contxt: .}"))[0].ends_with("ignored: unknown key (did you mean context?)"));
}
