# PostgreSQL that outlives a host: three servers under Patroni, with etcd for its leader election. Needs three nodes.
#
#   export DB_PASSWORD=... REPLICATION_PASSWORD=...    # the same at every deployment
#   swarm stack deploy --build -c compose/postgres-ha/compose.yml pg
#
# Applications join the network pg_default and connect to primary.db:5432 as postgres; replica.db is for reads.
# A commit waits for one replica, so the loss of one host loses no acknowledged write.

x-member: &member
  replicas: 3
  placement: {max_replicas_per_node: 1}
  x-min-available: 2
  # A lost host's member starts empty on a spare node, and copies its data from the others.
  x-placement: replaceable
  x-replace-after: 1m
  restart_policy: {delay: 1s}

x-image: &image
  image: postgres-ha:17
  build: .
  init: true

services:
  etcd:
    <<: *image
    entrypoint: [sh, /start.sh]
    hostname: "etcd-{{.Task.Slot}}"
    configs: [{source: etcd, target: /start.sh}]
    volumes: ["etcd:/var/lib/postgresql/data"]
    networks: [election]
    deploy:
      <<: *member
      x-readiness: {test: "http://:2379/health", interval: 1s, timeout: 2s}

  db:
    <<: *image
    entrypoint: [sh, /start.sh]
    hostname: "pg-{{.Task.Slot}}"
    stop_signal: SIGTERM
    stop_grace_period: 1m
    shm_size: 256m
    configs:
      - {source: db, target: /start.sh}
      - {source: patroni, target: /patroni.yml}
    secrets: [db_password, replication_password]
    volumes: ["db:/var/lib/postgresql/data"]
    networks: [default, election]
    x-policy:
      allow:
        - {ports: [5432]}
        - {from: [db], ports: [8008]}
    deploy:
      <<: *member
      x-readiness: {test: "http://:8008/readiness", interval: 1s, timeout: 2s}
      x-endpoints:
        primary: "http://:8008/primary"
        replica: "http://:8008/replica"

networks:
  default: {internal: true, attachable: true}
  # etcd has no authentication, so nothing else is on its network.
  election: {internal: true}

volumes:
  etcd: {name: "{{.Service.Name}}-{{.Task.Slot}}"}
  db:
    name: "{{.Service.Name}}-{{.Task.Slot}}"
    # Replication does not undo a mistake. With a backup target:
    # x-backup: {target: offsite, service: db}

configs:
  etcd: {file: etcd.sh}
  db: {file: db.sh}
  patroni: {file: patroni.yml}

secrets:
  db_password: {environment: DB_PASSWORD}
  replication_password: {environment: REPLICATION_PASSWORD}
