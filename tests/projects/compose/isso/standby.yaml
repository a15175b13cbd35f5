x-standby: {every: 10s, auto_promote_within: 5m}

services:
  comments:
    deploy: {x-replace-after: 20s}
