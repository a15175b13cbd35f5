use super::*;

/// `NAME KEY=VALUE ...`
fn driver(text: &str) -> LogDriver {
    let mut words = text.split(' ');
    let name = words.next().unwrap().to_owned();
    let pairs = words.map(|word| word.split_once('=').unwrap_or((word, "")));
    LogDriver { name, options: pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect() }
}

#[test]
fn addresses_have_dockers_forms_and_defaults() {
    for (text, address) in [
        ("journald tag={{.Name}} mode=non-blocking", "Unix(\"/run/systemd/journal/socket\")"),
        ("syslog", "Unix(\"/dev/log\")"),
        ("syslog syslog-address=udp://logs.lan syslog-facility=23", "Udp(\"logs.lan\", 514)"),
        ("syslog syslog-address=tcp+tls://[::1]:6514", "Tls(\"::1\", 6514)"),
        ("syslog syslog-address=unixgram:///run/log", "Unix(\"/run/log\")"),
        ("fluentd fluentd-async=true", "Tcp(\"127.0.0.1\", 24224)"),
        ("fluentd fluentd-address=:1", "Tcp(\"127.0.0.1\", 1)"),
        ("fluentd fluentd-address=tls://a", "Tls(\"a\", 24224)"),
        ("gelf gelf-address=tcp://a:12201", "Tcp(\"a\", 12201)"),
        ("loki:latest loki-url=http://a:3100/loki/api/v1/push loki-retries=5", "Tcp(\"a\", 3100)"),
        ("grafana/loki-docker-driver:3.3.2-amd64 loki-url=https://u:p@w@a/push", "Tls(\"a\", 443)"),
    ] {
        assert_eq!(format!("{:?}", Collector::of(&driver(text)).unwrap().unwrap().address), address);
    }
    assert_eq!(Collector::of(&driver("json-file max-size=1m")), Ok(None));
}

#[test]
fn bad_options_are_named_and_their_values_are_not() {
    for (text, start) in [
        ("journald syslog-address=hunter2", "syslog-address: is not an option of the log driver journald: use env,"),
        ("journald tag={{.Nmae}}", "tag: invalid template: unknown field .Nmae"),
        ("journald tag={{.Name", "tag: invalid template"),
        ("journald env-regex=(", "env-regex: invalid regular expression: unclosed group"),
        ("journald labels-regex=(a{999}){999}", "labels-regex: invalid regular expression"),
        ("journald mode=fast", "mode: must be blocking or non-blocking"),
        ("journald https://u:hunter2@a", "(invalid name): is not an option"),
        ("syslog syslog-address=tcp://u:hunter2@a", "syslog-address: must be udp://"),
        ("syslog syslog-address=a:514", "syslog-address: must be"),
        ("syslog syslog-address=tcp://a:65536", "syslog-address: must be"),
        ("syslog syslog-address=unix://log", "syslog-address: must be"),
        ("syslog syslog-facility=24", "syslog-facility: must be"),
        ("syslog syslog-format=json", "syslog-format: must be"),
        ("syslog syslog-tls-cert=/c", "syslog-tls-cert: must be set together with syslog-tls-key"),
        ("syslog syslog-tls-ca-cert=ca.pem", "syslog-tls-ca-cert: must be the absolute path"),
        ("fluentd fluentd-address=tcp://a/path", "fluentd-address: must be"),
        ("fluentd fluentd-retry-wait=5", "fluentd-retry-wait: must be a duration"),
        ("gelf", "gelf-address: is required"),
        ("gelf gelf-address=udp://a", "gelf-address: must be"),
        ("gelf gelf-address=tcp://a:1 gelf-compression-type=gzip", "gelf-compression-type: needs a udp://"),
        ("gelf gelf-address=udp://a:1 gelf-compression-level=10", "gelf-compression-level: must be"),
        ("loki loki-url=https://u:1/hunter2@a/push", "loki-url: must be"),
        ("loki loki-url=ftp://u:hunter2@a", "loki-url: must be"),
        ("loki loki-url=http://a loki-external-labels=a-b=c", "loki-external-labels: must be"),
        ("loki loki-url=http://a loki-pipeline-stages=x", "loki-pipeline-stages: is not supported"),
    ] {
        let driver = driver(text);
        let error = Collector::of(&driver).and_then(|_| check_patterns(&driver)).unwrap_err().to_string();
        assert!(error.starts_with(start) && !error.contains("hunter2"), "{text}: {error}");
    }
    let loki = Collector::of(&driver("loki loki-url=http://u:hunter2@a loki-proxy-url=http://u:hunter2@b"));
    assert!(!format!("{:?}", loki.unwrap()).contains("hunter2"));
}

#[test]
fn tags_and_attributes_come_from_the_container() {
    let container = Container {
        id: "0123456789abcdef".to_owned(),
        name: "web".to_owned(),
        image_name: "nginx:1".to_owned(),
        env: ["APP_A=1", "APP_B=x=y", "tier=env", "SECRET=s"].map(str::to_owned).into(),
        labels: driver(" tier=label team=a\nb other=o").options,
        ..Container::default()
    };
    let tag = |text: &str| container.tag(&driver(text)).unwrap();
    assert_eq!([tag("syslog"), tag("syslog tag=")], ["0123456789ab"; 2]);
    assert_eq!(tag("syslog tag={{.ImageName}}/{{.Name}}/{{.FullID}}"), "nginx:1/web/0123456789abcdef");
    assert_eq!(container.expand("tag", "{{index .ContainerLabels \"team\" | upper}}").unwrap(), "A_B");
    let selected = container.attributes(&driver(r"gelf labels=tier,none labels-regex=^tea env=tier env-regex=^APP_\w"));
    assert_eq!(selected.unwrap(), driver(" tier=env team=a\nb APP_A=1 APP_B=x=y").options);
    let large = Container { env: vec![format!("A={}", "x".repeat(40_000))], ..container };
    assert!(large.attributes(&driver("gelf env=A")).is_err());
}

#[test]
fn the_default_fills_in_what_a_container_leaves_out() {
    let udp = "gelf gelf-address=udp://a:1 gelf-compression-type=none";
    for (own, default, expected) in [
        (None, udp, udp),
        (Some(" tag=t"), "syslog tag=d labels=l", "syslog tag=t labels=l"),
        (Some("gelf"), udp, udp),
        (Some("gelf gelf-address=tcp://b:1"), udp, "gelf gelf-address=tcp://b:1"),
        (Some("local"), udp, "local"),
        (Some("none"), udp, "none"),
        (Some(" max-size=1m"), "none", "none"),
        (Some("json-file max-file=2"), " max-size=1m", "json-file max-file=2 max-size=1m"),
        (Some("loki:latest"), "loki loki-url=http://a", "loki:latest loki-url=http://a"),
    ] {
        assert_eq!(effective(own.map(driver).as_ref(), &driver(default)), driver(expected), "{own:?}");
    }
}
