version: "3.13"
name: shop
services:
  db:
    cap_drop:
      - ALL
    deploy:
      mode: global
      endpoint_mode: dnsrr
    hostname: "db-{{.Task.Slot}}"
    image: "db:2"
    labels:
      team: store
    logging:
      driver: json-file
      options:
        max-size: "10m"
    networks:
      back: null
    stop_grace_period: "1m30s"
    user: "70:70"
    volumes:
      - type: volume
        source: data
        target: /data
        volume:
          nocopy: true
  web:
    command:
      - serve
      - "--title"
      - "The shop"
      - "--greeting"
      - "a $ b"
    configs:
      - source: greeting
        target: /etc/greeting
    depends_on:
      - db
    deploy:
      replicas: 3
      labels:
        tier: front
      update_config:
        parallelism: 2
        delay: "10s"
        failure_action: rollback
        order: start-first
      resources:
        limits:
          cpus: "0.5"
          memory: "67108864"
        reservations:
          memory: "33554432"
      restart_policy:
        condition: on-failure
        max_attempts: 5
      placement:
        constraints:
          - "node.role == worker"
        preferences:
          - spread: node.labels.zone
        max_replicas_per_node: 2
    env_file:
      - web.env
    environment:
      EMPTY: null
      FROM_CALLER: called
      FROM_FILE_CALLER: too
      LIMIT: "1.5"
      MODE: plain
      ONLY_FILE: "a b"
    extra_hosts:
      - "db.local:10.9.8.7"
    healthcheck:
      test:
        - CMD-SHELL
        - "curl -f http://localhost/"
      interval: "1m30s"
      retries: 3
    image: "registry.local/web:1.0"
    labels:
      team: store
    logging:
      driver: json-file
      options:
        max-size: "10m"
    networks:
      back: null
      front:
        aliases:
          - www
    ports:
      - mode: ingress
        target: 80
        published: 8080
        protocol: tcp
      - mode: ingress
        host_ip: "127.0.0.1"
        target: 9000
        published: 9000
        protocol: tcp
      - mode: ingress
        target: 5000
        published: 5000
        protocol: udp
      - mode: ingress
        target: 5001
        published: 5001
        protocol: udp
    secrets:
      - source: token
      - source: key
        target: /etc/key
        mode: 256
    stop_grace_period: "1m30s"
    tmpfs:
      - "/run:size=64m,mode=1770"
    ulimits:
      nofile:
        soft: 1024
        hard: 2048
      nproc: 64
    volumes:
      - type: bind
        source: /project/static
        target: /static
        read_only: true
      - type: volume
        source: cache
        target: /cache
      - type: volume
        target: /scratch
  worker:
    image: worker
    init: true
    restart: "on-failure:2"
networks:
  back:
    ipam:
      config:
        - subnet: "10.77.0.0/24"
    internal: true
  front: {}
volumes:
  cache: {}
  data:
    labels:
      keep: "yes"
secrets:
  key:
    name: shared-key
    external: true
  token:
    file: /project/token.txt
configs:
  greeting:
    content: "hello world\n"
x-defaults:
  stop_grace_period: "90s"
  logging:
    driver: json-file
    options:
      max-size: "10m"
  labels:
    - "team=store"
