//! The examples at the end of a command's help. A test parses every one of them.

/// Command path, and its example lines: commands and `#` comments.
pub const EXAMPLES: &[(&str, &str)] = &[
    (
        "",
        "# Create a cluster, deploy the project in this directory and check on it\n\
         swarm init\n\
         swarm deploy\n\
         swarm status",
    ),
    (
        "init",
        "swarm init --advertise-addr 192.0.2.1\n\
         # Recover after a majority of the managers was lost\n\
         swarm init --force-new-cluster\n\
         # Rebuild the cluster from a backup\n\
         swarm init --restore cluster.backup",
    ),
    (
        "upgrade",
        "# See which nodes would take the binary, try it on one, then upgrade the rest\n\
         swarm upgrade --dry-run ./swarm\n\
         swarm upgrade --node host3 ./swarm\n\
         swarm upgrade ./swarm",
    ),
    (
        "audit",
        "# What happened to a service in the last day\n\
         swarm audit --object shop_web --since 24h\n\
         # Who ran commands in containers\n\
         swarm audit --action exec\n\
         swarm audit --result denied --follow --format json",
    ),
    (
        "join",
        "# On a manager: print the join command with its token\n\
         swarm join-token worker\n\
         # On the new host\n\
         swarm join --token SWMTKN-1-... 192.0.2.1:2377",
    ),
    ("compose", "swarm compose up -d\nswarm compose logs -f web\nswarm compose run --rm web ./manage.py migrate"),
    ("update", "swarm update --autolock\nswarm update --placement binpack --task-history-limit 2"),
    ("ui", "swarm ui\n# A remote cluster, on a fixed port\nswarm -H ssh://root@192.0.2.1 ui --port 8080 --no-open"),
    (
        "machine add",
        "# Create a cluster that keeps three managers\n\
         swarm machine add --managers 3 root@host1 root@host2 root@host3\n\
         # Add a worker to it\n\
         swarm machine add admin@host4",
    ),
    ("machine upgrade", "swarm machine upgrade root@host1 root@host2 root@host3"),
    ("machine rm", "swarm machine rm --move-volumes admin@host4"),
    (
        "notify add",
        "swarm notify add --deploys team https://hooks.slack.com/services/T000/B000/XXXX\n\
         swarm notify add --from swarm@example.com --to ops@example.com mail smtps://USER:PASSWORD@mail.example.com\n\
         swarm notify add --type heartbeat alive https://monitor.example.com/ping/XXXX",
    ),
    ("backup create", "swarm backup create --passphrase-file backup.key cluster.backup"),
    (
        "image-policy set",
        "# Images of this team must be signed with this key\n\
         swarm image-policy set --key cosign.pub 'registry.example/team/*'\n\
         # Reject images that no other rule matches\n\
         swarm image-policy set --mode reject '*'",
    ),
    (
        "token create",
        "swarm token create --read-only --expires 30d monitoring\n\
         # A client certificate for docker that is restricted to one stack\n\
         swarm token create --stack shop --cert ./shop-certs ci",
    ),
    (
        "node maintain",
        "# Run each node's \"maintenance-command\" from its daemon.json, one node at a time\n\
         swarm node maintain --all\n\
         swarm node maintain --status\n\
         swarm node maintain --resume",
    ),
    (
        "node lock",
        "swarm node lock -- unattended-upgrade\n\
         swarm node lock --drain -- systemctl reboot",
    ),
    (
        "node update",
        "swarm node update --label-add zone=a host2\n\
         # Empty a node for maintenance, then put it back in service\n\
         swarm node update --availability drain --move-volumes host2\n\
         swarm node update --availability active host2",
    ),
    (
        "stack deploy",
        "swarm stack deploy -c compose.yml shop\n\
         # Apply an override file, and remove services that are no longer defined\n\
         swarm stack deploy -c compose.yml -c production.yml --prune shop",
    ),
    ("node top", "swarm node top\n# The containers on one node, largest first\nswarm node top --sort memory host2"),
    ("service top", "swarm service top\n# One sample of each task\nswarm service top --no-stream shop_web"),
    (
        "deploy",
        "swarm deploy --dry-run\n\
         swarm deploy -f compose.yaml -f production.yaml\n\
         # Try the migrations on a copy of the data\n\
         swarm deploy --rehearse\n\
         # A preview with production's data, which removes itself\n\
         swarm deploy -p shop-pr-12 --ttl 48h --data-from shop",
    ),
    ("port-forward", "swarm port-forward shop_db 15432:5432"),
    ("debug", "swarm debug shop_web\nswarm debug --image nicolaka/netshoot shop_web.2 ss -tlpn"),
    ("stack move", "swarm stack move shop host2"),
    ("stack plan", "swarm stack plan -c compose.yml shop"),
    ("stack rollback", "swarm stack history shop\nswarm stack rollback --to 3 shop"),
    (
        "service create",
        "swarm service create --name web --replicas 3 -p 8080:80 nginx\n\
         # Serve it at https://shop.example\n\
         swarm service create --name shop --route shop.example:80 nginx\n\
         # One task on every node\n\
         swarm service create --name metrics --mode global prom/node-exporter\n\
         # Run a job every night\n\
         swarm service create --name report --mode replicated-job --schedule @daily example/report\n\
         # Keep data in a volume\n\
         swarm service create --name cache --mount type=volume,source=cache,target=/data redis",
    ),
    (
        "service update",
        "swarm service update --image nginx:1.27 web\n\
         # Update one task first, then the rest\n\
         swarm service update --canary 1 --image nginx:1.28 web\n\
         swarm service promote web\n\
         # Change its host name\n\
         swarm service update --route-rm old.example --route-add new.example:80 web\n\
         # Preview a change\n\
         swarm service update --dry-run --env-add LOG_LEVEL=debug web",
    ),
    ("service scale", "swarm service scale web=5 worker=2"),
    ("service rollback", "swarm service rollback web\nswarm service rollback --to 3 web"),
    ("service logs", "swarm service logs --follow --since 10m web"),
    ("service exec", "swarm service exec -it web sh\n# In the task of slot 2\nswarm service exec web.2 env"),
    ("route ls", "swarm route ls\nswarm route ls --filter stack=shop --format {{.URL}}"),
    ("secret create", "swarm secret create db_password ./password.txt"),
    ("network create", "swarm network create --attachable --subnet 10.1.0.0/24 backend"),
    ("network ping", "swarm network ping web db:5432"),
    ("volume move", "swarm volume move shop_data host3"),
    ("run", "swarm run --rm -it alpine sh\nswarm run -d --name web -p 8080:80 nginx"),
    ("exec", "swarm exec -it web sh"),
    ("logs", "swarm logs --follow --tail 100 web"),
    ("ps", "swarm ps --all --filter name=web"),
    ("cp", "swarm cp web:/etc/nginx/nginx.conf .\nswarm cp ./site web:/usr/share/nginx/html"),
    (
        "daemon",
        "# Also serve the API over TLS, for clients with an access token\n\
         swarm daemon -H unix:///run/swarm/swarm.sock -H tcp://0.0.0.0:2376",
    ),
    ("doctor", "swarm doctor\n# Before joining, also test the manager's control port\nswarm doctor --peer 192.0.2.1"),
    ("dev up", "swarm dev up --nodes 3\nswarm dev exec 1 -- swarm node ls\nswarm dev down"),
];

pub fn of(path: &str) -> Option<&'static str> {
    EXAMPLES.iter().find(|(name, _)| *name == path).map(|(_, lines)| *lines)
}
