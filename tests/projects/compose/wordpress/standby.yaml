x-standby: {every: 10s, auto_promote_within: 5m}

services:
  db:
    deploy: {x-replace-after: 20s}
  wordpress:
    deploy: {x-replace-after: 20s}
    x-routes: [{host: "*", port: 80, tls: "off"}]
