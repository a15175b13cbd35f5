# etcd as a store for applications: three members on three nodes, which outlast the loss of one.
#
#   swarm stack deploy --build -c compose/etcd/stack.yml store
#
# Applications join the network store_default and connect to etcd:2379. Whoever is on that network can read and write.
# A member stays with its volume; compose/postgres-ha shows one that replaces itself.

services:
  etcd:
    image: etcd-store:3
    build: .
    command: [etcd]
    hostname: "etcd-{{.Task.Slot}}"
    environment:
      ETCD_NAME: "etcd-{{.Task.Slot}}"
      ETCD_DATA_DIR: /data/etcd
      ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: "http://etcd-{{.Task.Slot}}:2380"
      ETCD_ADVERTISE_CLIENT_URLS: "http://etcd-{{.Task.Slot}}:2379"
      ETCD_INITIAL_CLUSTER: etcd-1=http://etcd-1:2380,etcd-2=http://etcd-2:2380,etcd-3=http://etcd-3:2380
      ETCD_AUTO_COMPACTION_RETENTION: 1h
    volumes:
      - data:/data
    deploy:
      replicas: 3
      placement: {max_replicas_per_node: 1}
      x-min-available: 2
      x-readiness: {test: "http://:2379/health", interval: 1s, timeout: 2s}

volumes:
  data:
    name: "{{.Service.Name}}-{{.Task.Slot}}"
