services:
  web:
    image: node-programs:1
    command: [/app/web.js]
    environment: {REVISION: "${REVISION}", FORCE_HTTPS: "1"}
    stop_grace_period: 60s
    deploy:
      replicas: 2
      x-readiness: {test: "tcp://:8080", interval: 1s}
    x-routes:
      - {host: shop.test, port: 8080, tls: internal}
      - {host: plain.test, port: 8080, tls: "off"}
