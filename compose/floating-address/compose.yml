# One IP address that keepalived moves to a node that can serve. Point your DNS names at it.
#
#   swarm update --proxy-ready-path /.swarm-ready
#   ADDRESS=192.0.2.100 swarm deploy -f compose/floating-address/compose.yml
#
# docs/failover.md describes the variables, and the hook for clouds.

name: floating-address

services:
  keepalived:
    image: floating-address-keepalived
    build:
      dockerfile_inline: |
        FROM alpine:3.23
        RUN apk add --no-cache keepalived curl
    command: [sh, /scripts/start.sh]
    environment:
      ADDRESS: ${ADDRESS:?set it to the floating address}
      INTERFACE: ${INTERFACE:-}
      PEERS: ${PEERS:-}
      ROUTER_ID: ${ROUTER_ID:-51}
      READY_URL: ${READY_URL:-http://127.0.0.1/.swarm-ready}
    init: true
    network_mode: host
    cap_add: [NET_ADMIN, NET_RAW]
    restart: always
    configs:
      - {source: start, target: /scripts/start.sh}
      - {source: claim, target: /scripts/claim.sh}
      - {source: hook, target: /scripts/hook.sh}
    deploy:
      mode: global

configs:
  start: {file: start.sh}
  claim: {file: claim.sh}
  hook: {file: "${HOOK:-hook.sh}"}
