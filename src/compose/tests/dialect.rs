//! Where the Compose dialect differs from the stack dialect, and what the latter reports about that.

use super::*;
use std::time::Duration;
use swarm_model::model::{ContainerSpec, DependencyCondition, MountSource, PullPolicy, RestartCondition};

const ENV_FILES: &[(&str, &str)] = &[
    ("/project/app.env", "PW=abc\nURL=db://${PW}@$HOST\nWORKERS=2 # each\nQUOTED='a $PW'\nHOME\n"),
    ("/project/more.env", "export PW = later\nAGAIN=\"$PW\\t$WORKERS\"\n"),
    ("/project/broken.env", "A='secret' secret\nsecret+secret\nB=${secret\n"),
];
const WITH_FILES: Project = Project { files: ENV_FILES, ..COMPOSE };

#[track_caller]
fn container(lines: &str) -> ContainerSpec {
    WITH_FILES.web(&[&service(lines)]).spec.task.container
}

#[test]
fn env_files_have_references_comments_and_quotes() {
    let env = container("env_file: [app.env, more.env]\nenvironment: {HOST: db}").env;
    let expected =
        ["AGAIN=later\t2", "HOME=/home/me", "HOST=db", "PW=later", "QUOTED=a $PW", "URL=db://abc@db", "WORKERS=2"];
    assert_eq!(env, expected);
    assert!(container("env_file: [{path: app.env, format: raw}]").env.contains(&"WORKERS=2 # each".to_owned()));
    assert_eq!(container("label_file: app.env").labels["URL"], "db://abc@");
}

#[test]
fn environment_overrides_the_env_files_of_later_files() {
    let files = [&service("environment: {PW: own}"), "services: {web: {env_file: more.env}}"];
    assert!(WITH_FILES.web(&files).spec.task.container.env.contains(&"PW=own".to_owned()));
}

#[test]
fn errors_in_env_files_show_lines_and_no_values() {
    let errors = WITH_FILES.errors(&service("env_file: broken.env"));
    assert!((1..=3).all(|line| errors.contains(&format!("broken.env:{line}:"))), "{errors}");
    assert!(!errors.contains("secret"), "{errors}");
}

#[test]
fn a_comment_in_dot_env_needs_a_value_and_a_space() {
    let files = [SourceFile { name: ".env".to_owned(), text: "A=1 # c\nB=#fff\n".to_owned() }];
    let read = |dialect| variables_in(dialect, &files, &BTreeMap::new()).expect("variables");
    assert_eq!(read(Dialect::Compose).environment.into_values().collect::<Vec<_>>(), ["1", "#fff"]);
    let warnings: Vec<_> = read(Dialect::Stack).warnings.iter().map(ToString::to_string).collect();
    assert!(matches!(&warnings[..], [one] if one.starts_with(".env:2:1: B: has a different value")), "{warnings:?}");
}

#[test]
fn a_no_break_space_before_a_comment_is_reported() {
    let project = Project { files: &[("/project/a.env", "A=2\u{a0}# each\n")], ..COMPOSE };
    assert!(project.warnings(&[&service("env_file: a.env")])[0].contains("a.env:1:1: a no-break space"));
}

#[test]
fn values_are_those_of_compose() {
    for (written, expected) in [
        ("'a$ $1 $(b) $$'", "A=a$ $1 $(b) $"),
        ("'${HOME:-{x}}'", "A=/home/me"),
        ("089", "A=89"),
        ("1000000.0", "A=1e+06"),
        ("2024-1-31", "A=2024-01-31 00:00:00 +0000 UTC"),
        ("'2024-01-31'", "A=2024-01-31"),
        ("null", "A"),
    ] {
        assert_eq!(container(&format!("environment: {{A: {written}}}")).env, [expected]);
    }
    assert_eq!(container("environment: [FROM_CALLER=]").env, ["FROM_CALLER="]);
    assert!(COMPOSE.errors(&service("hostname: 2024-01-31T10:00:00Z")).contains("put it in quotes"));
    assert_eq!(container("stop_grace_period: 1d1h").stop_grace_period, Some(Duration::from_secs(25 * 3600)));
}

#[test]
fn commands_are_split_as_by_compose() {
    let args = |text: &str| container(&format!("command: |-\n  {text}")).args;
    assert_eq!(
        args(r#"a\tb "c\nd" 'e\f' #g $$(h "i") `j k` ''"#),
        ["a\tb", "c\nd", r"e\f", "#g", "$(h \"i\")", "`j k`", ""]
    );
    assert_eq!(args("a 2>log"), ["a"]);
    assert!(COMPOSE.warnings(&[&service("command: a && b")])[0].contains("from the unquoted & on is dropped"));
    assert!(COMPOSE.errors(&service("command: a (b)")).contains("unquoted parenthesis"));
}

#[test]
fn an_empty_entrypoint_removes_that_of_the_image() {
    assert_eq!(container("entrypoint: []\ncommand: a").command, [""]);
    assert_eq!(container("entrypoint: ''\ncommand: a").command, [""]);
    assert!(COMPOSE.errors(&service("entrypoint: []")).ends_with("add command:"));
}

#[test]
fn only_templates_over_the_task_stay_templates() {
    let env = |value: &str| container(&format!("environment: {{A: '{value}'}}")).env.concat();
    for template in ["{{.Task.Slot}}-{{.Node.Hostname}}", "{{index .Service.Labels \"a\"}}"] {
        assert_eq!(env(template), format!("A={template}"));
    }
    for literal in ["{{.Name}}", "{{ user }}", "{{", "{{.}}", "{{1}}", "{{.Task.Title}}", "{{.Node.ID}} {{.Other}}"] {
        assert_eq!(env(literal), format!("A={}", literal.replace("{{", "{{\"{{\"}}")));
    }
    let stack = COMPOSE.load(&[&service("volumes: ['./{{a}}:/{{b}}']")]).stack;
    assert_eq!(stack.local_mounts[0].name, "./{{a}}");
    assert_eq!(stack.local_mounts[0].target, stack.services[0].spec.task.container.mounts[0].target);
}

#[test]
fn restarts_default_to_on_failure_with_backoff() {
    let policy = |lines: &str| {
        let restart = COMPOSE.web(&[&service(lines)]).spec.task.restart;
        (restart.condition, restart.delay.as_secs(), restart.backoff_max.as_secs())
    };
    assert_eq!(policy(""), (RestartCondition::OnFailure, 1, 30));
    assert_eq!(policy("restart: always"), (RestartCondition::Any, 1, 30));
    assert_eq!(policy("deploy: {restart_policy: {condition: always, delay: 40s}}"), (RestartCondition::Any, 40, 0));
    assert_eq!(policy("deploy: {restart_policy: {condition: 'no'}}").0, RestartCondition::None);
}

#[test]
fn an_awaited_service_is_not_restarted() {
    let file = service("") + "  app: {image: a, depends_on: {web: {condition: service_completed_successfully}}}";
    let web = COMPOSE.web(&[&file]).spec;
    assert!(web.task.restart.condition == RestartCondition::None && !web.mode.is_job());
    assert_eq!(COMPOSE.warnings(&[&file]), [""; 0]);
    assert!(STACK.warnings(&[&file])[0].ends_with("set restart: \"no\" on it"));
}

#[test]
fn the_last_of_two_items_for_one_target_wins() {
    let lines = "volumes: ['/a:/x', '/b:/x/']\nports: ['80:80', {target: 80, published: 80}, '90-92:90']\n\
                 configs: [a, {source: b, target: /a}]";
    let web = COMPOSE.web(&[&(service(lines) + "configs: {a: {file: absent}, b: {content: b}}")]);
    let sources: Vec<_> = web.spec.task.container.mounts.into_iter().map(|mount| mount.source).collect();
    assert_eq!(sources, [MountSource::Bind { path: "/b".to_owned(), propagation: String::new(), create: true }]);
    assert_eq!(web.spec.endpoint.ports.iter().map(|port| port.published_port).collect::<Vec<_>>(), [80, 90]);
    assert_eq!(web.configs.iter().map(|config| config.name.as_str()).collect::<Vec<_>>(), ["shop_b"]);
}

#[test]
fn files_and_documents_merge_as_in_compose() {
    let base = "version: '2.4'\nservices:\n  db: {image: a}\n  web: {image: a, hostname: h, secrets: [s], healthcheck: {test: a},\n    \
                networks: {default: {aliases: [x]}}, depends_on: {db: {condition: service_healthy}}}\n\
                secrets: {s: {external: true}, unused: {file: absent}}\n\
                networks: {default: {driver: bridge, ipam: {config: [{subnet: 10.1.0.0/24, gateway: 10.1.0.9}]}}}\n";
    let over = "version: '3'\nservices:\n  db:\n  web: {hostname: null, secrets: [{source: s, target: t}], depends_on: [db],\n    \
                healthcheck: {disable: true}, networks: {default: {aliases: [y]}}}\n\
                secrets: {s: {file: absent}}\nnetworks: {default: {ipam: {config: [{subnet: 10.1.0.0/24}]}}}\n";
    let Loaded { stack, warnings, .. } = COMPOSE.load(&[base, over]);
    let web = &stack.services[1];
    assert_eq!(web.networks[0].aliases, ["x", "y", "web"]);
    assert_eq!(web.secrets.iter().map(|secret| secret.file.name.as_str()).collect::<Vec<_>>(), ["s", "t"]);
    assert_eq!(web.spec.depends_on[0].condition, DependencyCondition::Started);
    assert_eq!(web.spec.task.container.hostname, "h");
    assert_eq!(web.spec.task.container.health_check.as_ref().expect("a health check").test, ["NONE"]);
    assert!(stack.secrets.is_empty() && stack.networks[0].ipam[0].gateway.is_some());
    assert_eq!(warnings, []);
    assert_eq!(COMPOSE.load(&[&format!("---\n{base}---\n{over}---\n# end\n")]).stack, stack);
    assert!(COMPOSE.errors(&(service("") + "---\nbogus: 1")).starts_with("stack.yml:5:1: "));
}

#[test]
fn keys_of_compose_are_mapped() {
    let lines = "cpu_quota: 25000\ncpu_period: 50000\nannotations: {a: b, c: d}\nlabels: {c: e}\nattach: false\n\
                 develop: {watch: []}\nruntime: runc\nmac_address: '02:00:00:00:00:01'\nmemswap_limit: -1\n\
                 logging: {driver: none, options: {max-file: 2}}\n\
                 volumes: ['/a:/a:cached']\nextra_hosts: ['h:10.0.0.1,10.0.0.2']";
    assert_eq!(COMPOSE.warnings(&[&service(lines)]), [""; 0]);
    let StackService { spec, networks, .. } = COMPOSE.web(&[&service(lines)]);
    assert_eq!(spec.task.resources.limit_nano_cpus, 500_000_000);
    assert_eq!([&spec.task.container.labels["a"], &spec.task.container.labels["c"]], ["b", "e"]);
    assert_eq!(spec.task.container.hosts, ["10.0.0.1 h", "10.0.0.2 h"]);
    assert_eq!(networks[0].driver_options.values().collect::<Vec<_>>(), ["02:00:00:00:00:01"]);
    assert_eq!(COMPOSE.web(&[&service("cpu_count: 2")]).spec.task.resources.limit_nano_cpus, 2_000_000_000);
    assert_eq!(container("pull_policy: daily").pull_policy, PullPolicy::Always);
}

#[test]
fn volumes_from_shares_the_listed_volumes() {
    let file = service("volumes_from: ['data:ro']\nvolumes: ['/own:/b']")
        + "  data: {image: a, volumes: [/var/a, '/b:/b', './c:/c']}";
    let stack = COMPOSE.load(&[&file]).stack;
    let [data, web] = [0, 1].map(|at| &stack.services[at].spec.task.container.mounts);
    assert!(matches!(&web[0].source, MountSource::Volume { name, .. } if name == "shop_data-var-a"));
    assert_eq!(web[0].source, data[0].source);
    assert_eq!(web.iter().map(|mount| mount.read_only).collect::<Vec<_>>(), [true, false, true]);
    assert_eq!(stack.local_mounts.len(), 2);
    assert_eq!(stack.services[1].spec.depends_on[0].service, "shop_data");
    for (from, why) in [("web", "cycle"), ("container:x", "not a service"), ("bare", "lists no volumes")] {
        let errors = COMPOSE.errors(&(service(&format!("volumes_from: ['{from}']")) + "  bare: {image: a}"));
        assert!(errors.contains(why), "{errors}");
    }
}

#[test]
fn a_service_key_may_have_dots() {
    let stack = COMPOSE.load(&[&(service("links: [laravel.test]") + "  laravel.test: {image: a}")]).stack;
    assert_eq!(stack.services[0].spec.name, "shop_laravel-test");
    assert_eq!(stack.services[0].networks[0].aliases, ["laravel.test"]);
    assert_eq!(stack.services[1].spec.depends_on[0].service, "shop_laravel-test");
}

#[test]
fn container_name_is_an_alias_in_both_dialects() {
    for project in [STACK, COMPOSE] {
        let file = service("container_name: notes\nnetworks: [a, default]") + "networks: {a: }";
        assert!(project.web(&[&file]).networks.iter().all(|network| network.aliases == ["web", "notes"]));
        assert_eq!(project.warnings(&[&file]), [""; 0]);
        assert_eq!(project.web(&[&service("container_name: notes\nnetwork_mode: host")]).networks[0].aliases, [""; 0]);
    }
}

#[test]
fn a_written_update_order_is_noted() {
    let has_order =
        |config: &str| COMPOSE.web(&[&service(&format!("deploy: {{update_config: {config}}}"))]).has_update_order;
    assert!(has_order("{order: stop-first}") && !has_order("{delay: 1s}"));
}

#[test]
fn the_stack_dialect_names_the_variables_that_compose_reads_differently() {
    let warnings = Project { files: ENV_FILES, ..STACK }.warnings(&[&service("env_file: app.env")]);
    let count = |name: &str| warnings.iter().filter(|warning| warning.contains(name)).count();
    assert_eq!(["URL", "WORKERS", "QUOTED", "PW", "abc"].map(count), [1, 1, 1, 0, 0], "{warnings:?}");
}

#[test]
fn the_stack_dialect_warns_of_each_silent_difference() {
    for (files, key) in [
        (&["command: a && b"][..], "command"),
        (&["entrypoint: []"], "entrypoint"),
        (&["ports: ['90-92:90']"], "ports"),
        (&["hostname: '{{\"a\"}}'"], "hostname"),
        (&["environment: {A: 2024-01-31}"], "environment"),
        (&["ports: ['80:80']", "ports: ['80:81']"], "ports"),
        (&["networks: {default: {aliases: [a]}}", "networks: {default: {aliases: [b]}}"], "networks"),
    ] {
        let files: Vec<String> = files.iter().map(|lines| service(lines)).collect();
        let warnings = STACK.warnings(&files.iter().map(String::as_str).collect::<Vec<_>>());
        let is_about = |warning: &str| warning.contains(&format!("web.{key}: ")) && warning.contains("swarm deploy");
        assert!(matches!(&warnings[..], [one] if is_about(one)), "{files:?}: {warnings:?}");
    }
    let files =
        [&service("volumes: ['/b:/b/', '/c:/c']\ndns: [1.1.1.1]"), &service("volumes: ['/a:/a']\ndns: [1.1.1.1]")];
    assert_eq!(STACK.warnings(&files.map(String::as_str)), [""; 0]);
}

#[test]
fn the_stack_dialect_names_swarm_deploy_where_that_accepts_the_file() {
    for lines in ["cpu_quota: 1000", "hostname: a$", "environment: {A: '{{x}}'}", "volumes: ['/a:/x', '/b:/x']"] {
        assert!(STACK.errors(&service(lines)).ends_with("; swarm deploy accepts this"), "{lines}");
    }
    assert!(STACK.errors(&(service("") + "version: '2.4'")).contains("use swarm deploy"));
    assert!(!STACK.errors(&service("bogus: 1")).contains("swarm deploy"));
}

#[test]
fn expansions_of_the_compose_dialect_are_charged_to_the_budget() {
    let link = |at: usize| format!("  s{at}: {{image: a, volumes_from: [s{0}, s{0}, s{0}, s{0}]}}\n", at + 1);
    let file = format!("services:\n{}  s15: {{image: a, volumes: ['/a:/a']}}", (0..15).map(link).collect::<String>());
    assert!(COMPOSE.errors(&file).contains("the stack expands to more than"));
    let documents = vec![service(""); 17].join("---\n");
    assert!(COMPOSE.errors(&documents).contains("at most 16 YAML documents"));
}

#[test]
fn a_rollback_has_the_order_of_the_update_unless_the_file_sets_one() {
    use swarm_model::model::UpdateOrder::{StartFirst, StopFirst};
    for (rollback, expected) in [("{parallelism: 2}", StartFirst), ("{order: stop-first}", StopFirst)] {
        let file = service(&format!("deploy: {{update_config: {{order: start-first}}, rollback_config: {rollback}}}"));
        assert_eq!(COMPOSE.web(&[&file]).spec.rollback_config().order, expected);
    }
}

#[test]
fn long_keys_get_distinct_short_names_and_stay_aliases() {
    let [a, b] = ["a", "b"].map(|end| format!("{}-{end}", "consumer".repeat(7) + "xy"));
    let file = format!("services: {{{a}: {{image: x, profiles: ['']}}, {b}: {{image: x, depends_on: [{a}]}}}}");
    let services = COMPOSE.load(&[&file]).stack.services;
    let [a, b] = [a, b].map(|key| services.iter().find(|it| it.networks[0].aliases == [key.clone()]).unwrap());
    assert!(a.spec.name.len() == 63 && a.spec.name.starts_with("shop_consumer") && a.spec.name != b.spec.name);
    assert_eq!(b.spec.depends_on[0].service, a.spec.name);
}

#[test]
fn an_unset_variable_draws_one_warning() {
    assert_eq!(COMPOSE.warnings(&[&service("environment: {A: $ZONE, B: $ZONE, C: $OTHER}")]).len(), 2);
}
