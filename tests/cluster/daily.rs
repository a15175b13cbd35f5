//! Everyday work on a project: Compose's commands, secrets from sops, a pipeline's token and OpenTofu.

use crate::harness::{Cluster, SOON, tool, wait_until};
use crate::project::{Laptop, upload_images};

const COMMON: &str =
    "image: 'app:1', command: sleep 1d, stop_grace_period: 0s, deploy: {update_config: {monitor: 1ms}}";

fn with_images(cluster: &Cluster) -> Laptop<'_> {
    let laptop = Laptop::new(cluster);
    upload_images(&laptop);
    laptop
}

#[test]
fn compose_commands_keep_data_until_its_deletion_is_confirmed() {
    let cluster = Cluster::up("habits", 1);
    let laptop = with_images(&cluster);
    let mounts = "volumes: ['data:/data', './files:/files', 'shop_kept:/kept', /own, './code:/code']";
    let migrate = format!("image: 'app:1', command: [sh, -c, 'echo migrated >> /data/rows'], {mounts}");
    let web = format!("{COMMON}, {mounts}, depends_on: {{migrate: {{condition: service_completed_successfully}}}}");
    let services = format!("migrate: {{{migrate}}}, web: {{{web}}}, tool: {{{COMMON}, {mounts}, profiles: [tools]}}");
    laptop.write(
        "compose.yaml",
        &format!("services: {{{services}}}\nvolumes: {{data: {{}}, shop_kept: {{external: true}}}}"),
    );
    laptop.write("code/main", "1");
    laptop.sh("echo first | swarm compose run --rm tool tee /data/rows /files/rows /kept/rows");
    let said = laptop.fails(
        "timeout --preserve-status -s INT 1m swarm compose up > ../log & \
        until swarm compose ps --status running | grep -q web; do sleep 0.2; done; kill -INT $!; wait $!",
        130,
    );
    assert!(said.contains("on the cluster at") && said.contains("keep running"), "{said}");
    assert!(laptop.fails("swarm logs web", 1).contains("web is the service shop_web"));
    assert!(laptop.fails("swarm compose run --service-ports web", 125).contains("--service-ports is not supported"));
    assert!(laptop.sh("swarm compose stop; swarm status; swarm stack services").contains("0/0 (stopped)"));
    assert_eq!(laptop.sh("swarm compose start; swarm compose exec web cat /data/rows"), "first\nmigrated");
    laptop.sh("swarm compose exec web touch /own/live; swarm compose run web touch /own/other");
    assert_eq!(laptop.sh("swarm compose exec web ls /own"), "live");
    laptop.write("code/main", "2");
    assert!(laptop.sh("swarm compose run web true 2>&1").contains("undeployed changes in ./code"));
    assert!(laptop.fails("swarm compose down -v", 1).contains("Deletes: shop_data"));
    laptop.sh("swarm compose exec web true; swarm compose run -d web; swarm compose down -v --yes");
    assert_eq!(laptop.sh("swarm compose run web cat /data/rows /files/rows /kept/rows"), "migrated\nfirst\nfirst");
}

#[test]
fn the_other_compose_commands_act_on_the_containers_of_every_host() {
    let cluster = Cluster::up("others", 2);
    let laptop = with_images(&cluster);
    let web = "command: [sh, -c, 'trap \"echo reloaded\" HUP; httpd -h /www; echo up; while :; do sleep 0.1; done']";
    let web = format!("{}, ports: ['8080:80'], depends_on: [db]", COMMON.replace("command: sleep 1d", web));
    let db = format!("{COMMON}, restart: always, volumes: ['data:/data']");
    let test = "image: 'app:1', command: [sh, -c, 'sleep 1; exit 3'], restart: 'no', profiles: [test]";
    let services = format!("web: {{{web}}}, db: {{{db}}}, test: {{{test}}}");
    laptop.write("compose.yaml", &format!("services: {{{services}}}\nvolumes: {{data: {{}}}}"));
    assert!(laptop.fails("swarm compose kill", 1).contains("has no deployed service"));
    laptop.sh("swarm compose up -d; swarm compose scale web=2; swarm compose exec db touch /data/row");
    let states = || laptop.sh("swarm compose ps -a --format '{{.Name}} {{.State}}' web db");
    let top = laptop.sh("swarm compose top");
    assert!(top.contains("shop-web-2\n") && top.contains("sleep 1d"), "{top}");
    assert_eq!(laptop.sh("swarm compose stats --no-stream web").lines().count(), 3);
    assert!(laptop.sh("swarm compose port web 80").ends_with(":8080"));
    assert!(laptop.fails("swarm compose port db 5432", 1).contains("does not publish port 5432/tcp"));
    assert_eq!(laptop.sh("swarm compose images --format '{{.Service}} {{.Repository}}'"), "db app\nweb app");

    laptop.sh("swarm compose kill -s HUP web");
    wait_until("both have it", SOON, || laptop.sh("swarm compose logs web").matches("reloaded").count() == 2);
    assert!(laptop.sh("swarm compose rm -f 2>&1").contains("No stopped services"));
    laptop.sh("swarm compose pause db; swarm compose stop db; swarm compose start db");
    laptop.sh("swarm compose pause db; swarm compose kill db");
    assert!(laptop.fails("swarm compose pause db", 1).contains("no container is running"));
    assert_eq!(states(), "shop-db-1 exited\nshop-web-1 running\nshop-web-2 running");
    let events = laptop.sh("swarm compose events --json --since 10m --until 0s db");
    assert!(events.contains(r#""action":"die""#) && !events.contains(r#""service":"web""#), "{events}");
    assert!(laptop.fails("swarm compose rm", 1).contains("add --force"));
    laptop.sh("swarm compose rm -f");
    assert_eq!(laptop.sh("swarm stack services --format '{{.Name}}'"), "shop_web");
    let start = "swarm compose stop web; swarm compose start web";
    assert!(laptop.fails(start, 1).contains("web depends on shop_db, which is not deployed"));
    assert_eq!(laptop.sh("swarm compose up -d >&2; swarm compose exec db ls /data"), "row");

    laptop.sh("swarm compose kill -s HUP web; swarm compose restart web");
    let tail = || laptop.sh("swarm compose logs --tail 1 web");
    wait_until("each replica has one line", SOON, || tail().lines().count() == 2 && !tail().contains("reloaded"));
    laptop.sh("swarm compose up -d test || true");
    laptop.fails("swarm compose wait test", 3);
    assert!(laptop.sh("swarm compose rm -f 2>&1").ends_with("Removing service shop_test"));
    assert!(laptop.fails("swarm compose watch", 1).contains("swarm deploy"));
    let holder = laptop.sh("swarm compose ps --format '{{.Node}}' db");
    let other = if holder == cluster.node_name(1) { 2 } else { 1 };
    laptop.sh("swarm compose down");
    let remove = format!("swarm -H {} volume rm shop_data 2>&1 || true", cluster.docker_host(other));
    wait_until("it names the node", SOON, || laptop.sh(&remove).contains(&format!("--node {holder} shop_data")));
}

#[test]
fn a_small_change_to_a_large_directory_is_sent_alone_and_gives_the_same_files() {
    let cluster = Cluster::up("layers", 1);
    let laptop = with_images(&cluster);
    let mounts = "volumes: ['./site:/read:ro', './site:/write']";
    laptop.write("compose.yaml", &format!("services: {{web: {{{COMMON}, {mounts}}}}}"));
    (0..300).for_each(|number| laptop.write(&format!("site/pages/{number}"), "page"));
    ["bin/run", "gone/file", "was-file", "private/key"].iter().for_each(|it| laptop.write(&format!("site/{it}"), "1"));
    laptop.sh("chmod 700 site/private; git add -A; git commit -qm first; swarm deploy");
    let list = "find . -exec stat -c \"%N %a %u\" {} + | sort; find . -type f -exec md5sum {} + | sort";
    let files = |project: &str| {
        let of = |path| laptop.sh(&format!("swarm compose -p {project} exec web sh -c 'cd {path}; {list}'"));
        ["/read", "/write"].map(of)
    };
    let first = files("shop");

    laptop.sh("cd site; echo 2 | tee pages/7 private/key new; chmod +x bin/run; rm -r gone was-file; \
        mkdir was-file; echo 2 > was-file/file; ln -s pages/7 link; git add -A; git commit -qm second");
    laptop.sh("swarm deploy; swarm deploy -p whole");
    let layers = "swarm image inspect -f '{{len .RootFS.Layers}}' $(swarm image ls -aq) | sort -u";
    assert_eq!(laptop.sh(layers), "1\n2");
    let second = files("shop");
    assert!(second == files("whole") && second != first, "{second:?}");
    let container = laptop.sh("swarm compose ps -q");
    laptop.sh("mkdir ../colleague; HOME=$PWD/../colleague swarm deploy");
    assert_eq!(laptop.sh("swarm compose ps -q"), container, "a client without the index sees no change");
    laptop.sh("swarm stack rollback");
    assert_eq!(files("shop"), first);
}

#[test]
fn a_project_is_deployed_over_ssh() {
    let cluster = Cluster::up("overssh", 1);
    let laptop = with_images(&cluster);
    laptop.write("bin/ssh", &format!("#!/bin/sh\nexec swarm -H {} system dial-stdio\n", cluster.docker_host(1)));
    laptop.write("compose.yaml", &format!("services: {{web: {{{COMMON}}}}}"));
    let script =
        "export PATH=$PWD/bin:$PATH SWARM_HOST=ssh://far; swarm deploy >&2; swarm compose ps --format '{{.State}}'";
    assert_eq!(laptop.sh(script), "running");
}

#[test]
fn a_value_from_sops_reaches_the_process_and_nothing_else() {
    prereq::require!("sops", "age-keygen");
    let cluster = Cluster::up("sops", 2);
    let (mut laptop, sops, keygen) = (with_images(&cluster), tool("sops"), tool("age-keygen"));
    let (sops, keygen) = (sops.display(), keygen.display());
    laptop.env.push(("SOPS_AGE_KEY_FILE", "../age.key".into()));
    let recipient = laptop.sh(&format!("{keygen} -o ../age.key; {keygen} -y ../age.key"));
    let encrypt = |value: &str| {
        laptop.sh(&format!("echo 'db: {value}' > secrets.yaml; {sops} encrypt -i --age {recipient} secrets.yaml"))
    };
    let web = format!(
        "{COMMON}, scale: 2, secrets: [{{source: db, x-env: PASSWORD}}], healthcheck: {{test: '[ $$PASSWORD ]', interval: 1s}}"
    );
    let secret = format!("x-command: [{sops}, decrypt, --extract, '[\"db\"]', secrets.yaml]");
    laptop.write("compose.yaml", &format!("services: {{web: {{{web}}}}}\nsecrets: {{db: {{{secret}}}}}"));
    assert!(laptop.fails("swarm deploy", 1).contains("--allow-commands"));
    assert!(laptop.fails("swarm deploy --allow-commands", 1).contains("failed with"));
    let mut shown = String::new();
    for value in ["needle-one", "needle-two"] {
        encrypt(value);
        shown +=
            &laptop.sh("swarm deploy --allow-commands --dry-run --verbose 2>&1; swarm -D deploy --allow-commands 2>&1");
        assert!(
            laptop.sh("swarm compose exec --index 2 web cat /proc/1/environ").contains(&format!("PASSWORD={value}\0"))
        );
    }
    assert_eq!(laptop.sh("swarm service run shop_web sh -c 'echo ${PASSWORD#*-}'"), "two");
    assert_eq!(laptop.sh("swarm compose exec -e PASSWORD=own web sh -c 'echo $PASSWORD'"), "own");
    shown += &laptop
        .sh("swarm inspect shop_web shop_db $(swarm ps -aq) $(swarm stack ps -q --no-trunc); swarm compose config; \
        swarm audit --format json; swarm events --since 1h --until 0s; swarm stack history; swarm compose logs");
    assert!(shown.contains("PASSWORD") && !shown.contains("needle"), "{shown}");
    for host in [1, 2].map(|index| cluster.host(index)) {
        let places = format!("{} {}", host.data.display(), host.socket.with_file_name("daemon.log").display());
        let with = |text: &str| laptop.sh(&format!("find {places} -xdev -type f -exec grep -l {text} {{}} + || true"));
        assert!(with("PASSWORD").contains("spec.json"));
        assert_eq!(with("needle-"), "");
    }
}

#[test]
fn a_token_plans_on_the_whole_cluster_and_deploys_its_previews() {
    let cluster = Cluster::up("pipeline", 1);
    let mut laptop = with_images(&cluster);
    let cpus = laptop.sh("swarm info --format '{{.NCPU}}'");
    laptop.sh(&format!("swarm service create --name neighbour --update-monitor 1ms --stop-grace-period 0s --reserve-cpu {cpus} app:1 sleep 1d"));
    laptop.env.push(("SWARM_TOKEN", laptop.sh("swarm token create --stack shop --stack 'shop-pr-*' ci")));
    laptop.write(
        "compose.yaml",
        "services: {web: {image: 'app:1', ports: ['80'], deploy: {resources: {reservations: {cpus: '1'}}}}}",
    );
    let plan = laptop.sh("swarm deploy --dry-run --verbose 2>&1");
    assert!(plan.contains("no node fits") && !plan.contains("neighbour"), "{plan}");
    laptop.write(
        "compose.yaml",
        &format!("services: {{web: {{{COMMON}, volumes: ['./data:/data', './compose.yaml:/file:ro']}}}}"),
    );
    laptop.sh("swarm deploy -p shop-pr-1 --ttl 1h; swarm compose -p shop-pr-1 run web true");
    assert!(laptop.sh("swarm compose -p shop-pr-1 up -d").contains("will be removed at"));
    assert!(laptop.fails("swarm deploy -p shop-staging --ttl 1h", 1).contains("outside this token's scope"));
}

#[test]
fn opentofu_creates_changes_and_destroys_a_service() {
    prereq::require!("tofu", "terraform-provider-docker");
    let cluster = Cluster::up("tofu", 1);
    let mut laptop = with_images(&cluster);
    laptop.sh(&format!("mkdir plugins; cp {} plugins", tool("terraform-provider-docker").display()));
    // With an override, OpenTofu asks no registry.
    laptop.write("tofurc", "provider_installation {\n  dev_overrides { \"hashicorp/docker\" = \"./plugins\" }\n}\n");
    laptop.env.extend([("TF_CLI_CONFIG_FILE", "tofurc".into()), ("DOCKER_HOST", cluster.docker_host(1))]);
    let tofu = |arguments: &str| laptop.sh(&format!("{} {arguments} -no-color", tool("tofu").display()));
    for version in ["1", "2"] {
        let container = format!(
            "image = \"app:1\"\ncommand = [\"sleep\", \"1d\"]\nenv = {{ VERSION = {version} }}\nstop_signal = \"SIGKILL\""
        );
        laptop.write("main.tf", &format!("resource docker_service web {{\nname = \"web\"\ntask_spec {{\ncontainer_spec {{\n{container}\n}}\n}}\n}}\n"));
        tofu("apply -auto-approve");
        laptop.sh(&format!(
            "timeout 60 sh -c 'until swarm service exec web env | grep VERSION={version}; do sleep 0.2; done'"
        ));
    }
    tofu("destroy -auto-approve");
    assert_eq!(laptop.sh("swarm service ls -q"), "");
}

#[test]
fn every_replica_is_listed_with_its_health_and_its_data() {
    let cluster = Cluster::up("replicas", 1);
    cluster.load_app(1);
    let laptop = Laptop::new(&cluster);
    let rest = "pull_policy: never, stop_grace_period: 0s, healthcheck: {test: 'true', interval: 1s}";
    laptop.write("compose.yaml", &format!("services: {{web: {{image: 'app:1', scale: 2, volumes: [/data], {rest}}}}}"));
    let said = laptop.sh("swarm deploy");
    let line = |title: &str| said.lines().find(|line| line.starts_with(title)).unwrap_or_default();
    assert!(line("No backup").contains("{1..2}") && line("Data on").ends_with(" web"), "{said}");
    assert_eq!(laptop.sh("swarm compose ps").matches("(healthy)").count(), 2);
    laptop.sh("swarm tag app:1 app:hotfix; swarm service update -d --no-resolve-image --image app:hotfix shop_web; swarm deploy -d");
    assert_eq!(laptop.sh("swarm service ls --format '{{.Image}}'"), "app:1", "a deploy undoes a manual update");
    let stopped = laptop.sh("swarm compose stop >&2; swarm compose ps -a --format '{{.Name}} {{.State}}'");
    assert_eq!(stopped.trim(), "shop-web-1 exited\nshop-web-2 exited");
}
