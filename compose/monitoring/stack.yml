# Prometheus, and node-exporter on every node. Nodes that join later are scraped too.
#
#   swarm stack deploy -c compose/monitoring/stack.yml monitoring
#   curl 'http://127.0.0.1:9090/api/v1/query?query=node_uname_info'     # on any node
#
# Prometheus has no authentication, so its port is published on the nodes' loopback address only.
# After editing prometheus.yml, deploy again: the changed config restarts Prometheus.

services:
  prometheus:
    image: prom/prometheus:v3.5.0
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=30d
    ports:
      - "127.0.0.1:9090:9090"
    configs:
      - {source: prometheus, target: /etc/prometheus/prometheus.yml}
    volumes:
      - tsdb:/prometheus
    deploy:
      x-readiness:
        test: http://:9090/-/ready

  node-exporter:
    image: prom/node-exporter:v1.9.1
    # Shows up as the label "nodename" of node_uname_info.
    hostname: "{{.Node.Hostname}}"
    # The network metrics describe the container's interfaces, not the host's.
    command:
      - --path.rootfs=/host
    pid: host
    volumes:
      - /:/host:ro,rslave
    deploy:
      mode: global
      resources:
        limits: {memory: 128M}

volumes:
  tsdb: {}

configs:
  prometheus:
    file: ./prometheus.yml
