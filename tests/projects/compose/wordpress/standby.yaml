x-standby: {every: 10s, failover_after: 30s}

services:
  wordpress:
    x-routes: [{host: "*", port: 80, tls: "off"}]
