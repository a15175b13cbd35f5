//! Everyday work on a project: Compose's commands, secrets from sops, a pipeline's token and OpenTofu.

use crate::harness::{Cluster, tool};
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
