services:
  rpc:
    image: node-programs:1
    command: [/app/grpc-server.js]
    environment: {REVISION: "${REVISION}"}
    stop_grace_period: 60s
    deploy:
      replicas: 2
      x-readiness: {test: "tcp://:50051", interval: 1s}
    x-routes: [{host: rpc.test, port: 50051, tls: internal, protocol: h2c}]
