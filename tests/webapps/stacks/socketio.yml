services:
  chat:
    image: node-programs:1
    command: [/app/socketio-server.js]
    environment: {REVISION: "${REVISION}"}
    stop_grace_period: 60s
    deploy:
      replicas: 2
      x-readiness: {test: "tcp://:8080", interval: 1s}
    x-routes:
      - {host: cookie.test, port: 8080, tls: internal, sticky: cookie}
      - {host: address.test, port: 8080, tls: internal, sticky: address}
      - {host: plain.test, port: 8080, tls: internal}
