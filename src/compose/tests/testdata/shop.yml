# A small shop: each key in a form people use.
name: shop
x-defaults: &defaults
  stop_grace_period: 90s
  logging: {driver: json-file, options: {max-size: 10m}}
  labels: [team=store]
services:
  web:
    <<: *defaults
    image: registry.local/web:${TAG:-1.0}
    command: serve --title "The shop" --greeting 'a $$ b'
    ports: ["8080:80", "127.0.0.1:9000:9000", "5000-5001:5000-5001/udp"]
    environment: {LIMIT: 1.50, MODE: "${MODE-plain}", EMPTY: , FROM_CALLER: }
    env_file: web.env
    networks: {front: {aliases: [www]}, back: }
    volumes: [./static:/static:ro, cache:/cache, /scratch]
    secrets: [token, {source: key, target: /etc/key, mode: 0400}]
    configs: [{source: greeting, target: /etc/greeting}]
    healthcheck: {test: curl -f http://localhost/, interval: 1m30s, retries: 3}
    extra_hosts: {db.local: 10.9.8.7}
    tmpfs: /run:size=64m,mode=1770
    ulimits: {nofile: {soft: 1024, hard: 2048}, nproc: 64}
    depends_on: [db]
    deploy:
      replicas: 3
      labels: {tier: front}
      update_config: {parallelism: 2, order: start-first, delay: 10s, failure_action: rollback}
      restart_policy: {condition: on-failure, max_attempts: 5}
      placement: {constraints: [node.role == worker], preferences: [{spread: node.labels.zone}], max_replicas_per_node: 2}
      resources:
        limits: {cpus: "0.5", memory: 64m}
        reservations: {memory: 32m}
  db:
    <<: *defaults
    image: db:2
    user: "70:70"
    hostname: db-{{.Task.Slot}}
    networks: [back]
    volumes: [{type: volume, source: data, target: /data, volume: {nocopy: true}}]
    cap_drop: [ALL]
    deploy: {mode: global, endpoint_mode: dnsrr}
  worker:
    image: worker
    restart: on-failure:2
    init: true
networks:
  front:
  back: {internal: true, ipam: {config: [{subnet: 10.77.0.0/24}]}}
volumes:
  cache:
  data: {labels: {keep: "yes"}}
secrets:
  token: {file: ./token.txt}
  key: {external: true, name: shared-key}
configs:
  greeting: {content: "hello ${NAME:-world}\n"}
