services:
  web:
    image: nextjs:1
    command: [/app/next/server.js]
    environment: {REVISION: "${REVISION}", NEXT_TELEMETRY_DISABLED: "1"}
    stop_grace_period: 60s
    deploy:
      replicas: 2
      x-readiness: {test: "http://:3000/", interval: 1s, timeout: 5s}
    x-routes: [{host: next.test, port: 3000, tls: internal}]
