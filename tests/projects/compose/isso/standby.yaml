x-standby: {every: 10s, failover_after: 30s}
