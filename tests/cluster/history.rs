//! The history of a stack outlives restarts of the daemons and the replacement of a host.

mod long {
    use std::time::{Duration, SystemTime};

    use serde_json::{Value, json};

    use crate::harness::{Cluster, Probe as _, SOON, browser, http, wait_until};

    const SLOW_MINUTES: u64 = 10;
    /// Of each host in each minute.
    const REQUESTS: u64 = 10;
    const STACK: &str = r#"
services:
  web:
    image: app:1
    command:
      - sh
      - -c
      - |
        printf '#!/bin/sh\nsleep 0.5\nprintf "Content-Type: text/plain\\r\\n\\r\\n"\n' > /www/cgi-bin/tickets
        chmod +x /www/cgi-bin/tickets
        exec httpd -f -p 8080 -h /www
    stop_grace_period: 1s
    x-routes: [{host: desk.test, port: 8080, tls: "off"}]
    deploy: {replicas: 2, update_config: {order: start-first, monitor: 100ms}}
  worker:
    image: app:1
    command: [sh, -c, 'head -c 3000000 /dev/zero > /data/queue; until rm /data/crash; do sleep 1; done 2>/dev/null; exit 1']
    volumes: ['data:/data']
    stop_grace_period: 0s
    deploy: {placement: {constraints: [node.id == NODE]}}
volumes: {data: {}}
"#;

    fn now() -> u64 {
        SystemTime::UNIX_EPOCH.elapsed().expect("the clock is set").as_secs()
    }

    fn sleep_until(time: u64) {
        std::thread::sleep(Duration::from_secs(time.saturating_sub(now())));
    }

    fn request(cluster: &Cluster, host: u8, path: &str) {
        let response = http::get_with(cluster.host(host).address, 80, path, "Host: desk.test\r\n");
        assert_eq!(response.expect("the route responds").status, 200);
    }

    fn report(cluster: &Cluster, host: u8, start: u64, format: &str) -> String {
        let [since, until] = [start, start + (SLOW_MINUTES + 1) * 60].map(|time| time.to_string());
        cluster.swarm(host, &["stack", "report", "--since", &since, "--until", &until, "--format", format, "desk"])
    }

    #[test]
    #[ignore = "it takes 14 minutes: make test-long"]
    fn ten_slow_minutes_and_a_deploy_stay_on_the_chart_and_in_the_report() {
        prereq::require!("node", "chromium");
        if !browser::is_built() {
            return;
        }
        let cluster = Cluster::apart("history", 3);
        cluster.form(3, 3);
        cluster.load_app(1);
        cluster.load_app(2);
        let stack = STACK.replace("NODE", &cluster.node_id(1));
        cluster.deploy(1, "desk", &stack);
        cluster.wait_running(1, "desk_web", 2, SOON);

        // One normal minute comes first. Each minute's requests end well before the next begins.
        let start = (now() + 10).next_multiple_of(60);
        for minute in 0..=SLOW_MINUTES {
            sleep_until(start + minute * 60 + 2);
            for index in 0..REQUESTS * 3 {
                let path = if minute == 0 { "/".to_owned() } else { format!("/cgi-bin/tickets/{index}?key=secret") };
                request(&cluster, (index % 3) as u8 + 1, &path);
            }
            match minute {
                3 => drop(cluster.swarm(1, &["service", "exec", "desk_worker", "touch", "/data/crash"])),
                5 => cluster.deploy(1, "desk", &stack.replacen("app:1", "app:2", 1)),
                // The requests of this minute have not been stored yet.
                7 => {
                    ["1", "2", "3"].into_iter().for_each(|host| cluster.dev(&["kill", host]));
                    ["1", "2", "3"].into_iter().for_each(|host| cluster.dev(&["start", host]));
                }
                _ => {}
            }
        }
        sleep_until(start + (SLOW_MINUTES + 1) * 60 + 10);

        let lost = cluster.node_id(3);
        cluster.destroy(3);
        wait_until("the lost host is removed", SOON, || {
            cluster.try_swarm(1, &["node", "demote", &lost]);
            cluster.try_swarm(1, &["node", "rm", "--force", &lost]).status.success()
        });
        cluster.dev(&["heal"]);
        cluster.dev(&["start", "3"]);
        cluster.swarm(3, &["image", "load", "-i", &cluster.dir.path().join("app-2.tar").display().to_string()]);
        cluster.join(3, 1, "manager");
        cluster.wait_all_vote(1);
        for host in [1, 2] {
            cluster.stop_daemon(host);
            cluster.dev(&["start", &host.to_string()]);
            cluster.wait_all_vote(3);
        }

        let read = |host| serde_json::from_str::<Value>(&report(&cluster, host, start, "json")).expect("JSON");
        wait_until("the new host has the history", SOON * 2, || read(3)["Traffic"] == read(1)["Traffic"]);
        for host in 1..=3 {
            assert_is_complete(&read(host), start);
        }
        let text = report(&cluster, 3, start, "text");
        println!("{text}");
        assert_eq!(text.matches(" desk.test/cgi-bin/tickets/* ").count() as u64, SLOW_MINUTES, "{text}");
        assert!(text.contains("release of revision 2") && !text.contains("secret"), "{text}");
        let slow = REQUESTS * 3 * SLOW_MINUTES;
        cluster.browse("history.ts", &json!({ "requests": slow + REQUESTS * 3, "slow": slow }));
    }

    fn assert_is_complete(report: &Value, start: u64) {
        let column = |value: &Value| value.as_array().expect("a column").clone();
        assert_eq!(report["Time"][0], start, "{report}");
        assert_eq!(column(&report["Traffic"]["Requests"]), [REQUESTS * 3; SLOW_MINUTES as usize + 1], "{report}");
        let is_slow = column(&report["Traffic"]["Median"]).into_iter().map(|median| median.as_f64() > Some(0.4));
        assert!(is_slow.eq((0..=SLOW_MINUTES).map(|minute| minute > 0)), "{report}");

        let releases = column(&report["Marks"]).into_iter().filter(|mark| mark["Kind"] == "release");
        let minutes = releases.map(|mark| (mark["Time"].as_u64().expect("a time") / 1000 - start) / 60);
        assert_eq!(minutes.collect::<Vec<_>>(), [5], "{report}");

        let [web, worker] = [0, 1].map(|index| &report["Services"][index]);
        let restarts = |service: &Value| column(&service["Restarts"]).iter().filter_map(Value::as_u64).sum::<u64>();
        assert_eq!((restarts(web), restarts(worker), &worker["Restarts"][3]), (0, 1, &json!(1)), "{report}");
        assert!(column(&web["Memory"]).iter().all(|bytes| bytes.as_u64() > Some(0)), "{report}");
        assert!(report["Volumes"][0]["Size"][SLOW_MINUTES as usize].as_u64() >= Some(3_000_000), "{report}");
    }
}
