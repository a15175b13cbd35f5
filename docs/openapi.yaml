swagger: "2.0"
info:
  title: swarm extensions to the Docker Engine API
  version: "1.55"
  description: |
    The routes that swarm adds to the Docker Engine API, and the fields and parameters that it adds to Docker's routes.
    An operation marked `x-docker` is Docker's: only the additions are described here.

    `x-access` is the operation's access rule, explained in api.md. Durations are nanoseconds. A client must ignore
    response fields that it does not know.
basePath: /v1.55
schemes: [http, https]
consumes: [application/json]
produces: [application/json]
securityDefinitions:
  token:
    type: apiKey
    in: header
    name: Authorization
    description: "`Bearer TOKEN`. Not needed on the Unix socket or with a client certificate."
security: [{}, {token: []}]

parameters:
  id: {name: id, in: path, required: true, type: string, description: Name or ID}
  dryRun:
    name: dryRun
    in: query
    type: string
    enum: ["1", objects]
    description: Changes nothing and returns 200 with a `DryRun`. With `objects`, tasks are not simulated.
  accept:
    name: accept
    in: query
    type: array
    items: {type: string}
    collectionFormat: multi
    description: The code of a [hazard](hazards.md) that the request accepts
  builtFor: {name: builtFor, in: query, type: string, description: The stack whose files build the image. Each stack has its own last build.}
  imageName: {name: name, in: query, required: true, type: string, description: "`REPOSITORY[:TAG]`"}
  imageStack: {name: stack, in: query, type: string, description: The stack that owns the image}
  to: {name: to, in: query, type: integer, description: The revision to roll back to. The default is the last good one that differs in more than a restart or a scale.}
  node: {name: node, in: query, type: string, description: Name or ID of a node}
  at: {name: at, in: query, type: string, description: The last snapshot up to this Unix or RFC 3339 time}
  fromCluster: {name: fromCluster, in: query, type: string, description: The `Cluster` whose snapshots are taken}
  backupTarget: {name: target, in: query, type: string, description: "The default is the volume's target, else the only one."}

responses:
  error:
    description: The request failed.
    schema: {$ref: "#/definitions/Error"}

paths:
  /swarm/status:
    get:
      operationId: SwarmStatus
      summary: Reports [cluster health](monitoring.md#status). Works without quorum.
      x-access: cluster read
      responses:
        "200": {description: The cluster's health, schema: {$ref: "#/definitions/Status"}}
        default: {$ref: "#/responses/error"}
  /swarm/status/mute:
    post:
      operationId: StatusMute
      summary: "[Mutes](monitoring.md#muting) the problems of an object."
      x-access: cluster write
      parameters:
        - {name: body, in: body, required: true, schema: {$ref: "#/definitions/MuteRequest"}}
      responses:
        "200": {description: The IDs of the problems that it has now, schema: {type: object, properties: {Problems: {type: array, items: {type: string}}}}}
        default: {$ref: "#/responses/error"}
  /swarm/status/unmute:
    post:
      operationId: StatusUnmute
      summary: Ends a mute.
      x-access: cluster write
      parameters:
        - {name: body, in: body, required: true, schema: {$ref: "#/definitions/MuteRequest"}}
      responses:
        "204": {description: Ended}
        default: {$ref: "#/responses/error"}
  /notifications:
    get:
      operationId: NotificationList
      summary: Lists the [notification channels](monitoring.md#notifications), without their addresses.
      x-access: cluster read
      responses:
        "200": {description: The channels, schema: {type: array, items: {$ref: "#/definitions/Channel"}}}
        default: {$ref: "#/responses/error"}
  /standbys:
    get:
      operationId: StandbyList
      summary: "Lists the groups of [standby volumes](standby.md)."
      x-access: cluster read
      responses:
        "200":
          description: The groups
          schema: {type: array, items: {$ref: "#/definitions/StandbyGroup"}}
        default: {$ref: "#/responses/error"}
  /cluster-volumes/{id}/promote:
    post:
      operationId: ClusterVolumePromote
      summary: "Starts to [promote](standby.md#promote-a-standby) the standby of the volume's group."
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: check, in: query, type: boolean, description: Change nothing}
        - {name: node, in: query, type: string, description: The ID of the node that must still have the standby}
        - {name: hostIsOff, in: query, type: boolean, description: "The volumes' host is switched off, so wait for no lease"}
      responses:
        "200":
          description: The group before its promotion
          schema: {$ref: "#/definitions/StandbyGroup"}
        default: {$ref: "#/responses/error"}
  /loss-plan:
    get:
      operationId: LossPlan
      summary: "[Forecasts](failover.md#see-what-a-loss-would-mean) the loss of each node, or of `?node=`."
      x-access: cluster read
      parameters:
        - {name: node, in: query, type: string}
        - {name: stack, in: query, type: string, description: Only the nodes and effects that concern this stack}
      responses:
        "200":
          description: The nodes by name, each with its worst effect first
          schema:
            type: array
            items:
              type: object
              properties:
                NodeID: {type: string}
                Node: {type: string}
                Effects:
                  type: array
                  items:
                    type: object
                    properties:
                      Outcome: {type: string, enum: [no-quorum, data-lost, down, cut-off, unknown, degraded, restarts, survives]}
                      Kind: {type: string, enum: [cluster, node, service, volume, directory]}
                      Name: {type: string}
                      Message: {type: string}
                      Remedy: {type: string}
        default: {$ref: "#/responses/error"}
  /notification-settings:
    get:
      operationId: NotificationSettings
      summary: Returns the name and the link in messages, and whether images are checked daily.
      x-access: cluster read
      responses:
        "200": {description: The settings, schema: {$ref: "#/definitions/NotificationSettings"}}
        default: {$ref: "#/responses/error"}
    post:
      operationId: NotificationSettingsUpdate
      summary: Changes them. An absent field keeps its value.
      x-access: full
      parameters:
        - {name: body, in: body, required: true, schema: {$ref: "#/definitions/NotificationSettings"}}
      responses:
        "204": {description: Changed}
        default: {$ref: "#/responses/error"}
  /notifications/{id}/create:
    post:
      operationId: NotificationCreate
      summary: Adds a channel.
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: body, in: body, required: true, schema: {$ref: "#/definitions/Channel"}}
      responses:
        "201": {description: "With the key of a webhook, if none was given", schema: {type: object, properties: {Secret: {type: string}}}}
        default: {$ref: "#/responses/error"}
  /notifications/{id}/test:
    post:
      operationId: NotificationTest
      summary: Sends a test message from this manager.
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
      responses:
        "204": {description: The receiver has accepted it}
        default: {$ref: "#/responses/error"}
  /notifications/{id}:
    delete:
      operationId: NotificationDelete
      summary: Removes a channel.
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
      responses:
        "204": {description: Removed}
        default: {$ref: "#/responses/error"}
  /quotas:
    get:
      operationId: QuotaList
      summary: Lists the [quotas](security.md#quotas) of stacks.
      x-access: stack read
      responses:
        "200": {description: The quotas, schema: {type: array, items: {$ref: "#/definitions/Quota"}}}
        default: {$ref: "#/responses/error"}
  /quotas/{id}/set:
    post:
      operationId: QuotaSet
      summary: Changes the limits of a stack that the body has.
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: body, in: body, required: true, schema: {$ref: "#/definitions/Quota"}}
      responses:
        "200": {description: Set, schema: {type: object, properties: {Warnings: {type: array, items: {type: string}}, WarningCodes: {$ref: "#/definitions/WarningCodes"}}}}
        default: {$ref: "#/responses/error"}
  /quotas/{id}:
    delete:
      operationId: QuotaDelete
      summary: Removes a stack's quota.
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
      responses:
        "204": {description: Removed}
        default: {$ref: "#/responses/error"}
  /watch:
    get:
      operationId: Watch
      summary: Streams a compact snapshot of the cluster, then the rows that change.
      description: |
        One JSON object per line. The first is a `snapshot`. A `delta` has whole rows, which replace those with the same
        `ID`, and the IDs of removed rows; at most five are sent per second. `audit` announces new audit records, and a
        `ping` follows 5 s of silence. The stream also works without a quorum. A manager serves at most 128 at a time.
      x-access: stack read
      produces: [application/x-ndjson]
      parameters:
        - {name: events, in: query, type: boolean, description: "Adds this manager's recent events, then those of all nodes"}
      responses:
        "200": {description: The lines, schema: {$ref: "#/definitions/WatchLine"}}
        default: {$ref: "#/responses/error"}
  /metrics:
    get:
      operationId: Metrics
      summary: Returns this node's [metrics](metrics.md), and on the leader the cluster's. Works without quorum.
      x-access: stack read
      produces: [text/plain, application/openmetrics-text]
      responses:
        "200": {description: The series, schema: {type: string}}
        default: {$ref: "#/responses/error"}
  /metrics/cluster:
    get:
      operationId: ClusterMetrics
      summary: Returns the cluster's [metrics](metrics.md#cluster-series). Works without quorum.
      x-access: stack read
      produces: [text/plain, application/openmetrics-text]
      responses:
        "200": {description: The series, schema: {type: string}}
        default: {$ref: "#/responses/error"}
  /nodes/{id}/metrics:
    get:
      operationId: NodeMetrics
      summary: Returns a node's [metrics](metrics.md#node-series). Works without quorum.
      x-access: stack read
      produces: [text/plain, application/openmetrics-text]
      parameters:
        - {$ref: "#/parameters/id"}
      responses:
        "200": {description: The series, schema: {type: string}}
        default: {$ref: "#/responses/error"}
  /metrics/targets:
    get:
      operationId: MetricsTargets
      summary: Lists scrape targets for Prometheus's [HTTP service discovery](metrics.md#scraping-a-cluster). Works without quorum.
      x-access: stack read
      responses:
        "200":
          description: One group for each node and one for the cluster
          schema:
            type: array
            items:
              type: object
              properties:
                targets: {type: array, items: {type: string}}
                labels: {type: object, additionalProperties: {type: string}}
        default: {$ref: "#/responses/error"}
  /audit:
    get:
      operationId: AuditList
      summary: Lists or follows the [audit log](monitoring.md#audit-log).
      description: |
        Returns the newest `limit` matching records, or with `after` the oldest, in the order of their IDs. A filter that
        is given several times matches any of its values. With `follow`, the response is one `AuditRecord` per line.
      x-access: stack read
      produces: [application/json, application/x-ndjson]
      parameters:
        - {name: since, in: query, type: string, description: "A Unix or RFC 3339 time, or a duration before now"}
        - {name: until, in: query, type: string, description: As since}
        - {name: user, in: query, type: string, description: "A user's name or login, or anonymous"}
        - {name: action, in: query, type: string, description: "An action, its kind or its verb"}
        - {name: object, in: query, type: string, description: A name; a service includes its containers}
        - {name: stack, in: query, type: string}
        - {name: node, in: query, type: string, description: The name of the node that took the request}
        - {name: result, in: query, type: string, enum: [success, failure, denied, unknown]}
        - {name: limit, in: query, type: integer, default: 100, maximum: 10000}
        - {name: after, in: query, type: integer, description: Only records with a higher ID}
        - {name: before, in: query, type: integer, description: Only records with a lower ID}
        - {name: follow, in: query, type: boolean, description: Goes on with new records}
      responses:
        "200":
          description: One page
          schema:
            type: object
            required: [Records, More, Stale]
            properties:
              Records: {type: array, items: {$ref: "#/definitions/AuditRecord"}}
              More: {type: boolean, description: The limit left matching records out}
              Stale: {type: boolean, description: "There is no leader, and this is the manager's last known state"}
        default: {$ref: "#/responses/error"}
  /swarm/doctor:
    post:
      operationId: SwarmDoctor
      summary: "Checks this host and its ports to other nodes, as [`swarm doctor`](cli.md#swarm-doctor) does."
      x-access: full
      parameters:
        - {name: quick, in: query, type: boolean, description: Only the checks that init and join run}
        - {name: peer, in: query, type: array, items: {type: string}, collectionFormat: multi, maxItems: 64, description: "HOST[:PORT] to test"}
        - {name: pool, in: query, type: array, items: {type: string}, collectionFormat: multi, description: Address pools of a new cluster}
      responses:
        "200": {description: The results, schema: {$ref: "#/definitions/DoctorReport"}}
        default: {$ref: "#/responses/error"}
  /maintenance:
    get:
      operationId: MaintenanceInspect
      summary: Returns the current or last [maintenance run](nodes.md#patch-and-reboot-hosts), upgrade or lock.
      x-access: cluster read
      parameters:
        - {name: id, in: query, type: string, description: The ID of the last run or of the one before it}
      responses:
        "200": {description: The run, schema: {$ref: "#/definitions/MaintenanceRun"}}
        default: {$ref: "#/responses/error"}
  /maintenance/plan:
    post:
      operationId: MaintenancePlan
      summary: Returns the warnings or the error that starting a run would give. Changes nothing.
      x-access: full
      parameters:
        - {name: body, in: body, required: true, schema: {$ref: "#/definitions/MaintenanceRequest"}}
      responses:
        "200": {description: Accepted, schema: {$ref: "#/definitions/MaintenanceResponse"}}
        default: {$ref: "#/responses/error"}
  /maintenance/start:
    post:
      operationId: MaintenanceStart
      summary: Starts a run of the nodes' maintenance commands. Returns 409 while the lock is held.
      x-access: full
      parameters:
        - {name: body, in: body, required: true, schema: {$ref: "#/definitions/MaintenanceRequest"}}
      responses:
        "200": {description: Accepted, schema: {$ref: "#/definitions/MaintenanceResponse"}}
        default: {$ref: "#/responses/error"}
  /maintenance/resume:
    post:
      operationId: MaintenanceResume
      summary: Continues the run, and repeats a step that failed.
      x-access: full
      parameters:
        - {name: force, in: query, type: boolean, description: Drain without spare capacity from now on}
      responses:
        "200": {description: Accepted, schema: {$ref: "#/definitions/MaintenanceResponse"}}
        default: {$ref: "#/responses/error"}
  /maintenance/skip:
    post:
      operationId: MaintenanceSkip
      summary: Gives up the current node and continues with the next.
      x-access: full
      parameters:
        - {name: force, in: query, type: boolean, description: Even while its command is running}
      responses:
        "200": {description: Accepted, schema: {$ref: "#/definitions/MaintenanceResponse"}}
        default: {$ref: "#/responses/error"}
  /maintenance/cancel:
    post:
      operationId: MaintenanceCancel
      summary: Ends the run.
      x-access: full
      parameters:
        - {name: force, in: query, type: boolean, description: Do not wait for a command that is running}
      responses:
        "200": {description: Accepted, schema: {$ref: "#/definitions/MaintenanceResponse"}}
        default: {$ref: "#/responses/error"}
  /maintenance/lock:
    post:
      operationId: MaintenanceLock
      summary: Takes the lock for one node. The work may begin once the node's state is `running`. Returns 409 while the lock is held.
      x-access: cluster write
      parameters:
        - name: body
          in: body
          required: true
          schema:
            type: object
            required: [Node, Holder]
            properties:
              ID: {type: string, description: As in `MaintenanceRequest`}
              Node: {type: string, description: Name or ID}
              Holder: {type: string, description: Shown to operators; one line of at most 200 bytes}
              ReleaseOnReboot: {type: boolean, description: A reboot of the node ends the work}
              Drain: {type: boolean}
              Force: {type: boolean}
              Timeout: {type: integer, format: int64}
      responses:
        "200": {description: Accepted, schema: {$ref: "#/definitions/MaintenanceResponse"}}
        default: {$ref: "#/responses/error"}
  /maintenance/release:
    post:
      operationId: MaintenanceRelease
      summary: Releases a lock. It is free once the node has recovered.
      x-access: cluster write
      parameters:
        - {name: id, in: query, type: string, description: "The lock's ID. Without it, any client's lock is freed at once."}
      responses:
        "200": {description: Accepted, schema: {$ref: "#/definitions/MaintenanceResponse"}}
        default: {$ref: "#/responses/error"}
  /swarm/rebalance:
    get:
      operationId: RebalancePlan
      summary: Lists the task moves that a [rebalance](scheduling.md#rebalancing) would make.
      x-access: cluster read
      responses:
        "200": {description: The moves, schema: {type: array, items: {$ref: "#/definitions/TaskMove"}}}
        default: {$ref: "#/responses/error"}
    post:
      operationId: Rebalance
      summary: Runs one round of rebalancing and returns its moves.
      x-access: cluster write
      responses:
        "200": {description: The moves, schema: {type: array, items: {$ref: "#/definitions/TaskMove"}}}
        default: {$ref: "#/responses/error"}
  /swarm/upgrade/plan:
    post:
      operationId: SwarmUpgradePlan
      summary: Asks each node whether it would [upgrade](upgrade.md#swarm-upgrade) to a binary. Changes nothing.
      x-access: full
      parameters:
        - {name: sha256, in: query, required: true, type: string, description: Of the binary}
        - {name: size, in: query, required: true, type: integer, description: At most 256 MiB}
        - {name: architecture, in: query, required: true, type: string, description: x86_64 or aarch64}
        - {name: node, in: query, type: array, items: {type: string}, collectionFormat: multi, description: Only these nodes}
      responses:
        "200":
          description: The nodes, or the run that is installing this binary already
          schema:
            type: object
            properties:
              ID: {type: string, description: "Of that run, or empty"}
              Nodes:
                type: array
                items:
                  type: object
                  properties:
                    ID: {type: string}
                    Name: {type: string}
                    Action: {type: string, enum: [upgrade, none, decline]}
                    Reason: {type: string}
        default: {$ref: "#/responses/error"}
  /swarm/upgrade:
    post:
      operationId: SwarmUpgrade
      summary: Copies a binary to the nodes and starts the maintenance run that installs it.
      x-access: full
      consumes: [application/octet-stream]
      parameters:
        - {name: binary, in: body, required: true, schema: {type: string, format: binary}}
        - {name: sha256, in: query, required: true, type: string, description: Of the binary}
        - {name: size, in: query, required: true, type: integer, description: At most 256 MiB}
        - {name: architecture, in: query, required: true, type: string, description: x86_64 or aarch64}
        - {name: node, in: query, type: array, items: {type: string}, collectionFormat: multi, description: Only these nodes}
        - {name: partial, in: query, type: boolean, description: Go ahead although some nodes decline}
        - {name: timeout, in: query, type: integer, description: "Seconds until a node rolls back, from 5 to 3600; default 45"}
      responses:
        "200":
          description: The run has started
          schema:
            type: object
            properties:
              ID: {type: string}
              Version: {type: string}
              Warnings: {type: array, items: {type: string}}
              WarningCodes: {$ref: "#/definitions/WarningCodes"}
        default: {$ref: "#/responses/error"}
  /swarm/backup:
    post:
      operationId: SwarmBackup
      summary: Returns an unencrypted [backup](backups.md#a-backup-file) of the cluster state; the client encrypts it.
      x-access: full
      produces: [application/octet-stream]
      responses:
        "200": {description: "The backup, including all secrets", schema: {type: string, format: binary}}
        default: {$ref: "#/responses/error"}
  /swarm/drill:
    delete:
      operationId: DrillEnd
      summary: "Ends a [restore drill](backups.md#practise-a-restore), and resumes backups, notifications and schedules."
      x-access: full
      responses:
        "204": {description: Ended.}
        default: {$ref: "#/responses/error"}
  /swarm/restore:
    post:
      operationId: SwarmRestore
      summary: Restores a cluster from an unencrypted backup, on a node that is not in a swarm.
      x-access: full
      consumes: [application/octet-stream]
      parameters:
        - {name: backup, in: body, required: true, schema: {type: string, format: binary}, description: At most 1 GiB}
        - {name: listenAddr, in: query, type: string}
        - {name: advertiseAddr, in: query, type: string}
        - {name: dataPathAddr, in: query, type: string}
        - {name: availability, in: query, type: string, enum: [active, pause, drain]}
        - {name: discardNewer, in: query, type: boolean, description: Stop containers that are newer than the backup}
        - {name: drill, in: query, type: boolean, description: "Pause backups, notifications and schedules"}
        - {name: allowOutbound, in: query, type: boolean, description: Let a drill's containers connect to the outside}
      responses:
        "200": {description: What was restored, schema: {$ref: "#/definitions/RestoreReport"}}
        default: {$ref: "#/responses/error"}

  /tokens:
    get:
      operationId: TokenList
      summary: Lists [access tokens](ci.md).
      x-access: full
      responses:
        "200": {description: The tokens, schema: {type: array, items: {$ref: "#/definitions/Token"}}}
        default: {$ref: "#/responses/error"}
  /swarm/join-tokens:
    post:
      operationId: JoinTokenCreate
      summary: Creates a single-use join token and returns it.
      x-access: full
      parameters:
        - name: body
          in: body
          required: true
          schema:
            type: object
            properties:
              Role: {type: string, enum: [worker, manager], description: The default is worker.}
              ExpiresAfter: {type: integer, format: int64, description: From 1 second to 24 hours. The default is 5 minutes.}
      responses:
        "201":
          description: The token. It cannot be read again.
          schema: {type: object, required: [Token], properties: {Token: {type: string}}}
        default: {$ref: "#/responses/error"}
  /image-policy:
    get:
      operationId: ImagePolicyInspect
      summary: Returns the [image policy](security.md#image-policy). A node that is not a manager returns its own copy.
      x-access: full
      responses:
        "200": {description: The policy, schema: {$ref: "#/definitions/ImagePolicy"}}
        default: {$ref: "#/responses/error"}
  /image-policy/rules:
    post:
      operationId: ImagePolicySetRule
      summary: Adds or replaces the image policy's rule for a pattern.
      x-access: full
      parameters:
        - name: body
          in: body
          required: true
          schema:
            type: object
            required: [Pattern]
            properties:
              Pattern: {type: string}
              Mode: {type: string, enum: [enforce, warn, allow, reject], default: enforce}
              Keys: {type: array, items: {type: string}, description: Public keys in PEM format. None keeps the rule's.}
      responses:
        "200":
          description: The normalised pattern
          schema: {type: object, required: [Pattern], properties: {Pattern: {type: string}}}
        default: {$ref: "#/responses/error"}
    delete:
      operationId: ImagePolicyRemoveRule
      summary: Removes a rule of the image policy.
      x-access: full
      parameters: [{name: pattern, in: query, required: true, type: string}]
      responses:
        "204": {description: Removed}
        default: {$ref: "#/responses/error"}
  /image-policy/hook:
    post:
      operationId: ImagePolicySetHook
      summary: Sets or replaces the [admission hook](image-policy.md#admission-hook).
      x-access: full
      parameters:
        - name: body
          in: body
          required: true
          schema:
            type: object
            required: [URL]
            properties:
              URL: {type: string}
              Token: {type: string, description: A bearer token. It cannot be read again.}
              Patterns: {type: array, items: {type: string}, description: None for all images}
              Timeout: {type: integer, format: int64, description: Nanoseconds; 0 for 10 s}
              FailOpen: {type: boolean}
      responses:
        "204": {description: Set}
        default: {$ref: "#/responses/error"}
    delete:
      operationId: ImagePolicyRemoveHook
      summary: Removes the admission hook.
      x-access: full
      responses:
        "204": {description: Removed}
        default: {$ref: "#/responses/error"}
  /image-policy/check:
    post:
      operationId: ImagePolicyCheck
      summary: Checks an image, or that of a service, against the image policy.
      x-access: full
      parameters:
        - {name: X-Registry-Auth, in: header, type: string, description: Credentials for `Image`}
        - name: body
          in: body
          required: true
          schema: {type: object, properties: {Image: {type: string}, Service: {type: string}}}
      responses:
        "200":
          description: The verdict
          schema:
            type: object
            required: [Image, Allowed, Messages]
            properties:
              Image: {type: string}
              Allowed: {type: boolean}
              Rule: {type: string, description: The pattern of the rule that applies}
              Pinned: {type: string, description: The image with the digest that was checked}
              SignedBy: {type: string, description: The ID of the key}
              Messages: {type: array, items: {type: string}, description: The warnings or the reason for the rejection}
        default: {$ref: "#/responses/error"}
  /schedulers/{id}:
    get:
      operationId: SchedulerInspect
      summary: Lists the tasks that wait for an [external scheduler](extend.md#external-schedulers), and the nodes that take tasks.
      x-access: cluster read
      parameters: [{name: id, in: path, required: true, type: string, description: The scheduler's name}]
      responses:
        "200":
          description: Tasks, the oldest first, and nodes
          schema:
            type: object
            properties:
              Tasks:
                type: array
                items:
                  type: object
                  properties:
                    ID: {type: string}
                    Service: {type: string}
                    Slot: {type: integer}
                    Labels: {type: object, additionalProperties: {type: string}}
                    Constraints: {type: array, items: {type: string}}
                    Reservations: {$ref: "#/definitions/Amounts"}
                    Reason: {type: string}
              Nodes:
                type: array
                items:
                  type: object
                  properties:
                    ID: {type: string}
                    Hostname: {type: string}
                    Labels: {type: object, additionalProperties: {type: string}}
                    Tasks: {type: integer}
                    Free: {$ref: "#/definitions/Amounts"}
        default: {$ref: "#/responses/error"}
  /schedulers/{id}/bindings:
    post:
      operationId: SchedulerBind
      summary: Gives up to 64 waiting tasks their nodes, all or none.
      x-access: cluster write
      parameters:
        - {name: id, in: path, required: true, type: string, description: The scheduler's name}
        - name: body
          in: body
          required: true
          schema:
            type: object
            properties:
              Bindings: {type: array, items: {type: object, properties: {Task: {type: string}, Node: {type: string}}}}
      responses:
        "200": {description: All are bound}
        default: {$ref: "#/responses/error"}
  /tokens/create:
    post:
      operationId: TokenCreate
      summary: Creates an access token and returns it.
      x-access: full
      parameters:
        - name: body
          in: body
          required: true
          schema:
            type: object
            required: [Name]
            properties:
              Name: {type: string}
              Scheduler: {type: string}
              ReadOnly: {type: boolean}
              Stacks: {type: array, items: {type: string}}
              ExpiresAfter: {type: integer, format: int64, description: 0 for never}
      responses:
        "201":
          description: The token. It cannot be read again.
          schema: {type: object, required: [ID, Token], properties: {ID: {type: string}, Token: {type: string}}}
        default: {$ref: "#/responses/error"}
  /tokens/{id}:
    delete:
      operationId: TokenDelete
      summary: Revokes an access token.
      x-access: full
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "204": {description: Revoked}
        default: {$ref: "#/responses/error"}
  /tokens/{id}/certificate:
    post:
      operationId: TokenCertificate
      summary: Signs a TLS client certificate for a token.
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
        - name: body
          in: body
          required: true
          schema:
            type: object
            required: [Request]
            properties:
              Request: {type: string, format: byte, description: A PKCS#10 request in DER format}
      responses:
        "201":
          description: The certificate and the cluster's CA, in PEM format
          schema:
            type: object
            required: [Certificate, Authority, ExpiresAt]
            properties:
              Certificate: {type: string}
              Authority: {type: string}
              ExpiresAt: {type: string, format: date-time}
        default: {$ref: "#/responses/error"}

  /services/{id}/history:
    get:
      operationId: ServiceHistory
      summary: Lists the versions that a service can [roll back to](deploy.md#rolling-back).
      x-access: stack read
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "200": {description: Newest first, schema: {type: array, items: {$ref: "#/definitions/ServiceRevision"}}}
        default: {$ref: "#/responses/error"}
  /services/{id}/progress:
    get:
      operationId: ServiceProgress
      summary: Says whether a service [runs, is on its way or has failed](deploy-reference.md#wait-from-a-script), as a long poll.
      x-access: stack read
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: goal, in: query, type: string, enum: [running, ended, paused, unpaused], default: running}
        - {name: run, in: query, type: integer, description: "Asks about this run of a scheduled job, in place of a goal"}
        - {name: since, in: query, type: integer, description: "An object version from before your change. With it, an automatic rollback of that change is a failure."}
        - {name: seen, in: query, type: string, description: "The `Tag` of the last response. The request is held while the answer is the same."}
        - {name: wait, in: query, type: integer, description: "Seconds for which the request is held at most. The default and the limit are 20."}
      responses:
        "200": {description: The verdict, schema: {$ref: "#/definitions/Progress"}}
        default: {$ref: "#/responses/error"}
  /services/{id}/promote:
    post:
      operationId: ServicePromote
      summary: Continues an update that is waiting at its [canaries](deploy-reference.md#release-to-canaries-first).
      x-access: stack write
      parameters: [{$ref: "#/parameters/id"}, {$ref: "#/parameters/dryRun"}]
      responses:
        "200": {description: Promoted}
        default: {$ref: "#/responses/error"}
  /services/{id}/cancel:
    post:
      operationId: ServiceCancel
      summary: "[Cancels](deploy.md#a-migration-that-hangs) the run of a job or a one-shot."
      x-access: stack write
      parameters: [{$ref: "#/parameters/id"}, {$ref: "#/parameters/dryRun"}]
      responses:
        "200": {description: Its tasks are being stopped}
        default: {$ref: "#/responses/error"}
  /services/{id}/pause:
    post:
      operationId: ServicePause
      summary: "[Freezes](services.md#pausing) all tasks of a service."
      x-access: stack write
      parameters: [{$ref: "#/parameters/id"}, {$ref: "#/parameters/dryRun"}]
      responses:
        "200": {description: "Stored, or already so. Nodes confirm it in each task's `Status.Pause`."}
        default: {$ref: "#/responses/error"}
  /services/{id}/unpause:
    post:
      operationId: ServiceUnpause
      summary: "Thaws the tasks of a paused service."
      x-access: stack write
      parameters: [{$ref: "#/parameters/id"}, {$ref: "#/parameters/dryRun"}]
      responses:
        "200": {description: "Stored, or already so. Nodes confirm it in each task's `Status.Pause`."}
        default: {$ref: "#/responses/error"}
  /services/{id}/stop:
    post:
      operationId: ServiceStop
      summary: "[Stops](from-compose.md#stop-and-start) all tasks of a service until it is started or deployed."
      x-access: stack write
      parameters: [{$ref: "#/parameters/id"}, {$ref: "#/parameters/dryRun"}]
      responses:
        "200": {description: "Stored, or already so. A one-shot that has completed is left as it is."}
        default: {$ref: "#/responses/error"}
  /services/{id}/start:
    post:
      operationId: ServiceStart
      summary: "Starts a stopped service."
      x-access: stack write
      parameters: [{$ref: "#/parameters/id"}, {$ref: "#/parameters/dryRun"}]
      responses:
        "200": {description: "Stored, or already so."}
        default: {$ref: "#/responses/error"}
  /services/{id}/release:
    post:
      operationId: ServiceRelease
      summary: "[Gives up](volume-reference.md#releasing) a service's host directories on a node that is down or removed."
      x-access: full
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "204": {description: "Released. The service's tasks start on another node."}
        default: {$ref: "#/responses/error"}
  /services/{id}/run:
    post:
      operationId: ServiceRun
      summary: "[Runs a job](jobs.md#running-a-job-now) now."
      x-access: stack write
      parameters: [{$ref: "#/parameters/id"}, {$ref: "#/parameters/dryRun"}]
      responses:
        "200":
          description: Started. The status is 409 if an active run is in the way.
          schema: {type: object, properties: {Iteration: {type: integer}, Warnings: {type: array, items: {type: string}}, WarningCodes: {$ref: "#/definitions/WarningCodes"}}}
        default: {$ref: "#/responses/error"}
  /services/{id}/one-off:
    post:
      operationId: ServiceOneOff
      summary: Creates a job that runs [one command](debug.md#run-a-command) with a service's settings.
      description: >-
        The job's container is created but not started. Attach to it, start it with `POST /services/{id}/run` on the job,
        and remove the job when it has ended.
      x-access: stack write
      parameters:
        - {$ref: "#/parameters/accept"}
        - {$ref: "#/parameters/id"}
        - name: body
          in: body
          required: true
          schema:
            type: object
            properties:
              Cmd: {type: array, items: {type: string}}
              Entrypoint: {type: array, items: {type: string}, description: One empty string removes the entrypoint}
              Spec: {type: object, description: "A `ServiceSpec` to use in place of the deployed one. The service need not exist, and the task gets new anonymous volumes."}
              Env: {type: array, items: {type: string}}
              User: {type: string}
              WorkingDir: {type: string}
              Tty: {type: boolean}
              OpenStdin: {type: boolean}
              Debug:
                type: object
                description: Runs this image in the network and PID namespaces of one of the service's tasks
                properties: {Image: {type: string}, Task: {type: string}}
      responses:
        "201":
          description: The job
          schema:
            type: object
            properties: {ID: {type: string}, Name: {type: string}, Warnings: {type: array, items: {type: string}}, WarningCodes: {$ref: "#/definitions/WarningCodes"}}
        default: {$ref: "#/responses/error"}
  /containers/{id}/forward:
    post:
      operationId: ContainerForward
      summary: Connects to [a TCP port in a container](debug.md#reach-a-private-port).
      description: "Needs `Upgrade: tcp`. The connection then carries the port's bytes, without framing."
      x-access: stack write
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: port, in: query, type: integer, required: true}
      responses:
        "101": {description: Connected}
        default: {$ref: "#/responses/error"}
  /rehearsal:
    post:
      operationId: DryRun
      summary: "[Dry run](deploy.md#dry-runs) of changes to several services, networks, secrets and configs."
      x-access: stack write
      parameters:
        - name: body
          in: body
          required: true
          schema:
            allOf:
              - {$ref: "#/definitions/Specs"}
              - {type: object, properties: {RemoveServices: {type: array, items: {type: string}}}}
      responses:
        "200": {description: What would happen, schema: {$ref: "#/definitions/DryRun"}}
        default: {$ref: "#/responses/error"}

  /stacks/{id}:
    get:
      operationId: StackInspect
      summary: Returns a [stack](deploy.md) and its revisions.
      x-access: stack read
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: brief, in: query, type: boolean, description: "Leave out the services, networks, secrets and configs of each revision"}
      responses:
        "200": {description: The stack, schema: {$ref: "#/definitions/Stack"}}
        default: {$ref: "#/responses/error"}
    delete:
      operationId: StackDelete
      summary: Deletes a stack's history. Its services and other objects stay.
      x-access: stack write
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "204": {description: Deleted}
        default: {$ref: "#/responses/error"}
  /stacks/{id}/logs:
    get:
      operationId: StackLogs
      summary: Returns the logs of the services that a stack has now, merged by time.
      description: The parameters are those of `GET /services/{id}/logs`. Records are framed even if a service has a terminal.
      x-access: stack read
      produces: [application/vnd.docker.multiplexed-stream]
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: services, in: query, type: string, description: "Only these services, by name and with commas between them"}
        - {name: stdout, in: query, type: boolean}
        - {name: stderr, in: query, type: boolean}
        - {name: follow, in: query, type: boolean}
        - {name: timestamps, in: query, type: boolean}
        - {name: details, in: query, type: boolean}
        - {name: since, in: query, type: string}
        - {name: until, in: query, type: string}
        - {name: tail, in: query, type: string, description: The number of lines for each task}
        - {name: grep, in: query, type: string, description: "A regular expression that lines must match; also for services and tasks"}
        - {name: removedTasks, in: query, type: boolean, description: "Adds the kept logs of removed tasks; also for services"}
        - {name: currentTasks, in: query, type: boolean, description: "Leaves out each task that has ended and has a successor with a log; also for services"}
      responses:
        "200": {description: The logs, schema: {type: string, format: binary}}
        default: {$ref: "#/responses/error"}
  /stacks/{id}/progress:
    get:
      operationId: StackProgress
      summary: Says whether a stack [runs, is on its way or has failed](deploy-reference.md#wait-from-a-script), as a long poll.
      x-access: stack read
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: goal, in: query, type: string, enum: [running, ended], default: running}
        - {name: revision, in: query, type: integer, description: The revision that you have deployed}
        - {name: services, in: query, type: string, description: "The names of the services that count, separated by commas. The default is all."}
        - {name: keepConflicts, in: query, type: boolean, description: A project file that a container has changed is no failure}
        - {name: since, in: query, type: integer, description: "An object version from before your change. With it, an automatic rollback of that change is a failure."}
        - {name: seen, in: query, type: string, description: "The `Tag` of the last response. The request is held while the answer is the same."}
        - {name: wait, in: query, type: integer, description: "Seconds for which the request is held at most. The default and the limit are 20."}
      responses:
        "200": {description: The verdict, schema: {$ref: "#/definitions/Progress"}}
        default: {$ref: "#/responses/error"}
  /stacks/{id}/volumes:
    get:
      operationId: StackVolumes
      summary: Lists a stack's volumes, also after the stack has been removed.
      x-access: stack read
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "200":
          description: The volumes
          schema: {type: array, items: {type: object, properties: {Name: {type: string}, HasData: {type: boolean}}}}
        default: {$ref: "#/responses/error"}
  /stacks/{id}/deploy:
    post:
      operationId: StackDeploy
      summary: Deploys a whole stack and records a revision.
      description: A replicated service without `Replicas` keeps the count that it has.
      x-access: stack write
      parameters:
        - {$ref: "#/parameters/accept"}
        - {$ref: "#/parameters/id"}
        - {$ref: "#/parameters/dryRun"}
        - {name: commit, in: query, type: string, description: The commit that the revision records}
        - name: body
          in: body
          required: true
          description: At most 72 MiB
          schema:
            allOf:
              - {$ref: "#/definitions/Specs"}
              - {$ref: "#/definitions/StackWrite"}
              - type: object
                properties:
                  Prune: {type: boolean, description: Remove the stack's services that are not listed}
                  Timeout: {type: integer, description: "Nanoseconds without progress after which a project's release fails. The default is two minutes, and 0 is no limit."}
                  TTL: {type: integer, description: "Nanoseconds until the stack is [removed](deploy.md#previews)"}
                  Untouched: {type: array, items: {type: string}, description: "Services of the files that this deploy leaves out. `Prune` keeps them."}
                  Recreate: {type: array, items: {type: string}, description: Services whose tasks are replaced even if nothing has changed}
                  DataFrom: {type: string, description: "The stack whose [data it gets](real-data.md#fill-a-staging-stack-or-a-preview)"}
                  UpgradeData: {type: string, description: "The service whose [data is converted](upgrade-database.md#a-new-major-version), if its new image needs that"}
                  Hostnames: {type: object, description: "The default hostnames of new services, by service name and slot"}
                  Source: {type: object, description: "What a project is deployed from: its repository, and the names of its files and variables. It is required once the project has been deployed with it."}
                  RegistryAuth:
                    type: object
                    description: A value of `X-Registry-Auth` for each service name
                    additionalProperties: {type: string}
      responses:
        "200": {description: What was done, schema: {$ref: "#/definitions/Deployed"}}
        default: {$ref: "#/responses/error"}
  /stacks/{id}/trial:
    post:
      operationId: StackTrial
      summary: Starts a [trial](real-data.md#rehearse-a-migration) of a deploy's migrations on a copy of the stack's data.
      x-access: stack write
      parameters:
        - {$ref: "#/parameters/accept"}
        - {$ref: "#/parameters/id"}
        - {name: body, in: body, required: true, description: "That of the deploy, without `DataFrom`", schema: {type: object}}
      responses:
        "200":
          description: The trial
          schema:
            type: object
            properties:
              Name: {type: string, x-nullable: true, description: Null if the deploy would run no migration}
              Since: {type: integer, description: "For the `since` of its progress"}
              Warnings: {type: array, items: {type: string}}
              WarningCodes: {$ref: "#/definitions/WarningCodes"}
        default: {$ref: "#/responses/error"}
  /trials/{id}/progress:
    get:
      operationId: TrialProgress
      summary: Says how far a trial is. The parameters are those of a stack's progress.
      x-access: stack write
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "200": {description: The verdict, schema: {$ref: "#/definitions/Progress"}}
        default: {$ref: "#/responses/error"}
  /trials/{id}/logs:
    get:
      operationId: TrialLogs
      summary: Returns the logs of a trial. The parameters are those of a stack's logs.
      x-access: stack write
      produces: [application/vnd.docker.multiplexed-stream]
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "200": {description: The records}
        default: {$ref: "#/responses/error"}
  /trials/{id}/renew:
    post:
      operationId: TrialRenew
      summary: Keeps a trial for another minute, and returns the times of its migrations.
      x-access: stack write
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "200":
          description: The migrations that run
          schema:
            type: object
            properties:
              Migrations:
                type: array
                items:
                  type: object
                  properties:
                    Service: {type: string}
                    Key: {type: string, description: Its name in the compose files}
                    Took: {type: integer, x-nullable: true, description: "Nanoseconds, once it has completed"}
        default: {$ref: "#/responses/error"}
  /trials/{id}:
    delete:
      operationId: TrialDelete
      summary: Ends a trial. The cluster then removes it with its data.
      x-access: stack write
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "204": {description: Ended}
        default: {$ref: "#/responses/error"}
  /stacks/{id}/fetch-images:
    post:
      operationId: StackFetchImages
      summary: Waits until nodes have fetched the stack's [private images](images.md#private-images).
      x-access: stack write
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "200": {description: A warning for each failure, schema: {type: object, properties: {Warnings: {type: array, items: {type: string}}, WarningCodes: {$ref: "#/definitions/WarningCodes"}}}}
        default: {$ref: "#/responses/error"}
  /stacks/{id}/file:
    get:
      operationId: StackFileInspect
      summary: Returns the pasted file that was kept with the stack, and the dialect in which to edit it.
      x-access: stack write
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: revision, in: query, type: integer, description: Returns the file of this revision}
      responses:
        "200":
          description: The last three fields are absent if no file is kept
          schema:
            type: object
            properties:
              Dialect: {type: string, enum: [stack, compose]}
              CanKeep: {type: boolean, description: Always true}
              File: {type: string}
              Variables: {type: array, items: {type: string}, description: The names that must be set again}
              Changed: {type: boolean, description: The stack has changed since this file was deployed}
        default: {$ref: "#/responses/error"}
  /stacks/{id}/plan:
    post:
      operationId: StackFilePlan
      summary: Returns the errors, warnings and dry run of a [pasted stack file](api.md#pasted-stack-files).
      x-access: stack write
      parameters:
        - {$ref: "#/parameters/accept"}
        - {$ref: "#/parameters/id"}
        - {name: body, in: body, required: true, description: At most 4 MiB, schema: {$ref: "#/definitions/StackFile"}}
      responses:
        "200": {description: "The plan, or the file's errors", schema: {$ref: "#/definitions/StackFilePlan"}}
        default: {$ref: "#/responses/error"}
  /stacks/{id}/apply:
    post:
      operationId: StackFileApply
      summary: Deploys a pasted stack file as it was planned.
      description: Returns 409 if the stack, the file or its variables have changed since the plan.
      x-access: stack write
      parameters:
        - {$ref: "#/parameters/accept"}
        - {$ref: "#/parameters/id"}
        - name: body
          in: body
          required: true
          schema:
            allOf:
              - {$ref: "#/definitions/StackFile"}
              - {type: object, required: [Ticket], properties: {Ticket: {type: object}, Author: {type: string}}}
      responses:
        "200": {description: What was done, schema: {$ref: "#/definitions/Deployed"}}
        default: {$ref: "#/responses/error"}
  /stacks/{id}/check-checkout:
    post:
      operationId: StackCheckCheckout
      summary: "Fails with the [hazard](hazards.md#hazards-of-projects) `other-project` if the stack was deployed from another project. It changes nothing."
      x-access: stack write
      parameters:
        - {$ref: "#/parameters/id"}
        - name: body
          in: body
          schema:
            type: object
            properties:
              Origin:
                type: object
                description: Absent outside a git repository
                properties: {RootCommit: {type: string}, Remote: {type: string}, Directory: {type: string}}
              Services: {type: array, items: {type: string}, description: The names that the project's services have in the cluster}
      responses:
        "204": {description: The stack is not known to be another project's}
        default: {$ref: "#/responses/error"}
  /stacks/{id}/remove:
    post:
      operationId: StackRemove
      summary: "[Removes](deploy.md#removing-a-stack) a stack's services, secrets, configs and networks. Status 409 names those that stay."
      x-access: stack write
      parameters: [{$ref: "#/parameters/id"}, {$ref: "#/parameters/dryRun"}]
      responses:
        "200": {description: The dry run, schema: {$ref: "#/definitions/DryRun"}}
        "204": {description: Removed}
        default: {$ref: "#/responses/error"}
  /stacks/{id}/stop:
    post:
      operationId: StackStop
      summary: Stops all services of a stack, each before those that it depends on.
      x-access: stack write
      parameters: [{$ref: "#/parameters/id"}, {$ref: "#/parameters/dryRun"}]
      responses:
        "200": {description: The dry run, schema: {$ref: "#/definitions/DryRun"}}
        "204": {description: Stored}
        default: {$ref: "#/responses/error"}
  /stacks/{id}/start:
    post:
      operationId: StackStart
      summary: Starts the services of a stack that are stopped.
      x-access: stack write
      parameters: [{$ref: "#/parameters/id"}, {$ref: "#/parameters/dryRun"}]
      responses:
        "200": {description: The dry run, schema: {$ref: "#/definitions/DryRun"}}
        "204": {description: Stored}
        default: {$ref: "#/responses/error"}
  /stacks/{id}/report:
    get:
      operationId: StackReport
      summary: Returns a stack's [history](monitoring.md#history) of the last 30 days. Works without quorum.
      x-access: stack read
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: since, in: query, type: string, default: 1h, description: "A Unix or RFC 3339 time, or a duration before now"}
        - {name: until, in: query, type: string, description: As since}
        - {name: step, in: query, type: integer, description: "Seconds, in whole minutes. Beyond the last two days, steps are whole hours."}
        - {name: points, in: query, type: integer, default: 360, maximum: 3000, description: "Without step: about how many steps there are at most"}
      responses:
        "200": {description: The history, schema: {$ref: "#/definitions/Report"}}
        default: {$ref: "#/responses/error"}
  /services/{id}/report:
    get:
      operationId: ServiceReport
      summary: Returns a service's part of that history.
      x-access: stack read
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: since, in: query, type: string, default: 1h, description: "A Unix or RFC 3339 time, or a duration before now"}
        - {name: until, in: query, type: string, description: As since}
        - {name: step, in: query, type: integer, description: "Seconds, in whole minutes. Beyond the last two days, steps are whole hours."}
        - {name: points, in: query, type: integer, default: 360, maximum: 3000, description: "Without step: about how many steps there are at most"}
      responses:
        "200": {description: The history, schema: {$ref: "#/definitions/Report"}}
        default: {$ref: "#/responses/error"}
  /stacks/{id}/backup:
    get:
      operationId: StackBackupInspect
      summary: Says whether a default target backs up the stack's volumes. The stack need not exist.
      x-access: stack read
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "200": {description: The answer, schema: {type: object, properties: {HasDefaultTarget: {type: boolean}, DataFrom: {type: string, description: The stack whose data it has a copy of}}}}
        default: {$ref: "#/responses/error"}
    post:
      operationId: StackBackup
      summary: Starts a backup of the stack's volumes.
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: dryRun, in: query, type: boolean, description: Only says what it would do}
      responses:
        "200": {description: What was requested, schema: {type: array, items: {$ref: "#/definitions/BackupRequest"}}}
        default: {$ref: "#/responses/error"}
  /stacks/{id}/move:
    post:
      operationId: StackMove
      summary: Starts moving the stack's volumes to `?node=`, or to their standby's node.
      x-access: full
      parameters: [{$ref: "#/parameters/id"}, {$ref: "#/parameters/node"}, {name: dryRun, in: query, type: boolean, description: Only says what it would do}]
      responses:
        "200": {description: The target and the volumes, schema: {$ref: "#/definitions/StartedMove"}}
        default: {$ref: "#/responses/error"}
  /stacks/{id}/checkpoint:
    post:
      operationId: StackCheckpoint
      summary: Takes a [checkpoint](undo.md#checkpoints) of the stack.
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
      responses:
        "200": {description: The checkpoint, schema: {$ref: "#/definitions/TakenCheckpoint"}}
        default: {$ref: "#/responses/error"}
  /stacks/{id}/snapshots:
    get:
      operationId: StackSnapshots
      summary: Lists the stack's complete backups, oldest first.
      x-access: cluster read
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: checkpoints, in: query, type: string, enum: ["1", only], description: "Lists its checkpoints too, or only those"}
      responses:
        "200": {description: The backups, schema: {type: array, items: {$ref: "#/definitions/StackSnapshot"}}}
        default: {$ref: "#/responses/error"}
  /stacks/{id}/rollback:
    post:
      operationId: StackRollback
      summary: Rolls a stack back to the previous revision, or to `?to=REVISION`.
      x-access: stack write
      parameters:
        - {$ref: "#/parameters/accept"}
        - {$ref: "#/parameters/id"}
        - {$ref: "#/parameters/to"}
        - {$ref: "#/parameters/dryRun"}
        - {name: body, in: body, schema: {$ref: "#/definitions/StackWrite"}}
      responses:
        "200": {description: What was done, schema: {$ref: "#/definitions/Deployed"}}
        default: {$ref: "#/responses/error"}

  /routes:
    get:
      operationId: RouteList
      summary: Lists the [HTTP routes](https.md#listing-routes) with their backends, certificates and errors.
      x-access: stack read
      parameters:
        - {name: filters, in: query, type: string, description: "Docker's JSON filters, with the keys host, service, stack and tls"}
      responses:
        "200": {description: "The routes, by host and path", schema: {$ref: "#/definitions/RouteList"}}
        default: {$ref: "#/responses/error"}
  /ui/session:
    get:
      operationId: SessionInspect
      summary: Returns the caller's token name and scope, and the managers' addresses.
      x-access: stack read
      responses:
        "200":
          description: A browser that is not logged in gets only `Authenticated` and `Login`.
          schema:
            type: object
            required: [Authenticated, Login]
            properties:
              Authenticated: {type: boolean}
              Login: {type: string, enum: [token, none], description: "`none` if the request needs no session"}
              Name: {type: string, description: "The token's name; empty without a token"}
              ReadOnly: {type: boolean}
              Stacks: {type: array, items: {type: string}, x-nullable: true, description: Null for all stacks}
              Node: {type: string}
              Version: {type: string}
              HasLeader: {type: boolean}
              FeatureLevel: {type: integer}
              Managers:
                type: array
                items: {type: object, properties: {Name: {type: string}, Address: {type: string}, Self: {type: boolean}}}
        default: {$ref: "#/responses/error"}
    post:
      operationId: SessionCreate
      summary: Exchanges the bearer token for a [dashboard session](api.md#sessions).
      x-access: stack read
      responses:
        "200":
          description: Sets the session cookie. Send it with `Key` in the header `X-Swarm-Session`.
          schema: {type: object, required: [Key], properties: {Key: {type: string}}}
        default: {$ref: "#/responses/error"}
    delete:
      operationId: SessionDelete
      summary: Ends the dashboard session and its streams.
      x-access: stack read
      responses:
        "204": {description: Logged out}
        default: {$ref: "#/responses/error"}
  /exec/{id}/ws:
    get:
      operationId: ExecWebSocket
      summary: Starts an exec with its streams over a [WebSocket](api.md#exec-over-a-websocket).
      x-access: stack write
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: h, in: query, type: integer, description: Height of the terminal}
        - {name: w, in: query, type: integer, description: Width of the terminal}
      responses:
        "101": {description: The connection is now a WebSocket.}
        default: {$ref: "#/responses/error"}
  /routes/logs:
    get:
      operationId: RouteLogs
      summary: Returns the newest entries of all nodes' [access logs](api.md#access-log-entries).
      x-access: stack read
      parameters:
        - {name: service, in: query, type: string, description: "Repeatable"}
        - {name: host, in: query, type: string}
        - {name: errors, in: query, type: boolean}
        - {name: since, in: query, type: string}
        - {name: until, in: query, type: string}
        - {name: tail, in: query, type: integer, description: "1 to 10,000; the default is 100"}
      responses:
        "200": {description: "The entries, oldest first", schema: {type: object, properties: {Entries: {type: array, items: {type: object}}, Missing: {$ref: "#/definitions/MissingNodes"}}}}
        default: {$ref: "#/responses/error"}
  /routes/ca:
    get:
      operationId: RouteCA
      summary: Returns the root certificate of the [CA for private names](https.md#private-names).
      x-access: stack read
      responses:
        "200":
          description: The root in PEM
          schema: {type: object, required: [Certificate], properties: {Certificate: {type: string}}}
        default: {$ref: "#/responses/error"}
  /routes/{id}/renew:
    post:
      operationId: RouteRenew
      summary: "[Requests the certificate](https.md#errors-and-retries) of a host name now."
      x-access: cluster write
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: force, in: query, type: boolean, description: Also replace a certificate that is not due}
      responses:
        "204": {description: Requested}
        default: {$ref: "#/responses/error"}
  /networks/ping:
    post:
      operationId: NetworkPing
      summary: "[Tests connectivity](debug.md#diagnosing-connections) between two services or tasks."
      x-access: cluster write
      parameters:
        - {name: from, in: query, required: true, type: string}
        - {name: to, in: query, required: true, type: string}
        - {name: port, in: query, type: string, description: Such as 80 or 53/udp}
      responses:
        "200": {description: The steps, schema: {type: array, items: {$ref: "#/definitions/TraceStep"}}}
        default: {$ref: "#/responses/error"}
  /networks/trace:
    post:
      operationId: NetworkTrace
      summary: Tests the paths to a service, including its published ports.
      x-access: cluster write
      parameters: [{name: service, in: query, required: true, type: string}]
      responses:
        "200": {description: The steps, schema: {type: array, items: {$ref: "#/definitions/TraceStep"}}}
        default: {$ref: "#/responses/error"}
  /networks/{id}/denied:
    get:
      operationId: NetworkDenied
      summary: Lists the connections that [policies](networking.md#policies) have denied.
      x-access: cluster read
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "200": {description: "The latest 4,096 flows", schema: {$ref: "#/definitions/Denied"}}
        default: {$ref: "#/responses/error"}

  /usage:
    get:
      operationId: Usage
      summary: Returns the [current resource usage](monitoring.md#top) of nodes and services.
      x-access: stack read
      parameters:
        - {name: service, in: query, type: array, items: {type: string}, collectionFormat: multi, description: Only these services and their nodes}
        - {name: node, in: query, type: array, items: {type: string}, collectionFormat: multi, description: Only these nodes}
        - {name: containers, in: query, type: boolean, description: List each container}
      responses:
        "200": {description: The usage, schema: {$ref: "#/definitions/ClusterUsage"}}
        default: {$ref: "#/responses/error"}
  /nodes/{id}/paths:
    get:
      operationId: NodePaths
      summary: Lists the overlay's [paths](nat.md#paths) from a node to its peers.
      x-access: cluster read
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "200":
          description: The paths
          schema:
            type: object
            properties:
              NodeID: {type: string}
              Name: {type: string}
              Peers: {type: array, items: {$ref: "#/definitions/Peer"}}
        default: {$ref: "#/responses/error"}
  /nodes/{id}/usage:
    get:
      operationId: NodeUsageHistory
      summary: Returns the [last hour of usage](api.md#usage-history) of a node.
      x-access: cluster read
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "200": {description: The series, schema: {$ref: "#/definitions/UsageHistory"}}
        default: {$ref: "#/responses/error"}
  /services/{id}/usage:
    get:
      operationId: ServiceUsageHistory
      summary: Returns the [last hour of usage](api.md#usage-history) of a service, summed over its tasks.
      x-access: stack read
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "200": {description: The series, schema: {$ref: "#/definitions/UsageHistory"}}
        default: {$ref: "#/responses/error"}
  /services/{id}/traffic:
    get:
      operationId: ServiceTrafficHistory
      summary: Returns the last hour of requests to a service's routes.
      x-access: stack read
      parameters:
        - {$ref: "#/parameters/id"}
      responses:
        "200": {description: The series, schema: {$ref: "#/definitions/TrafficHistory"}}
        default: {$ref: "#/responses/error"}
  /tasks/{id}/usage:
    get:
      operationId: TaskUsageHistory
      summary: Returns the [last hour of usage](api.md#usage-history) of a task.
      x-access: stack read
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "200": {description: The series, schema: {$ref: "#/definitions/UsageHistory"}}
        default: {$ref: "#/responses/error"}
  /containers/{id}/usage:
    get:
      operationId: ContainerUsageHistory
      summary: Returns the [last hour of usage](api.md#usage-history) of a container.
      x-access: stack read
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "200": {description: The series, schema: {$ref: "#/definitions/UsageHistory"}}
        default: {$ref: "#/responses/error"}

  /cluster-images:
    get:
      operationId: ClusterImageList
      summary: Lists the versions of [cluster images](images.md), or of the one `?name=`.
      x-access: stack read
      parameters: [{name: name, in: query, type: string}, {$ref: "#/parameters/builtFor"}]
      responses:
        "200": {description: The versions, schema: {type: array, items: {$ref: "#/definitions/ClusterImage"}}}
        default: {$ref: "#/responses/error"}
  /outdated-images:
    get:
      operationId: OutdatedImages
      summary: Asks registries whether the services' [tags have moved](images.md#outdated-images).
      x-access: stack write
      responses:
        "200":
          description: Each deployed version of a tag
          schema:
            type: array
            items:
              type: object
              properties:
                Image: {type: string}
                Status: {type: string, enum: [current, outdated, unknown]}
                Digest: {type: string}
                NewDigest: {type: string}
                Error: {type: string}
                Services: {type: array, items: {type: string}}
        default: {$ref: "#/responses/error"}
  /cluster-images/missing:
    post:
      operationId: ClusterImageMissing
      summary: Tells which layers an upload to this manager must contain.
      x-access: stack write
      parameters:
        - {$ref: "#/parameters/imageName"}
        - {$ref: "#/parameters/imageStack"}
        - name: body
          in: body
          required: true
          schema:
            type: object
            required: [Layers]
            properties:
              Layers: {type: array, items: {type: string}, description: Diff IDs}
      responses:
        "200":
          description: The diff IDs to send
          schema:
            type: object
            required: [Missing]
            properties:
              Missing: {type: array, items: {type: string}}
        default: {$ref: "#/responses/error"}
  /cluster-images/upload:
    post:
      operationId: ClusterImageUpload
      summary: Adds a version from an archive and copies it to a second node. The name does not move.
      description: >-
        The body is a `docker save` archive, which may be compressed, with one image per platform. It may leave out the
        files of layers that are not missing. The status is 409 if it leaves out one that is.
      x-access: stack write
      consumes: [application/x-tar]
      parameters: [{$ref: "#/parameters/imageName"}, {$ref: "#/parameters/imageStack"}]
      responses:
        "200": {description: The version, schema: {$ref: "#/definitions/ClusterImage"}}
        default: {$ref: "#/responses/error"}
  /cluster-images/import:
    post:
      operationId: ClusterImageImport
      summary: Adds a version from the tar of a root file system. The name does not move.
      x-access: stack write
      consumes: [application/x-tar]
      parameters:
        - {$ref: "#/parameters/imageName"}
        - {$ref: "#/parameters/imageStack"}
        - {name: fromSrc, in: query, type: string, description: "A URL to download instead of the body; not for stack tokens"}
        - {name: changes, in: query, type: array, items: {type: string}, collectionFormat: multi}
        - {name: message, in: query, type: string}
        - {name: platform, in: query, type: string}
      responses:
        "200": {description: The version, schema: {$ref: "#/definitions/ClusterImage"}}
        default: {$ref: "#/responses/error"}
  /cluster-images/push:
    post:
      operationId: ClusterImagePush
      summary: Adds a version from this manager's image of that name. The name does not move.
      x-access: cluster write
      parameters: [{$ref: "#/parameters/imageName"}, {$ref: "#/parameters/imageStack"}]
      responses:
        "200": {description: The version, schema: {$ref: "#/definitions/ClusterImage"}}
        default: {$ref: "#/responses/error"}
  /cluster-images/publish:
    post:
      operationId: ClusterImagePublish
      summary: Points a name at its version `?digest=`.
      x-access: stack write
      parameters: [{$ref: "#/parameters/imageName"}, {name: digest, in: query, required: true, type: string}, {$ref: "#/parameters/builtFor"}]
      responses:
        "204": {description: The name stands for the version}
        default: {$ref: "#/responses/error"}
  /cluster-images/prune:
    post:
      operationId: ClusterImagePrune
      summary: Removes unused earlier versions and [collects garbage](images.md#garbage-collection) on all nodes.
      x-access: cluster write
      parameters: [{name: dryRun, in: query, type: boolean}]
      responses:
        "200":
          description: What was removed, or would be
          schema:
            type: object
            required: [Versions, Images, SpaceReclaimed, Warnings]
            properties:
              Versions: {type: array, items: {type: string}}
              Images:
                type: array
                items:
                  type: object
                  properties:
                    Node: {type: string}
                    ID: {type: string}
                    Names: {type: array, items: {type: string}}
                    Size: {type: integer}
              SpaceReclaimed: {type: integer, description: Bytes; an upper bound in a dry run}
              Warnings: {type: array, items: {type: string}}
              WarningCodes: {$ref: "#/definitions/WarningCodes"}
        default: {$ref: "#/responses/error"}
  /cluster-images/{name}:
    delete:
      operationId: ClusterImageDelete
      summary: Removes a name with its unused versions, or one version if the name has a digest.
      x-access: stack write
      parameters:
        - {name: name, in: path, required: true, type: string}
        - {name: force, in: query, type: boolean, description: Remove the name although a service uses it}
      responses:
        "200":
          description: What was removed
          schema:
            type: array
            items:
              type: object
              properties:
                Untagged: {type: string}
                Deleted: {type: string}
        default: {$ref: "#/responses/error"}
  /cluster-volumes:
    get:
      operationId: ClusterVolumeList
      summary: Lists [which node holds each volume](volumes.md#moving-a-volume). `?copies=1` queries every node.
      x-access: cluster read
      parameters:
        - {name: copies, in: query, type: boolean}
        - {name: brief, in: query, type: boolean, description: Do not measure the copies}
        - {name: filters, in: query, type: string, description: "Docker's JSON filters, with the key name"}
      responses:
        "200":
          description: The volumes
          schema:
            type: object
            required: [Volumes, Warnings]
            properties:
              Volumes: {type: array, items: {$ref: "#/definitions/ClusterVolume"}}
              FreeBytes: {type: object, description: "With `copies`, the free space for volumes by node ID"}
              HostDirectoryTasks: {type: object, description: "For each task that needs a host directory, the ID of the node that has it"}
              Warnings: {type: array, items: {type: string}}
              WarningCodes: {$ref: "#/definitions/WarningCodes"}
        default: {$ref: "#/responses/error"}
  /cluster-volumes/{id}:
    get:
      operationId: ClusterVolumeInspect
      summary: Returns a volume's node and the progress of its move.
      x-access: cluster read
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "200": {description: The volume, schema: {$ref: "#/definitions/ClusterVolume"}}
        default: {$ref: "#/responses/error"}
  /cluster-volumes/{id}/move:
    post:
      operationId: ClusterVolumeMove
      summary: Starts moving a volume to `?node=`, or to a suitable node.
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
        - {$ref: "#/parameters/node"}
        - {name: dryRun, in: query, type: boolean, description: Only says what it would do}
        - {name: drain, in: query, type: boolean, description: Also move its project's other volumes on its node}
      responses:
        "200":
          description: The target, and the volumes that move together
          schema: {$ref: "#/definitions/StartedMove"}
        default: {$ref: "#/responses/error"}
    delete:
      operationId: ClusterVolumeMoveCancel
      summary: Cancels a volume move.
      x-access: full
      parameters: [{$ref: "#/parameters/id"}, {$ref: "#/parameters/dryRun"}]
      responses:
        "200": {description: The dry run, schema: {$ref: "#/definitions/DryRun"}}
        "204": {description: Cancelled}
        default: {$ref: "#/responses/error"}
  /cluster-volumes/{id}/backup:
    post:
      operationId: ClusterVolumeBackup
      summary: Starts a [backup](backups.md#choose-the-volumes) of the volume, and of the cluster's state if that has changed.
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
      responses:
        "200": {description: What was requested, schema: {type: array, items: {$ref: "#/definitions/BackupRequest"}}}
        default: {$ref: "#/responses/error"}
  /cluster-volumes/{id}/verify:
    post:
      operationId: ClusterVolumeVerify
      summary: Starts the verification of the volume's last good backup.
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
      responses:
        "200": {description: What was requested, schema: {type: array, items: {$ref: "#/definitions/BackupRequest"}}}
        default: {$ref: "#/responses/error"}
  /cluster-volumes/{id}/snapshots:
    get:
      operationId: ClusterVolumeSnapshots
      summary: Lists the volume's snapshots, oldest first.
      x-access: cluster read
      parameters:
        - {$ref: "#/parameters/id"}
        - {$ref: "#/parameters/backupTarget"}
      responses:
        "200": {description: The snapshots, schema: {type: array, items: {$ref: "#/definitions/Snapshot"}}}
        default: {$ref: "#/responses/error"}
  /cluster-volumes/restore:
    post:
      operationId: ClusterVolumeRestore
      summary: Starts to restore volumes. Each then has a `Move` until it is done.
      x-access: full
      parameters:
        - {name: name, in: query, type: array, items: {type: string}, collectionFormat: multi, required: true}
        - {name: as, in: query, type: string, description: The name to restore one volume under}
        - {name: snapshot, in: query, type: string, description: The start of an ID}
        - {$ref: "#/parameters/at"}
        - {$ref: "#/parameters/fromCluster"}
        - {$ref: "#/parameters/backupTarget"}
        - {$ref: "#/parameters/node"}
      responses:
        "200": {description: What is being restored, schema: {type: array, items: {$ref: "#/definitions/VolumeRestore"}}}
        default: {$ref: "#/responses/error"}
  /cluster-volumes/{id}/files:
    get:
      operationId: VolumeFileList
      summary: Lists a directory or a file of a volume's [checkpoint or backup](undo.md#get-single-files-back).
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: path, in: query, type: string, description: From the volume's root}
        - {name: checkpoint, in: query, type: integer, description: The default is the newest checkpoint or backup.}
        - {name: snapshot, in: query, type: string, description: The start of a snapshot's ID}
        - {name: at, in: query, type: string, description: The last snapshot up to this time}
        - {name: target, in: query, type: string}
      responses:
        "200":
          description: What is at the path
          schema:
            type: object
            properties:
              Checkpoint: {type: integer, description: Either this or `Snapshot` says what was read.}
              Snapshot: {type: string}
              Time: {type: string, format: date-time}
              Kind: {type: string, enum: [file, directory, symlink, other]}
              IsTruncated: {type: boolean, description: "The directory has more than 100,000 files."}
              Files:
                type: array
                items:
                  type: object
                  properties:
                    Name: {type: string}
                    Kind: {type: string}
                    Size: {type: integer, format: int64}
                    Modified: {type: string, format: date-time}
        default: {$ref: "#/responses/error"}
  /cluster-volumes/{id}/file:
    get:
      operationId: VolumeFileRead
      summary: Returns a file of a volume's checkpoint or backup, or a directory as a tar archive.
      x-access: full
      produces: [application/octet-stream, application/x-tar]
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: path, in: query, type: string, description: From the volume's root}
        - {name: checkpoint, in: query, type: integer, description: The default is the newest checkpoint or backup.}
        - {name: snapshot, in: query, type: string, description: The start of a snapshot's ID}
        - {name: at, in: query, type: string, description: The last snapshot up to this time}
        - {name: target, in: query, type: string}
      responses:
        "200": {description: The content}
        default: {$ref: "#/responses/error"}
  /trash:
    get:
      operationId: TrashList
      summary: Lists the entries of all nodes' [trash](undo.md#the-trash), oldest first.
      x-access: cluster read
      responses:
        "200": {description: The entries, schema: {$ref: "#/definitions/Trash"}}
        default: {$ref: "#/responses/error"}
  /trash/undelete:
    post:
      operationId: TrashUndelete
      summary: Starts to restore volumes from the trash. Each then has a `Move` until it is done.
      x-access: full
      parameters:
        - {name: name, in: query, type: array, items: {type: string}, collectionFormat: multi, required: true, description: "A removed volume's name, or an entry's ID"}
        - {name: dryRun, in: query, type: boolean, description: Only says what it would do}
        - {name: as, in: query, type: string, description: The name to restore one volume under}
      responses:
        "200": {description: What is being restored, schema: {type: array, items: {$ref: "#/definitions/VolumeRestore"}}}
        default: {$ref: "#/responses/error"}
  /trash/{id}:
    delete:
      operationId: TrashDelete
      summary: Deletes the entry with this ID, or the only removed volume of this name.
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
      responses:
        "204": {description: Deleted}
        default: {$ref: "#/responses/error"}
  /backups:
    get:
      operationId: BackupList
      summary: Lists the [scheduled backups](backups.md) and how they are doing.
      x-access: cluster read
      parameters:
        - {name: progress, in: query, type: boolean, description: Asks the nodes how far the requested ones are}
      responses:
        "200": {description: One for each repository, schema: {type: array, items: {$ref: "#/definitions/Backup"}}}
        default: {$ref: "#/responses/error"}
  /restores:
    get:
      operationId: RestoreList
      summary: Lists the restores under way and the last five that have ended.
      x-access: cluster read
      responses:
        "200": {description: Oldest first, schema: {type: array, items: {$ref: "#/definitions/Restore"}}}
        default: {$ref: "#/responses/error"}
    post:
      operationId: RestoreStart
      summary: "Starts a [restore](recovery.md). If the same one is under way, returns that."
      x-access: full
      parameters:
        - {name: body, in: body, required: true, schema: {$ref: "#/definitions/RestoreRequest"}}
      responses:
        "200": {description: The restore, schema: {$ref: "#/definitions/Restore"}}
        default: {$ref: "#/responses/error"}
  /restores/plan:
    post:
      operationId: RestorePlan
      summary: Returns what a restore would do, and changes nothing.
      x-access: full
      parameters:
        - {name: body, in: body, required: true, schema: {$ref: "#/definitions/RestoreRequest"}}
      responses:
        "200": {description: The plan, schema: {$ref: "#/definitions/Restore"}}
        default: {$ref: "#/responses/error"}
  /restores/{id}:
    get:
      operationId: RestoreInspect
      summary: Returns a restore with its progress.
      x-access: cluster read
      parameters:
        - {$ref: "#/parameters/id"}
      responses:
        "200": {description: The restore, schema: {$ref: "#/definitions/Restore"}}
        default: {$ref: "#/responses/error"}
    delete:
      operationId: RestoreCancel
      summary: "Cancels a restore, or starts the services that a failed one has left stopped."
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
        - {$ref: "#/parameters/dryRun"}
      responses:
        "200": {description: The dry run, schema: {$ref: "#/definitions/DryRun"}}
        "204": {description: Cancelled.}
        default: {$ref: "#/responses/error"}
  /backups/missing:
    get:
      operationId: BackupMissing
      summary: Lists the volumes and host directories that services write to and no backup covers.
      x-access: cluster read
      responses:
        "200": {description: The data, schema: {type: array, items: {$ref: "#/definitions/Unprotected"}}}
        default: {$ref: "#/responses/error"}
  /backup-targets:
    get:
      operationId: BackupTargetList
      summary: Lists the backup targets, without their secrets.
      x-access: cluster read
      responses:
        "200": {description: The targets, schema: {type: array, items: {$ref: "#/definitions/BackupTarget"}}}
        default: {$ref: "#/responses/error"}
  /backup-targets/{id}:
    delete:
      operationId: BackupTargetDelete
      summary: Removes a target. Its snapshots stay.
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
      responses:
        "204": {description: Removed}
        default: {$ref: "#/responses/error"}
  /backup-targets/{id}/create:
    post:
      operationId: BackupTargetCreate
      summary: Tries a target and stores it.
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: body, in: body, required: true, schema: {$ref: "#/definitions/BackupTarget"}}
      responses:
        "201": {description: Created}
        default: {$ref: "#/responses/error"}
  /backup-targets/{id}/update:
    post:
      operationId: BackupTargetUpdate
      summary: Changes the fields that the body has.
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: body, in: body, required: true, schema: {$ref: "#/definitions/BackupTarget"}}
      responses:
        "204": {description: Updated}
        default: {$ref: "#/responses/error"}
  /backup-targets/{id}/passphrase:
    post:
      operationId: BackupTargetPassphrase
      summary: "[Changes the passphrase](backups.md#change-the-passphrase) of the target's repositories. It can be repeated."
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: body, in: body, required: true, schema: {type: object, properties: {Passphrase: {type: string}}}}
      responses:
        "204": {description: Changed}
        default: {$ref: "#/responses/error"}
  /backup-targets/{id}/run:
    post:
      operationId: BackupTargetRun
      summary: Starts all backups that go to the target.
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
      responses:
        "200": {description: What was requested, schema: {type: array, items: {$ref: "#/definitions/BackupRequest"}}}
        default: {$ref: "#/responses/error"}
  /backup-targets/{id}/snapshots:
    get:
      operationId: BackupTargetSnapshots
      summary: Lists the snapshots of the cluster's state, oldest first.
      x-access: cluster read
      parameters:
        - {$ref: "#/parameters/id"}
      responses:
        "200": {description: The snapshots, schema: {type: array, items: {$ref: "#/definitions/Snapshot"}}}
        default: {$ref: "#/responses/error"}
  /backup-targets/{id}/restore:
    post:
      operationId: BackupTargetRestore
      summary: Restores the lost cluster images, and starts to restore the lost volumes.
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
        - {$ref: "#/parameters/at"}
      responses:
        "200":
          description: What was restored or started, and what could not be
          schema:
            type: object
            properties:
              Images: {type: array, items: {type: string}}
              Volumes: {type: array, items: {$ref: "#/definitions/VolumeRestore"}}
              Errors: {type: array, items: {type: string}}
              Warnings: {type: array, items: {type: string}}
              WarningCodes: {$ref: "#/definitions/WarningCodes"}
        default: {$ref: "#/responses/error"}
  /swarm/backup/fetch:
    post:
      operationId: SwarmBackupFetch
      summary: Downloads the cluster's state from a target, on a host that is in no cluster.
      x-access: full
      parameters:
        - {$ref: "#/parameters/at"}
        - {$ref: "#/parameters/fromCluster"}
        - {name: earlierPassphrases, in: query, type: integer, description: "Download a sealed list of earlier passphrases instead; 0 is the newest"}
        - {name: body, in: body, required: true, schema: {$ref: "#/definitions/BackupTarget"}}
      responses:
        "200": {description: A backup file. The header Swarm-Backup-Target has the target's name., schema: {type: string, format: binary}}
        default: {$ref: "#/responses/error"}
  /cluster-volumes/{id}/adopt:
    post:
      operationId: ClusterVolumeAdopt
      summary: Makes the copy on `?node=` the one that tasks use.
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: node, in: query, type: string, required: true, description: The node's name or ID}
      responses:
        "204": {description: Adopted}
        default: {$ref: "#/responses/error"}
  /cluster-volumes/{id}/copy:
    delete:
      operationId: ClusterVolumeCopyDelete
      summary: Deletes the copy on `?node=`, with the containers of ended tasks that used it.
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: node, in: query, type: string, required: true, description: The node's name or ID}
        - {name: import, in: query, type: string, description: Fails unless the copy has this `UnusedImport`}
        - {name: force, in: query, type: boolean, description: "Needed for the current copy of a volume that a service uses, or that holds a project's path"}
        - {name: now, in: query, type: boolean, description: Skips the trash}
        - {$ref: "#/parameters/dryRun"}
      responses:
        "200": {description: The dry run, schema: {$ref: "#/definitions/DryRun"}}
        "204": {description: Deleted}
        default: {$ref: "#/responses/error"}
  /cluster-volumes/{id}/release:
    post:
      operationId: ClusterVolumeRelease
      summary: Unpins a volume from its node, so that its tasks can start elsewhere.
      x-access: full
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: node, in: query, type: string, description: Fails unless the node with this ID holds the volume}
        - {$ref: "#/parameters/dryRun"}
      responses:
        "200": {description: The dry run, schema: {$ref: "#/definitions/DryRun"}}
        "204": {description: Released}
        default: {$ref: "#/responses/error"}
  /volumes/{id}/archive:
    get:
      operationId: VolumeExport
      summary: Exports a volume as a tar archive.
      x-access: full
      produces: [application/x-tar]
      parameters: [{$ref: "#/parameters/id"}, {$ref: "#/parameters/node"}]
      responses:
        "200":
          description: The archive
          schema: {type: string, format: binary}
          headers:
            Swarm-Volume-In-Use: {type: boolean, description: A container may write to the volume during the export.}
        default: {$ref: "#/responses/error"}
    put:
      operationId: VolumeImport
      summary: Imports a tar archive as a volume.
      x-access: full
      consumes: [application/x-tar]
      parameters:
        - {$ref: "#/parameters/id"}
        - {$ref: "#/parameters/node"}
        - {name: import, in: query, type: string, description: "An ID of your choice, which a manager stores as the copy's `UnusedImport`"}
        - {name: archive, in: body, required: true, schema: {type: string, format: binary}}
      responses:
        "204": {description: Imported}
        default: {$ref: "#/responses/error"}

  /info:
    get:
      operationId: SystemInfo
      x-docker: true
      x-access: stack read
      responses:
        "200": {description: The host, schema: {$ref: "#/definitions/Info"}}
  /swarm:
    get:
      operationId: SwarmInspect
      x-docker: true
      x-access: cluster read
      responses:
        "200":
          description: The cluster
          schema: {type: object, additionalProperties: true, properties: {Spec: {$ref: "#/definitions/SwarmSpec"}}}
  /swarm/update:
    post:
      operationId: SwarmUpdate
      x-docker: true
      x-access: full
      parameters: [{name: body, in: body, required: true, schema: {$ref: "#/definitions/SwarmSpec"}}]
      responses:
        "200": {description: Updated}
  /nodes/{id}:
    get:
      operationId: NodeInspect
      x-docker: true
      x-access: stack read
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "200": {description: The node, schema: {$ref: "#/definitions/Node"}}
  /services/create:
    post:
      operationId: ServiceCreate
      x-docker: true
      x-access: stack write
      parameters:
        - {$ref: "#/parameters/accept"}
        - {$ref: "#/parameters/dryRun"}
        - {name: body, in: body, required: true, schema: {$ref: "#/definitions/ServiceSpec"}}
      responses:
        "200": {description: A dry run, schema: {$ref: "#/definitions/DryRun"}}
        "201": {description: Created}
  /services/{id}:
    get:
      operationId: ServiceInspect
      x-docker: true
      x-access: stack read
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "200": {description: The service, schema: {$ref: "#/definitions/Service"}}
    delete:
      operationId: ServiceDelete
      x-docker: true
      x-access: stack write
      parameters: [{$ref: "#/parameters/id"}, {$ref: "#/parameters/dryRun"}]
      responses:
        "200": {description: Removed}
  /services/{id}/update:
    post:
      operationId: ServiceUpdate
      x-docker: true
      x-access: stack write
      parameters:
        - {$ref: "#/parameters/accept"}
        - {$ref: "#/parameters/id"}
        - {$ref: "#/parameters/dryRun"}
        - {name: to, in: query, type: string, description: "The version to roll back to, or `good` for the last good one. The default is the previous spec."}
        - {name: body, in: body, required: true, schema: {$ref: "#/definitions/ServiceSpec"}}
      responses:
        "200": {description: Updated}
  /tasks/{id}:
    get:
      operationId: TaskInspect
      x-docker: true
      x-access: stack read
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "200": {description: The task, schema: {$ref: "#/definitions/Task"}}
  /networks/create:
    post:
      operationId: NetworkCreate
      x-docker: true
      x-access: stack write
      parameters: [{name: body, in: body, required: true, schema: {$ref: "#/definitions/Network"}}]
      responses:
        "201": {description: Created}
  /networks/{id}:
    get:
      operationId: NetworkInspect
      x-docker: true
      x-access: stack read
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "200": {description: The network, schema: {$ref: "#/definitions/Network"}}
  /secrets/{id}:
    get:
      operationId: SecretInspect
      x-docker: true
      x-access: stack read
      parameters: [{$ref: "#/parameters/id"}]
      responses:
        "200": {description: The secret, schema: {$ref: "#/definitions/Content"}}
  /configs/{id}:
    get:
      operationId: ConfigInspect
      x-docker: true
      x-access: stack read
      parameters:
        - {$ref: "#/parameters/id"}
        - {name: contentVersion, in: query, type: integer, description: An earlier content that a revision still needs}
      responses:
        "200": {description: The config, schema: {$ref: "#/definitions/Content"}}
  /containers/json:
    get:
      operationId: ContainerList
      x-docker: true
      x-access: stack read
      parameters:
        - {name: filters, in: query, type: string, description: "Also takes node: a node's name or ID, or self"}
      responses:
        "200": {description: "On a manager, also the task containers of other nodes, with the label com.docker.swarm.node.name"}

definitions:
  StandbyGroup:
    type: object
    properties:
      Effects: {type: array, items: {type: string}, description: "For a promotion: sentences on what it gives up"}
      Volumes: {type: array, items: {type: string}}
      Node: {type: string, description: The node that has the volumes}
      Copy:
        type: object
        x-nullable: true
        properties:
          NodeID: {type: string}
          Node: {type: string}
          Time: {type: integer, format: int64, description: Unix milliseconds. The copy has every earlier write.}
          AgeMs: {type: integer, format: int64}
          FrozenMs: {type: integer, format: int64}
          SentBytes: {type: integer, format: int64}
          SizeBytes: {type: integer, format: int64}
      Lossless: {type: array, items: {type: string}, description: The volumes whose standby has every commit of their database}
      NotInSync: {type: array, items: {type: string}, description: Those that ask for that and do not have it now}
      IsAutomatic: {type: boolean}
      IsMoving: {type: boolean}
      MayHaveWriters: {type: boolean, description: A task on the volumes' node may still be writing}
      LeaseWaitMs: {type: integer, format: int64, description: "How long after the node's loss a promotion waits for its tasks' leases, or 0"}
      Misfit: {type: string, description: "Why the tasks would not start on the standby's node, or empty"}
      Error: {type: string, description: Why the last round failed}
      Problem: {type: string, description: What the status reports}
      Warnings: {type: array, items: {type: string}, description: "For a promotion: completed services whose changes the copy may lack"}
      WarningCodes: {$ref: "#/definitions/WarningCodes"}
  AuditRecord:
    type: object
    required: [ID, Time, User, Address, Dashboard, Node, Action, Object, Stack, Fields, Detail, Result, Status, Count]
    properties:
      ID: {type: integer, description: Rises in the order of the commits}
      Time: {type: string}
      User:
        type: object
        required: [Kind, Name, Login]
        properties:
          Kind: {type: string, enum: [token, certificate, unix, node, anonymous]}
          Name: {type: string}
          Login: {type: string, description: The Unix account behind a token or sudo}
      Address: {type: string, description: The client's IP address; empty on a Unix socket}
      Dashboard: {type: boolean}
      Node: {type: string, description: The node that took the request}
      Action: {type: string, description: Such as service.update}
      Object: {type: string}
      Stack: {type: string}
      Fields: {type: array, items: {type: string}, description: The names of the changed fields}
      Detail: {type: string}
      Result: {type: string, enum: [success, failure, denied, unknown]}
      Status: {type: integer, description: "The HTTP status of a request that did not succeed, else 0"}
      Count: {type: integer, description: The number of requests that the record stands for}
  Usage:
    type: object
    properties:
      CPU: {type: number, description: Cores in use}
      Memory: {type: integer, description: "Bytes: a container's working set, or a node's total minus available memory"}
      NetworkRx: {type: integer, description: Bytes per second}
      NetworkTx: {type: integer, description: Bytes per second}
      DiskRead: {type: integer, description: Bytes per second}
      DiskWrite: {type: integer, description: Bytes per second}
  MissingNodes:
    type: array
    description: The nodes whose data is not included
    items:
      type: object
      properties:
        ID: {type: string}
        Name: {type: string}
        Reason: {type: string, example: is down}
  ClusterUsage:
    type: object
    required: [Nodes, Services, Containers, Missing]
    properties:
      Nodes:
        type: array
        description: Empty for a stack token
        items:
          type: object
          properties:
            ID: {type: string}
            Name: {type: string}
            CPUs: {type: integer}
            MemoryTotal: {type: integer}
            DiskUsed: {type: integer, description: "Bytes of the data directory's file system, including reserved blocks"}
            DiskTotal: {type: integer}
            Containers: {type: integer}
            Usage: {$ref: "#/definitions/Usage"}
      Services:
        type: array
        description: Those with a running container
        items:
          type: object
          properties:
            ID: {type: string}
            Name: {type: string}
            Tasks: {type: integer}
            MemoryLimit: {type: integer, description: "The sum over its tasks, or 0 if one has no limit"}
            Traffic: {type: object, description: "For a service with routes: Requests and Errors per second, and Latency in seconds"}
            Usage: {$ref: "#/definitions/Usage"}
      Containers:
        type: array
        items:
          type: object
          properties:
            ID: {type: string}
            Name: {type: string}
            NodeID: {type: string}
            NodeName: {type: string}
            TaskID: {type: string, description: Empty for a standalone container}
            ServiceID: {type: string}
            MemoryLimit: {type: integer, description: 0 is no limit}
            Usage: {$ref: "#/definitions/Usage"}
      Missing: {$ref: "#/definitions/MissingNodes"}
  UsageColumn:
    type: array
    description: A field of `Usage` for each entry of `Time`, or null where there is no data
    items: {type: number, x-nullable: true}
  UsageHistory:
    type: object
    required: [Step, Time, CPU, Memory, NetworkRx, NetworkTx, DiskRead, DiskWrite, Missing]
    properties:
      Step: {type: integer, description: Seconds between entries}
      Time: {type: array, items: {type: integer}, description: "Unix seconds, oldest first"}
      CPU: {$ref: "#/definitions/UsageColumn"}
      Memory: {$ref: "#/definitions/UsageColumn"}
      NetworkRx: {$ref: "#/definitions/UsageColumn"}
      NetworkTx: {$ref: "#/definitions/UsageColumn"}
      DiskRead: {$ref: "#/definitions/UsageColumn"}
      DiskWrite: {$ref: "#/definitions/UsageColumn"}
      Missing: {$ref: "#/definitions/MissingNodes"}
      HistoryBytes: {type: integer, description: "For a node: the memory that its whole history takes"}
  Error:
    type: object
    required: [message]
    properties:
      message: {type: string}
      Hazards:
        type: array
        description: With status 409, if the change was refused for [hazards](hazards.md)
        items:
          type: object
          properties:
            Code: {type: string}
            Object: {type: string, description: A service or a stack}
            Message: {type: string}
            Remedy: {type: string}
            CanAccept: {type: boolean, description: Whether this caller may accept it}
  Status:
    type: object
    required: [Healthy, Managers, Nodes, Services, Store, Problems]
    properties:
      ClusterID: {type: string}
      FeatureLevel: {type: integer, description: "The cluster's feature level, below which no binary can join"}
      Healthy: {type: boolean}
      Backups: {type: array, items: {$ref: "#/definitions/Backup"}}
      Managers:
        type: object
        properties:
          Quorum: {type: boolean}
          Leader: {type: string, description: Empty without a quorum}
          Total: {type: integer}
          Wanted: {type: integer, description: The number of elected managers; 0 if the operator chooses them}
          Reachable: {type: integer}
          Needed: {type: integer}
          MayFail: {type: integer}
      Nodes: {type: object, properties: {Total: {type: integer}, Ready: {type: integer}}}
      Services: {type: object, properties: {Total: {type: integer}, Complete: {type: integer}}}
      Stacks:
        type: array
        items: {allOf: [{$ref: "#/definitions/Verdict"}, {type: object, properties: {Name: {type: string}}}]}
      Store: {type: object, properties: {Bytes: {type: integer, format: int64}, QuotaBytes: {type: integer, format: int64}}}
      Maintenance: {$ref: "#/definitions/MaintenanceRun"}
      Problems: {type: array, items: {$ref: "#/definitions/Problem"}}
      Muted: {type: array, items: {$ref: "#/definitions/Problem"}}
      InProgress: {type: array, items: {$ref: "#/definitions/Problem"}, description: "What is expected for now, such as tasks that start"}
      Mutes: {type: array, items: {type: object, properties: {Target: {type: string}, Until: {type: string}}}}
  Problem:
    type: object
    properties:
      ID: {type: string, description: KIND/NAME/CODE}
      Kind: {type: string, enum: [quorum, manager, maintenance, node, service, certificate, store, volume, image, backup, route, stack, notification]}
      Name: {type: string}
      Stack: {type: string}
      Severity: {type: string, enum: [unknown, warning, critical]}
      Since: {type: string}
      Message: {type: string}
      Remedy: {type: string}
      Commands:
        type: array
        description: The commands that the problem names, in its order. The text says when each applies.
        items:
          type: object
          properties:
            Args: {type: array, items: {type: string}, description: "The arguments of `swarm`"}
            GivesUpData: {type: boolean}
      Caution: {type: string, description: Names the commands that can give up data. Show it beside the remedy.}
      Runbook: {type: string, description: "Its section of runbook.md, KIND/CODE"}
      Recovering: {type: boolean, description: "The cause is gone, but not for long enough"}
      MutedUntil: {type: string}
  NotificationSettings:
    type: object
    properties:
      ClusterName: {type: string}
      Link: {type: string}
      OutdatedImages: {type: boolean, description: Whether tags are looked up daily}
  MuteRequest:
    type: object
    required: [Target]
    properties:
      Target: {type: string, description: "An object's name, KIND/NAME or a problem's ID"}
      Duration: {type: integer, format: int64, description: "Nanoseconds; only to mute"}
  Channel:
    type: object
    properties:
      Type: {type: string, enum: [webhook, slack, discord, ntfy, alertmanager, email, heartbeat]}
      Address: {type: string, description: Only in requests}
      Secret: {type: string, description: Only in requests}
      From: {type: string, description: Only in requests}
      To: {type: array, items: {type: string}}
      CriticalOnly: {type: boolean}
      Deploys: {type: boolean}
      Interval: {type: integer, format: int64, description: Nanoseconds between heartbeats}
      Name: {type: string, readOnly: true}
      CreatedAt: {type: string, readOnly: true}
      Queued: {type: integer, readOnly: true}
      FailingSince: {type: string, readOnly: true}
      Error: {type: string, readOnly: true}
  Quota:
    type: object
    description: 0 is no limit.
    properties:
      Tasks: {type: integer, format: int64}
      NanoCPUs: {type: integer, format: int64}
      MemoryBytes: {type: integer, format: int64}
      Stack: {type: string, readOnly: true}
      Used: {type: object, readOnly: true, description: "What the stack asks for, with the same three fields"}
  TrafficHistory:
    type: object
    description: Requests and failed ones per second, and the mean latency in seconds.
    properties:
      Step: {type: integer, description: Seconds between entries}
      Time: {type: array, items: {type: integer}, description: "Unix seconds, oldest first"}
      Requests: {$ref: "#/definitions/UsageColumn"}
      Errors: {$ref: "#/definitions/UsageColumn"}
      Latency: {$ref: "#/definitions/UsageColumn"}
      Missing: {$ref: "#/definitions/MissingNodes"}
  MaintenanceRequest:
    type: object
    properties:
      ID: {type: string, description: 16 random hexadecimal digits. With them the request can be repeated safely.}
      All: {type: boolean}
      Nodes: {type: array, items: {type: string}, description: "Names or IDs, instead of `All`"}
      Force: {type: boolean, description: Drain without spare capacity}
      Timeout: {type: integer, format: int64, description: Of each phase; 30 minutes by default}
  MaintenanceResponse:
    type: object
    properties:
      ID: {type: string}
      Warnings: {type: array, items: {type: string}, description: Include the services that the run will interrupt}
      WarningCodes: {$ref: "#/definitions/WarningCodes"}
  MaintenanceRun:
    type: object
    properties:
      ID: {type: string}
      Kind: {type: string, enum: [maintenance, upgrade, lock]}
      State: {type: string, enum: [running, paused, completed, failed, cancelled]}
      Reason: {type: string, description: Why it is paused or ended early}
      Cancelling: {type: boolean, description: It ends after the current node}
      Drain: {type: boolean}
      Force: {type: boolean}
      Timeout: {type: integer, format: int64}
      StartedAt: {type: string}
      EndedAt: {type: string}
      Holder: {type: string, description: Of a lock}
      Upgrade: {type: object, properties: {SHA256: {type: string}, Version: {type: string}}}
      Nodes:
        type: array
        items:
          type: object
          properties:
            ID: {type: string}
            Name: {type: string}
            State:
              type: string
              enum: [pending, checking, draining, stopping, running, verifying, succeeded, failed, rolled-back, declined, skipped]
            Message: {type: string}
  DoctorReport:
    type: object
    required: [Healthy, Checks]
    properties:
      Healthy: {type: boolean}
      Checks:
        type: array
        items:
          type: object
          properties:
            Name: {type: string}
            Status: {type: string, enum: [ok, skipped, warning, failed]}
            Message: {type: string}
            Remedy: {type: string}
  TaskMove:
    type: object
    properties:
      Task: {type: string, description: SERVICE.SLOT}
      TaskID: {type: string}
      From: {type: string, description: A node's name}
      To: {type: string, description: A node's name}
      Why: {type: string}
  RestoreReport:
    type: object
    properties:
      NodeID: {type: string}
      Survivors: {type: array, items: {type: string}, description: Nodes that rejoined}
      Unreachable: {type: array, items: {type: string}}
      Unknown: {type: array, items: {type: string}}
      AdoptedTasks: {type: integer}
      DiscardedTasks: {type: integer}
  ImagePolicy:
    type: object
    required: [Rules]
    properties:
      Rules:
        type: array
        items:
          type: object
          required: [Pattern, Mode, Keys]
          properties:
            Pattern: {type: string}
            Mode: {type: string, enum: [enforce, warn, allow, reject]}
            Keys:
              type: array
              items: {type: object, required: [ID, PEM], properties: {ID: {type: string}, PEM: {type: string}}}
      Hook:
        type: object
        required: [URL, HasToken, Patterns, Timeout, FailOpen]
        properties:
          URL: {type: string}
          HasToken: {type: boolean}
          Patterns: {type: array, items: {type: string}}
          Timeout: {type: integer, format: int64}
          FailOpen: {type: boolean}
  Token:
    type: object
    required: [ID, Name, ReadOnly, Stacks, CreatedAt]
    properties:
      ID: {type: string}
      Name: {type: string}
      ReadOnly: {type: boolean}
      Stacks: {type: array, items: {type: string}, description: Empty for the whole cluster}
      Scheduler: {type: string, description: It allows only the requests of this external scheduler}
      CreatedAt: {type: string, format: date-time}
      ExpiresAt: {type: string, format: date-time}
  ServiceRevision:
    type: object
    required: [Revision, WrittenAt, Spec]
    properties:
      Revision: {type: integer}
      WrittenAt: {type: string, format: date-time}
      Current: {type: boolean}
      Spec: {$ref: "#/definitions/ServiceSpec"}
      Contents: {type: array, items: {$ref: "#/definitions/ContentUse"}}
  ContentUse:
    type: object
    description: The version of a secret or config that a service uses
    properties:
      Secret: {type: string}
      Config: {type: string}
      Version: {type: integer}
      Newest: {type: integer, description: Set if there is a newer version}
      Held: {type: integer, description: A version that was rolled back and is not rolled out again}
  Specs:
    type: object
    description: The bodies of Docker's create routes. An object that exists is updated.
    properties:
      Services: {type: array, items: {$ref: "#/definitions/ServiceSpec"}}
      Networks: {type: array, items: {$ref: "#/definitions/Network"}}
      Secrets: {type: array, items: {type: object}}
      Configs: {type: array, items: {type: object}}
  StackWrite:
    type: object
    properties:
      Author: {type: string}
      Version: {type: integer, description: Fails unless this is the stack's Version.Index}
  Deployed:
    type: object
    required: [Revision, Objects]
    properties:
      Revision: {type: integer}
      Restores: {type: integer, description: The revision that a rollback went back to}
      Time: {type: string, format: date-time, description: The manager's clock after the commit}
      Since: {type: integer, description: "For the `since` of the stack's progress"}
      IsPartial: {type: boolean, description: The stack has services that are not among the objects}
      Checkpoint: {$ref: "#/definitions/TakenCheckpoint"}
      Filled: {type: array, items: {type: string}, description: The volumes that get the data of `DataFrom`}
      Upgraded: {type: string, description: The service whose data is converted before anything starts}
      ExpiresAt: {type: string, format: date-time}
      Objects:
        type: array
        items:
          type: object
          properties:
            Action: {type: string, enum: [create, update, keep, remove]}
            Kind: {type: string}
            ID: {type: string}
            Name: {type: string}
      Warnings: {type: array, items: {type: string}}
      WarningCodes: {$ref: "#/definitions/WarningCodes"}
  Progress:
    type: object
    required: [Verdict, Services, Advance, Tag]
    properties:
      Verdict: {type: string, enum: [pending, live, done, failed], description: "`live`: everything runs, and is still being watched"}
      Failures: {type: array, items: {$ref: "#/definitions/Finding"}, description: Causes before their consequences}
      Waiting: {$ref: "#/definitions/Finding"}
      Services: {type: array, items: {$ref: "#/definitions/ServiceProgress"}}
      Advance:
        type: object
        description: For a timeout
        properties:
          Mark: {type: integer, description: Changes with each step forward}
          AllowanceMs: {type: integer, description: Configured waits between two steps}
          IsBusy: {type: boolean, description: Work is going on that shows no steps}
          IsTrying: {type: boolean, description: An attempt is under way that may yet succeed}
      Release:
        type: object
        description: Of the revision that you asked about
        properties:
          Revision: {type: integer}
          Outcome: {$ref: "#/definitions/Outcome"}
          Summary: {type: array, items: {type: string}, description: "After a failure, what runs now"}
      Tag: {type: string}
      Warnings: {type: array, items: {type: string}}
      WarningCodes: {$ref: "#/definitions/WarningCodes"}
  ServiceProgress:
    type: object
    properties:
      ID: {type: string}
      Name: {type: string}
      State: {type: string, enum: [working, blocked, failing, watching, ready, completed, scheduled, idle, canary, paused, stopped, failed, rolled-back]}
      Reason: {$ref: "#/definitions/Reason"}
      IsJob: {type: boolean}
      IsRollback: {type: boolean}
      IsLate: {type: boolean, description: Replicas have been missing for longer than a start takes}
      HasRestarted: {type: boolean}
      Done: {type: integer, description: Slots whose task of the present version is ready or has completed}
      Wanted: {type: integer}
      Slots:
        type: array
        description: Up to ten of the other slots
        items: {type: object, properties: {Name: {type: string}, State: {type: string}, Reason: {type: string}}}
      Update: {type: string, description: What its update is waiting for}
      WatchSeconds: {type: integer}
      Suspect: {$ref: "#/definitions/Suspect"}
      RouteFault: {$ref: "#/definitions/Reason"}
  Reason:
    type: object
    properties:
      Cause: {type: string, description: "A stable name such as `exited`, `image-missing` or `resources`. Treat one that you do not know as `other`."}
      Text: {type: string, description: For people. Its wording may change.}
  Finding:
    allOf:
      - {$ref: "#/definitions/Reason"}
      - {type: object, properties: {Service: {type: string}, Suspect: {$ref: "#/definitions/Suspect"}}}
  Suspect:
    type: object
    description: The task whose log is most likely to explain a failure
    properties: {ID: {type: string}, Slot: {type: integer}, TTY: {type: boolean}}
  Stack:
    type: object
    required: [ID, Version, Name, Revisions]
    properties:
      ID: {type: string}
      Version: {type: object, properties: {Index: {type: integer}}}
      CreatedAt: {type: string, format: date-time}
      UpdatedAt: {type: string, format: date-time}
      ExpiresAt: {type: string, format: date-time}
      Name: {type: string}
      Revisions: {type: array, items: {$ref: "#/definitions/StackRevision"}, description: Newest first}
  Outcome:
    type: string
    enum: [in-progress, good, failed, superseded]
  StackRevision:
    type: object
    properties:
      HasFile: {type: boolean, description: The cluster has its compose file}
      Revision: {type: integer}
      WrittenAt: {type: string, format: date-time}
      Author: {type: string, description: What the client said of itself}
      Caller: {type: string, description: Who the manager authenticated}
      Commit: {type: string}
      Found: {type: boolean, description: "The state before a deploy, when other commands had changed the stack"}
      Restores: {type: integer}
      Outcome: {$ref: "#/definitions/Outcome"}
      IsAutomatic: {type: boolean, description: It is the cluster's own rollback}
      Failure: {$ref: "#/definitions/Finding"}
      Services: {type: array, items: {$ref: "#/definitions/ServiceSpec"}}
      Networks:
        type: array
        items:
          type: object
          properties:
            ID: {type: string}
            Name: {type: string}
            External: {type: boolean}
            Swarm: {type: object, properties: {Policy: {$ref: "#/definitions/Policy"}}}
      Secrets: {type: array, items: {$ref: "#/definitions/StackContent"}}
      Configs: {type: array, items: {$ref: "#/definitions/StackContent"}}
  StackFile:
    type: object
    properties:
      File: {type: string, description: "The YAML text, at most 1 MiB"}
      Variables: {type: object, description: "Names and values, which override EnvFile"}
      EnvFile: {type: string, description: "Variables in the syntax of .env"}
      Prune: {type: boolean}
      ResolveImage: {type: string, description: "always, changed or never. The default is always, and changed with the dialect compose."}
      Dialect: {type: string, enum: [stack, compose], description: "Reads the file as swarm stack deploy does (the default), or as swarm deploy does"}
      Keep: {type: boolean, description: "Stores the file, of at most 256 KiB, with the stack. Otherwise a stored one is deleted."}
  WarningCodes:
    description: The code of each of the `Warnings`, in the same order
    type: array
    items: {type: string}
  StackFileNote:
    type: object
    properties:
      File: {type: string, description: "stack.yml or .env"}
      Line: {type: integer}
      Column: {type: integer}
      Path: {type: string, description: "The key, such as services.web.ports"}
      Message: {type: string}
      Code: {type: string, description: Of a warning}
  StackFilePlan:
    type: object
    properties:
      Replaces: {type: string, description: "The stored file, if the deploy would replace or delete it"}
      Errors: {type: array, items: {$ref: "#/definitions/StackFileNote"}}
      Warnings: {type: array, items: {$ref: "#/definitions/StackFileNote"}}
      Plan: {$ref: "#/definitions/DryRun"}
      Ticket: {type: object, description: "Opaque. Absent, like Plan, if there are errors."}
  Verdict:
    type: object
    description: The [verdict](monitoring.md#status) on an object
    properties:
      Label: {type: string, description: One or two words for people}
      Tone: {type: string, enum: [bad, warn, info, ok, neutral]}
      Reason: {type: string}
  Column:
    type: array
    description: One value for each step. Null means that nothing was measured.
    items: {type: number, x-nullable: true}
  TrafficHistory:
    type: object
    properties:
      Requests: {$ref: "#/definitions/Column"}
      Errors: {$ref: "#/definitions/Column"}
      Median: {$ref: "#/definitions/Column"}
      P95: {$ref: "#/definitions/Column"}
  Report:
    type: object
    description: Durations are in seconds, CPU in cores and sizes in bytes. Services and volumes are named without their stack.
    properties:
      Step: {type: integer}
      Time: {type: array, items: {type: integer}, description: The start of each step in Unix seconds}
      Seconds: {type: array, items: {type: integer}, description: How much of each step was recorded}
      Traffic: {$ref: "#/definitions/TrafficHistory"}
      Routes:
        type: array
        items:
          allOf:
            - {$ref: "#/definitions/TrafficHistory"}
            - {type: object, properties: {Route: {type: string}, Service: {type: string}}}
      Services:
        type: array
        items:
          type: object
          properties:
            Name: {type: string}
            CPU: {$ref: "#/definitions/Column"}
            Memory: {$ref: "#/definitions/Column"}
            Restarts: {$ref: "#/definitions/Column"}
      Volumes: {type: array, items: {type: object, properties: {Name: {type: string}, Size: {$ref: "#/definitions/Column"}}}}
      SlowestPath: {type: array, items: {type: string, x-nullable: true}, description: Of each step}
      SlowestPaths:
        type: array
        items:
          type: object
          properties:
            Path: {type: string}
            Requests: {type: integer, description: Those that took at least 100 ms}
            Mean: {type: number}
            Longest: {type: number}
      Marks:
        type: array
        items:
          type: object
          properties:
            Time: {type: integer, format: int64, description: Unix milliseconds}
            Kind: {type: string, enum: [release, backup, restore, failover, problem]}
            Text: {type: string}
      Warnings: {type: array, items: {type: string}, description: Whose latest figures are missing}
      WarningCodes: {$ref: "#/definitions/WarningCodes"}
  WatchLine:
    type: object
    description: Integer times are Unix milliseconds. Empty tables and most false, zero and empty fields are left out.
    properties:
      Type: {type: string, description: "snapshot, delta, events, audit or ping"}
      Now: {type: integer, description: "The manager's clock"}
      Cluster: {type: array, items: {$ref: "#/definitions/WatchCluster"}}
      Problems: {type: array, items: {$ref: "#/definitions/WatchProblem"}}
      Nodes: {type: array, items: {$ref: "#/definitions/WatchNode"}}
      Stacks: {type: array, items: {$ref: "#/definitions/WatchStack"}}
      Services: {type: array, items: {$ref: "#/definitions/WatchService"}}
      Tasks: {type: array, items: {$ref: "#/definitions/WatchTask"}}
      Networks: {type: array, items: {$ref: "#/definitions/WatchNetwork"}}
      Volumes: {type: array, items: {type: object}, description: "As in GET /cluster-volumes, with the name as ID, and with Stack, Status and Protection"}
      Routes: {type: array, items: {type: object}, description: "As in GET /routes, with ID, URL and Status, and with Backends as a count"}
      Secrets: {type: array, items: {$ref: "#/definitions/WatchContent"}}
      Configs: {type: array, items: {$ref: "#/definitions/WatchContent"}}
      Removed: {type: object, description: "Lists of IDs, by table"}
      Events: {type: array, items: {type: object}, description: "Docker's EventMessage"}
      Missed: {type: boolean, description: "Events were skipped because the client was too slow"}
  WatchCluster:
    type: object
    properties:
      ID: {type: string}
      NodeID: {type: string, description: "The manager that serves the stream"}
      Quorum: {type: boolean, description: "If false, all rows are the last known state"}
      LeaderID: {type: string}
      Managers: {type: integer}
      Reachable: {type: integer}
      Needed: {type: integer}
      MayFail: {type: integer}
  WatchProblem:
    type: object
    description: As in `GET /swarm/status`
    properties:
      Status: {$ref: "#/definitions/Verdict"}
      Rank: {type: integer, description: "Its place in the list, the most urgent first"}
      Stacks: {type: array, items: {type: string}, description: The stacks that it concerns}
      ServiceID: {type: string}
      NodeID: {type: string}
      ID: {type: string}
      Kind: {type: string}
      Name: {type: string}
      Message: {type: string}
      Code: {type: string}
      Severity: {type: string}
      Since: {type: integer, description: Absent if it has only just been found}
      Remedy: {type: string}
      Caution: {type: string}
      Runbook: {type: string}
      Recovering: {type: boolean}
      MutedUntil: {type: integer}
  WatchNode:
    type: object
    properties:
      Status: {$ref: "#/definitions/Verdict"}
      ID: {type: string}
      Version: {type: integer}
      Name: {type: string}
      Role: {type: string}
      Availability: {type: string}
      State: {type: string}
      Message: {type: string}
      Since: {type: integer}
      Suspected: {type: boolean, description: "This manager's gossip does not reach it"}
      Leader: {type: boolean}
      Addr: {type: string}
      Labels: {type: object}
      Platform: {type: string}
      EngineVersion: {type: string}
      NanoCPUs: {type: integer}
      MemoryBytes: {type: integer}
      Conditions: {type: array, items: {type: object}}
  WatchStack:
    type: object
    properties:
      Status: {$ref: "#/definitions/Verdict"}
      Up: {type: integer}
      Desired: {type: integer}
      Addresses: {type: array, items: {type: object}, description: Its published ports}
      Outcome: {$ref: "#/definitions/Outcome"}
      CanRollBack: {type: boolean}
      CanUndo: {type: boolean}
      CanStop: {type: boolean}
      CanStart: {type: boolean}
      ID: {type: string}
      Name: {type: string}
      Version: {type: integer}
      Revision: {type: integer, description: "Absent if the stack has no history"}
      UpdatedAt: {type: integer}
      Author: {type: string}
  WatchService:
    type: object
    properties:
      Status: {$ref: "#/definitions/Verdict"}
      Job: {type: boolean}
      Stopped: {type: boolean}
      SuspectID: {type: string, description: The task whose log is most likely to say why it fails}
      Rollout: {type: object, description: Present while an update or a rollback is under way or paused}
      ID: {type: string}
      Version: {type: integer}
      Name: {type: string}
      Stack: {type: string}
      CreatedAt: {type: integer}
      UpdatedAt: {type: integer}
      Image: {type: string}
      Mode: {type: string}
      Revision: {type: integer}
      SpecVersion: {type: integer}
      State: {type: string, description: As in the service's progress}
      StateReason: {type: string}
      Late: {type: boolean}
      RouteFault: {type: string}
      Up: {type: integer}
      Restarts: {type: integer}
      Desired: {type: integer}
      Completed: {type: integer}
      Reason: {type: string}
      Asleep: {type: boolean}
      Autoscale: {type: object}
      Ports: {type: array, items: {type: object}}
      Networks: {type: array, items: {type: string}}
      Secrets: {type: array, items: {type: string}}
      Configs: {type: array, items: {type: string}}
      UpdateStatus: {type: object}
      Schedule: {type: object}
      ScheduleStatus: {type: object}
  WatchTask:
    type: object
    properties:
      Status: {$ref: "#/definitions/Verdict"}
      Phase: {type: string, enum: [waiting, running, stopping, lost, ended, failed]}
      Rollout: {type: string, enum: [updated, failed, starting, old], description: How far a rollout is in its slot}
      ID: {type: string}
      ServiceID: {type: string}
      Slot: {type: integer}
      NodeID: {type: string}
      State: {type: string}
      Desired: {type: string, description: "Absent means running"}
      Since: {type: integer}
      CreatedAt: {type: integer}
      Up: {type: boolean}
      Outdated: {type: boolean, description: "An update will replace it"}
      UpToDate: {type: boolean, description: "It has ended, and it matches the current spec of its service"}
      SpecVersion: {type: integer}
      Reason: {type: string, description: "Why it waits or failed"}
      Health: {type: string}
      Ready: {type: boolean}
      ExitCode: {type: integer}
      OOMKilled: {type: boolean}
      Restarts: {type: integer}
      Iteration: {type: integer}
  WatchNetwork:
    type: object
    properties:
      ID: {type: string}
      Version: {type: integer}
      Name: {type: string}
      Stack: {type: string}
      CreatedAt: {type: integer}
      UpdatedAt: {type: integer}
      Driver: {type: string}
      Subnets: {type: array, items: {type: string}}
      Internal: {type: boolean}
      Attachable: {type: boolean}
      Ingress: {type: boolean}
      Policy: {$ref: "#/definitions/Policy"}
      Reason: {type: string}
  WatchContent:
    type: object
    properties:
      UsedBy: {type: array, items: {type: string}, description: The IDs of the services that need it}
      ID: {type: string}
      Version: {type: integer}
      Name: {type: string}
      Stack: {type: string}
      CreatedAt: {type: integer}
      UpdatedAt: {type: integer}
      ContentVersion: {type: integer}
  StackContent:
    type: object
    properties:
      Name: {type: string}
      ContentVersion: {type: integer}
  DryRun:
    type: object
    required: [Objects]
    properties:
      Warnings: {type: array, items: {type: string}, description: Those of the image policy}
      WarningCodes: {$ref: "#/definitions/WarningCodes"}
      Objects:
        type: array
        items:
          type: object
          properties:
            Action: {type: string, enum: [create, update, remove]}
            Kind: {type: string}
            ID: {type: string}
            Name: {type: string}
            Before: {type: object, x-nullable: true, description: The spec. Contents of secrets and configs are left out.}
            After: {type: object, x-nullable: true}
            ContentChanged: {type: boolean}
      Tasks:
        type: array
        items:
          type: object
          properties:
            Step: {type: integer}
            After: {type: integer, format: int64, description: Simulated time since the change}
            Service: {type: string}
            Slot: {type: integer}
            PlaceNode: {type: string, description: "For a global service, instead of Slot"}
            PlaceHostname: {type: string}
            Action: {type: string, enum: [start, stop, replace, move, wait]}
            Order: {type: string, enum: [start-first, stop-first]}
            Reason: {type: string, description: Why the task waits}
            AwaitsDependency: {type: boolean, description: It waits for a service that it depends on.}
            From: {type: string}
            FromHostname: {type: string}
            To: {type: string}
            ToHostname: {type: string}
      Services:
        type: array
        items:
          type: object
          properties:
            ID: {type: string}
            Name: {type: string}
            Up: {type: integer}
            Wanted: {type: integer}
            Job: {type: boolean}
            IsRemoved: {type: boolean}
            IsShort: {type: boolean, description: It would be left with too few tasks}
            Message: {type: string}
      Summary:
        type: array
        description: What the change means for data and for what is public
        items:
          type: object
          properties:
            Title: {type: string}
            Items: {type: array, items: {type: string}}
            IsLoss: {type: boolean, description: The items would be deleted for good}
      Whole: {type: boolean, description: The simulation ran to its end.}
      TakesCheckpoint: {type: boolean, description: "The deploy would first take a [checkpoint](undo.md#checkpoints)."}
  Route:
    type: object
    required: [Host]
    properties:
      Host: {type: string}
      Path: {type: string, default: /}
      Port: {type: integer, description: "The default is the service's only TCP port"}
      Protocol: {type: string, enum: [http, h2c, https], default: http}
      TLS: {type: string, enum: [acme, internal, "off", secret], description: "The default is acme, or secret if one is named"}
      CertificateSecret: {type: string, description: The name of a secret}
      KeySecret: {type: string, description: The default is CertificateSecret}
      Timeout: {type: integer, format: int64, description: In nanoseconds}
      MaxBody: {type: integer, format: int64}
      Sticky: {type: string, enum: [cookie, address]}
      BasicAuthSecret: {type: string, description: The name of a secret with an htpasswd file}
      ForwardAuth: {type: string, example: "http://shop_auth:4180/oauth2/auth"}
      ForwardAuthHeaders: {type: array, items: {type: string}}
      Allow: {type: array, items: {type: string}, description: Addresses and subnets}
      RateLimit: {type: string, example: 100/s}
      RequestHeaders: {type: object, additionalProperties: {type: string}, description: An empty value removes the header}
      ResponseHeaders: {type: object, additionalProperties: {type: string}}
      Redirect: {type: string}
      StripPrefix: {type: boolean}
      Check: {type: string, description: A path that nodes request to see whether the route works}
      Compress: {type: boolean}
      Maintenance: {type: string, description: The text of the maintenance page}
  RouteList:
    type: object
    required: [Routes, Proxies]
    properties:
      Routes:
        type: array
        items:
          type: object
          required: [Host, Path, Port, Protocol, TLS, ServiceID, Service, Backends]
          properties:
            Host: {type: string}
            Path: {type: string}
            Port: {type: integer}
            Protocol: {type: string, enum: [http, h2c]}
            TLS: {type: string, enum: [acme, internal, "off", secret]}
            CertificateSecret: {type: string}
            KeySecret: {type: string}
            ServiceID: {type: string}
            Service: {type: string}
            Stack: {type: string}
            ScalesToZero: {type: boolean}
            Backends:
              type: array
              description: The tasks that are ready
              items:
                type: object
                properties: {TaskID: {type: string}, NodeID: {type: string}, Address: {type: string}, Weight: {type: integer}}
            Certificate:
              type: object
              required: [Source, State]
              properties:
                Source: {type: string, enum: [acme, internal, secret]}
                State: {type: string, enum: [pending, valid, expired, failed]}
                Issuer: {type: string}
                ExpiresAt: {type: string}
                Error: {type: string}
                NextAttemptAt: {type: string}
      Proxies:
        type: object
        required: [Nodes, Errors]
        properties:
          Starting: {type: boolean, description: "The first routes are so new that nodes may not have reported their errors"}
          Nodes: {type: integer, description: The number of nodes that serve routes and are not down}
          Settings: {$ref: "#/definitions/ProxySettings"}
          Errors:
            type: array
            items: {type: object, properties: {NodeID: {type: string}, Node: {type: string}, Message: {type: string}}}
  ProxySettings:
    type: object
    description: How nodes serve routes. In an update, an absent field keeps its value, and an empty one is reset.
    properties:
      TrustedProxies: {type: array, items: {type: string}, description: Addresses and subnets}
      HealthPath: {type: string}
      ReadyPath: {type: string}
      HTTPPort: {type: integer}
      HTTPSPort: {type: integer}
      Nodes: {type: array, items: {type: string}, description: Placement constraints}
  TraceStep:
    type: object
    required: [Step, Result, Message]
    properties:
      Step: {type: string}
      Result: {type: string, enum: [ok, failed, note]}
      Message: {type: string}
  Denied:
    type: object
    required: [Packets, Flows, Warnings]
    properties:
      Packets: {type: integer, format: int64}
      Flows:
        type: array
        items:
          type: object
          properties:
            Node: {type: string}
            From: {type: string}
            FromName: {type: string, x-nullable: true}
            To: {type: string}
            ToName: {type: string, x-nullable: true}
            Port: {type: string}
            Packets: {type: integer, format: int64}
            SecondsAgo: {type: integer}
      Warnings: {type: array, items: {type: string}}
      WarningCodes: {$ref: "#/definitions/WarningCodes"}
  ClusterImage:
    type: object
    description: One version of a cluster image. A service is pinned to it as `Name@Digest`.
    required: [Name, Digest, Current, UploadedAt, Stacks, Copies, Images]
    properties:
      Name: {type: string}
      Digest: {type: string}
      Current: {type: boolean, description: The name stands for this version}
      Kept: {type: boolean, description: "A copy of a private registry's image, named REPOSITORY@DIGEST"}
      UploadedAt: {type: string}
      Stacks: {type: array, items: {type: string}, description: Its owners; empty if it is shared}
      Copies: {type: integer, description: Ready nodes that hold it; the lowest count among its platforms}
      Images:
        type: array
        items:
          type: object
          properties:
            Platform: {type: string}
            ID: {type: string}
            Size: {type: integer}
            Nodes: {type: array, items: {type: string}}
      Services: {type: array, items: {type: string}, description: In lists only}
      InUse: {type: boolean, description: "A service, task or kept revision names it; in lists only"}
      Layers: {type: array, items: {type: string}, description: "The diff IDs of an image with one platform; in lists only"}
      Warnings: {type: array, items: {type: string}, description: After an upload only}
      WarningCodes: {$ref: "#/definitions/WarningCodes"}
  Retention:
    type: object
    description: Counts, by the names Last, Hourly, Daily, Weekly, Monthly and Yearly
    additionalProperties: {type: integer}
  BackupTarget:
    type: object
    properties:
      Name: {type: string, readOnly: true}
      Address: {type: string, description: "`s3:URL`, or an absolute path"}
      Passphrase: {type: string, description: "Like the next three, it is never returned."}
      AccessKey: {type: string}
      SecretKey: {type: string}
      CA: {type: string, description: PEM}
      Region: {type: string}
      Image: {type: string, description: Has restic}
      Schedule: {type: string}
      Keep: {$ref: "#/definitions/Retention"}
      Paused: {type: boolean}
      Default: {type: boolean, description: It backs up the volumes of stacks that have no policy. A cluster's first target is its default.}
  BackupPolicy:
    type: object
    description: The keys of `x-backup`. Durations are in nanoseconds.
    properties:
      Volume: {type: string, description: The source of one of the service's mounts}
      Target: {type: string}
      Schedule: {type: string}
      Timezone: {type: string}
      Keep: {$ref: "#/definitions/Retention"}
      Mode: {type: string, enum: [freeze, command, live]}
      Command: {type: array, items: {type: string}}
      Before: {type: array, items: {type: string}}
      After: {type: array, items: {type: string}}
      MaxFreeze: {type: integer, format: int64}
      Timeout: {type: integer, format: int64}
      Verify: {type: array, items: {type: string}}
      VerifySchedule: {type: string}
  Backup:
    type: object
    properties:
      Status: {$ref: "#/definitions/Verdict"}
      Target: {type: string}
      Volume: {type: string, description: Empty for the cluster's state}
      Service: {type: string, x-nullable: true}
      Mode: {type: string, x-nullable: true}
      Paused: {type: boolean}
      Snapshot: {type: string, description: The ID of the last good one}
      Frozen: {type: integer, format: int64, description: Nanoseconds}
      Problem: {type: string}
      Backup: {$ref: "#/definitions/BackupAttempts"}
      Verification: {$ref: "#/definitions/BackupAttempts"}
      Retention: {$ref: "#/definitions/BackupAttempts"}
      Check: {$ref: "#/definitions/BackupAttempts"}
      LogUntil: {type: string, description: The time up to which PostgreSQL's log is archived}
      LogObstacle: {type: string, description: Why it is not archived}
      Progress: {$ref: "#/definitions/BackupProgress"}
  BackupAttempts:
    type: object
    x-nullable: true
    properties:
      LastSuccess: {type: string, x-nullable: true}
      LastAttempt: {type: string, x-nullable: true}
      Next: {type: string, x-nullable: true}
      Error: {type: string, description: Of the last attempt}
      Requested: {type: integer, description: The number of requests to run it now}
      Served: {type: integer, description: The number of those whose attempt has ended}
  BackupProgress:
    type: object
    x-nullable: true
    properties:
      Phase: {type: string}
      DoneBytes: {type: integer, format: int64}
      TotalBytes: {type: integer, format: int64}
  BackupRequest:
    type: object
    properties:
      Target: {type: string}
      Volume: {type: string}
      Request: {type: integer, description: The attempt has ended once Served has reached this.}
  Snapshot:
    type: object
    properties:
      ID: {type: string}
      Time: {type: string}
      Size: {type: integer, format: int64}
      Content: {type: string, enum: [files, dump, cluster]}
      Cluster: {type: string, x-nullable: true, description: The cluster that wrote it}
  StackSnapshot:
    type: object
    properties:
      ID: {type: string}
      Time: {type: string}
      Size: {type: integer, format: int64}
      Revision: {type: integer, description: Of the stack}
      OldestTime: {type: string, description: Of the volume with the oldest snapshot}
      OldestRevision: {type: integer, description: Of that volume too}
      Target: {type: string}
      Cluster: {type: string, description: The cluster that wrote it}
      IsOwn: {type: boolean, description: Whether a restore takes it without `FromCluster`}
      Volumes: {type: array, items: {type: string}}
      Missing: {type: array, items: {type: string}, description: The volumes whose snapshot or copy has been deleted}
      LogUntil: {type: string, description: Its databases can be restored to any second up to this time}
      Unreachable: {type: array, items: {type: string}, description: The volumes of a checkpoint whose node does not respond}
      Checkpoint: {type: string, enum: [release, restore, request], description: "Why it was taken, if it is a checkpoint. `ID` is then its number."}
  TakenCheckpoint:
    type: object
    properties:
      Number: {type: integer}
      Volumes: {type: array, items: {type: string}}
      Frozen: {type: integer, format: int64, description: "The longest time for which a node has frozen containers, in nanoseconds"}
  Trash:
    type: object
    properties:
      Entries:
        type: array
        items:
          type: object
          properties:
            ID: {type: string}
            Volume: {type: string}
            Node: {type: string}
            Reason: {type: string, enum: [removed, replaced, checkpoint, fill, given-up]}
            Time: {type: string, format: date-time}
            Expires: {type: string, format: date-time, x-nullable: true}
            Size: {type: integer, format: int64}
      Warnings: {type: array, items: {type: string}}
      WarningCodes: {$ref: "#/definitions/WarningCodes"}
  RestoreRequest:
    type: object
    properties:
      Scope: {type: string, enum: [stack, lost, cluster, volumes], description: "The default is `stack`. `volumes` cannot be requested here."}
      Stack: {type: string}
      As: {type: string, description: The name of a new stack that gets the data}
      Rename: {type: boolean, description: "The stack itself gets the name `As`, with its present data"}
      AllowOutbound: {type: boolean, description: The new stack may connect to the outside}
      Target: {type: string, description: "The default is each volume's own."}
      At: {type: string, description: The last backup up to this Unix or RFC 3339 time}
      FromCluster: {type: string}
      Checkpoint: {type: integer, description: The number of a checkpoint to take in place of a backup. The stack then gets its revision too.}
      LastCheckpoint: {type: boolean, description: "Only for a plan: takes the checkpoint of `swarm undo`, whose number the response has"}
  Restore:
    type: object
    properties:
      ID: {type: integer}
      Request: {$ref: "#/definitions/RestoreRequest"}
      State: {type: string, enum: [planning, running, succeeded, failed]}
      Started: {type: string}
      Images: {type: array, items: {type: object, properties: {Name: {type: string}, HasEnded: {type: boolean}}}}
      Stacks: {type: array, items: {$ref: "#/definitions/RestoredStack"}}
      Warnings: {type: array, items: {type: string}}
      WarningCodes: {$ref: "#/definitions/WarningCodes"}
      Errors: {type: array, items: {type: string}}
  RestoredStack:
    type: object
    properties:
      Name: {type: string}
      Step: {type: string, enum: [queued, downloading, stopping, installing, starting, done, failed]}
      Volumes: {type: array, items: {$ref: "#/definitions/RestoredVolume"}}
      Restarts: {type: array, items: {type: string}, description: The services that are stopped and started again}
      Stopped: {type: array, items: {type: string}, description: "The services that a user has stopped, and that stay so"}
      Reruns: {type: array, items: {type: string}, description: The completed services that run again}
      Waiting: {type: array, items: {type: string}, description: "Each service that does not run yet, with the reason"}
      IsLeftStopped: {type: boolean}
      Revision: {type: integer, description: The revision that a checkpoint brings back}
      KeptAs: {type: integer, description: The number of the checkpoint that has the replaced data}
  RestoredVolume:
    type: object
    properties:
      Name: {type: string}
      Node: {type: string}
      Snapshot: {type: string}
      Time: {type: string}
      Size: {type: integer, format: int64}
      Downloaded: {type: integer, format: int64}
      IsInstalled: {type: boolean}
      IsFromTrash: {type: boolean}
      IsReplayed: {type: boolean, description: "The database's log is replayed on the snapshot, and the time is that of the result"}
      KeptAs: {type: string, description: The ID that the replaced copy gets in the trash}
      KeptOn: {type: string, description: The node that keeps the previous copy}
  Unprotected:
    type: object
    properties:
      Stack: {type: string}
      Service: {type: string}
      Name: {type: string, description: "A volume's name, or a path on a host"}
      IsHostDirectory: {type: boolean}
  VolumeRestore:
    type: object
    properties:
      Name: {type: string}
      NodeID: {type: string}
      Node: {type: string}
      Snapshot: {$ref: "#/definitions/Snapshot"}
      IsFromTrash: {type: boolean}
      IsReplayed: {type: boolean, description: "The database's log is replayed on the snapshot, and the time is that of the result"}
      KeptAs: {type: string, x-nullable: true, description: The ID that the replaced copy gets in the trash}
      KeptOn: {type: string, x-nullable: true, description: The node that keeps the previous copy}
      Restore: {type: integer, x-nullable: true, description: The restore that also runs newer migrations again}
      Warnings: {type: array, items: {type: string}, description: "Of the whole request, in its first entry"}
      WarningCodes: {$ref: "#/definitions/WarningCodes"}
  StartedMove:
    type: object
    required: [NodeID, Node, Volumes]
    properties:
      Restarts: {type: array, items: {type: string}, description: The services that stop for the last pass}
      NodeID: {type: string}
      Node: {type: string}
      Volumes:
        type: array
        items: {type: object, properties: {Name: {type: string}, Size: {type: integer, format: int64}}}
  ClusterVolume:
    type: object
    description: A volume that no node is recorded to hold has only Name and Copies.
    required: [Name]
    properties:
      Name: {type: string}
      NodeID: {type: string}
      Node: {type: string}
      Tasks: {type: array, items: {type: string}}
      Error: {type: string, description: Why the last move failed}
      StandbyNode: {type: string, x-nullable: true}
      AwaitsSwitchOver: {type: boolean, description: "In a list: its node is drained, and it is about to move to its standby's node"}
      Removed: {type: boolean, description: A user has removed or pruned the current copy}
      Generation: {type: integer, format: int64, x-nullable: true, description: Of the current copy as far as it is known}
      Move:
        type: object
        x-nullable: true
        properties:
          NodeID: {type: string}
          Node: {type: string}
          Phase: {type: string, enum: [copy, cutover]}
          CopiedBytes: {type: integer, format: int64, description: -1 if the target is unreachable}
          Snapshot: {type: string, x-nullable: true, description: Set for a restore}
          IsPromotion: {type: boolean}
          IsSwitchOver: {type: boolean, description: The target has the standby}
          Progress: {$ref: "#/definitions/BackupProgress"}
      Copies:
        type: array
        items:
          type: object
          properties:
            NodeID: {type: string}
            Node: {type: string}
            State: {type: string, enum: [current, old copy, separate copy, not placed, missing, unreachable, outdated, replaced, newer copy, equal copy, incoming copy, restored copy, given-up copy, unknown]}
            Generation: {type: integer, format: int64, x-nullable: true}
            Size: {type: integer, format: int64, description: -1 if unknown}
            Users: {type: array, items: {type: string}}
            UnusedImport: {type: string, x-nullable: true, description: "The ID of the import that filled it, until a container is given the volume"}

  Info:
    type: object
    additionalProperties: true
    properties:
      Swarm:
        type: object
        additionalProperties: true
        properties:
          Version: {type: string, description: swarm's version. ServerVersion is the Docker Engine release that it follows.}
          DataPath:
            type: object
            properties:
              Shards: {type: integer}
              Peers: {type: integer}
              Troubles: {type: array, items: {type: string}}
              Offloads: {type: object, additionalProperties: {type: boolean}}
              Sessions: {$ref: "#/definitions/Counters"}
              Drops: {$ref: "#/definitions/Counters"}
  Counters:
    type: object
    additionalProperties: {type: integer, format: int64}
  SwarmSpec:
    type: object
    additionalProperties: true
    properties:
      Swarm:
        type: object
        properties:
          SpecHistoryLimit: {type: integer}
          Placement: {type: string, enum: [spread, binpack]}
          DataPathCipher: {type: string, enum: [chacha20-poly1305, aes-256-gcm]}
          Preemption: {type: boolean}
          RebalanceMovesPerMinute: {type: integer}
          ReplaceAfter: {type: integer, format: int64, description: -1 for never}
          RestartGrace: {type: integer, format: int64}
          Managers:
            type: object
            description: Elected managers. An absent field keeps its value.
            properties:
              Count: {type: integer, enum: [0, 1, 3, 5, 7], description: 0 turns election off}
              LostAfter: {type: integer, format: int64}
              StableAfter: {type: integer, format: int64}
          ACME:
            type: object
            description: Where routes get certificates. An absent field keeps its value, and an empty one is reset.
            properties:
              Directory: {type: string, description: "An https URL; the default is Let's Encrypt"}
              Email: {type: string}
              CA: {type: string, description: Further roots for the directory's TLS in PEM}
              EABKeyID: {type: string}
              EABKey: {type: string, description: In base64url. Never returned.}
              DNSProvider: {type: string, description: "lego's code for the provider that validates wildcards"}
              DNSSecret: {type: string, description: The name of a secret with the provider's variables}
              DNSImage: {type: string}
              DNSResolver: {type: string}
          Proxy: {$ref: "#/definitions/ProxySettings"}
  Node:
    type: object
    additionalProperties: true
    properties:
      Spec:
        type: object
        additionalProperties: true
        properties:
          Swarm:
            type: object
            properties:
              ManagerEligible: {type: boolean, description: The cluster may elect the node a manager. An update without it keeps the value.}
      Swarm:
        type: object
        properties:
          TasksLeft: {type: integer, description: Tasks that a drained node still runs}
          Conditions: {type: array, items: {type: object, properties: {Type: {type: string}, Message: {type: string}}}}
  Network:
    type: object
    additionalProperties: true
    properties:
      PendingReason: {type: string, readOnly: true, description: Why the network has no subnet yet}
      Swarm:
        type: object
        properties:
          Policy: {$ref: "#/definitions/Policy"}
          DataPath:
            type: object
            readOnly: true
            description: With `?verbose=true`
            properties:
              Troubles: {type: array, items: {type: string}}
              MTU: {type: integer}
              RxPackets: {type: integer, format: int64}
              TxPackets: {type: integer, format: int64}
              Drops: {$ref: "#/definitions/Counters"}
              Peers: {type: array, items: {$ref: "#/definitions/Peer"}}
  Peer:
    type: object
    properties:
      NodeID: {type: string}
      Name: {type: string}
      Endpoint: {type: string}
      Session: {type: string, enum: [none, chacha20-poly1305, aes-256-gcm]}
      SinceHandshake: {type: integer, format: int64}
      Lanes: {type: integer, description: Tunnels to the peer}
      PathMTU: {type: integer}
      Relay: {type: string, description: "The ID of the node that forwards, unless the path is direct"}
      RoundTrip: {type: integer, format: int64, description: Absent while the path does not reply}
      RelayedBytes: {type: integer, format: int64, description: Forwarded for this peer}
      Silent: {type: boolean, description: "There is no session, or the peer does not respond"}
      Routed: {type: boolean, description: Packets of this network reach the peer without the tunnel}
      RxBytes: {type: integer, format: int64}
      TxBytes: {type: integer, format: int64}
      Drops: {$ref: "#/definitions/Counters"}
  Policy:
    type: object
    properties:
      Allow:
        type: array
        items:
          type: object
          properties:
            From: {type: array, items: {type: string}}
            To: {type: array, items: {type: string}}
            Ports: {type: array, items: {type: string}}
  Content:
    type: object
    additionalProperties: true
    properties:
      ContentVersion: {type: integer, description: Increases when the data is updated}
  Task:
    type: object
    additionalProperties: true
    properties:
      Status:
        type: object
        additionalProperties: true
        properties:
          ContainerStatus:
            type: object
            additionalProperties: true
            properties:
              OOMKilled: {type: boolean}
              Ready: {type: boolean, description: The result of the readiness probe}
              Health: {type: string, enum: [starting, healthy, unhealthy], description: Absent without a health check}
              Endpoints: {type: array, items: {type: string}, description: The named endpoints whose probe it passes}
          Cause: {type: string, description: "The kind of `Err`, as in a `Reason`"}
          Pause: {type: string, enum: [changing, paused], description: "How far its node has carried out the service's pause; absent while it is not frozen"}
          Conflicts: {type: array, items: {type: string}, description: The project files that keep a container's changes in place of the project's version}
          Warnings: {type: array, items: {type: string}}
          WarningCodes: {$ref: "#/definitions/WarningCodes"}
  Service:
    type: object
    additionalProperties: true
    properties:
      Spec: {$ref: "#/definitions/ServiceSpec"}
      Waiting: {type: string, description: Why its tasks do not start}
      Failure: {type: string, description: Why it will not run unless something is changed}
      PausedAt: {type: string, format: date-time, description: Present while the service is paused}
      StoppedAt: {type: string, format: date-time, description: Present while the service is stopped}
      Contents: {type: array, items: {$ref: "#/definitions/ContentUse"}}
      ScheduleStatus:
        type: object
        description: Of a job with a schedule
        properties:
          NextRun: {type: string, format: date-time, description: Absent while the job is scaled to 0}
          Active: {type: array, items: {$ref: "#/definitions/JobRun"}, description: Oldest first}
          Ended: {type: array, items: {$ref: "#/definitions/JobRun"}, description: "The last 10, newest first"}
          Skipped: {type: integer, description: Due times at which no run started}
          LastSkipped: {type: object, properties: {DueAt: {type: string, format: date-time}, Reason: {type: string}}}
      Scaled:
        type: object
        description: The autoscaler's last decision
        properties: {Replicas: {type: integer}, At: {type: string, format: date-time}, Reason: {type: string}}
      Endpoint: {type: object, additionalProperties: true, properties: {PendingReason: {type: string}}}
      UpdateStatus: {type: object, additionalProperties: true, properties: {Canary: {$ref: "#/definitions/CanaryStatus"}}}
  JobRun:
    type: object
    properties:
      Iteration: {type: integer, description: The JobIteration of its tasks}
      State: {type: string, enum: [running, succeeded, failed, replaced]}
      DueAt: {type: string, format: date-time, description: Absent if a user started it}
      StartedAt: {type: string, format: date-time}
      EndedAt: {type: string, format: date-time}
      Error: {type: string}
  CanaryStatus:
    type: object
    properties:
      Tasks: {type: integer}
      Since: {type: string, format: date-time}
  ServiceSpec:
    type: object
    additionalProperties: true
    properties:
      Swarm: {$ref: "#/definitions/ServiceExtensions"}
      TaskTemplate:
        type: object
        additionalProperties: true
        properties:
          ContainerSpec:
            type: object
            additionalProperties: true
            properties: {Privileged: {type: boolean}, ShmSize: {type: integer, format: int64}}
          Networks:
            type: array
            items:
              type: object
              additionalProperties: true
              properties:
                IPAMConfig: {type: object, properties: {IPv4Address: {type: string}, IPv6Address: {type: string}}}
      EndpointSpec:
        type: object
        additionalProperties: true
        properties:
          Ports:
            type: array
            items:
              type: object
              additionalProperties: true
              properties: {HostIP: {type: string}, ProxyProtocol: {type: boolean}}
  ServiceExtensions:
    type: object
    description: An update without this object keeps all extensions except the canary. An update with it replaces them.
    properties:
      Priority: {type: integer}
      ReplaceAfter: {type: integer, format: int64, description: -1 for never}
      AtMostOne: {type: integer, format: int64, description: The length of the lease}
      Standby:
        type: object
        description: "Keeps a [standby](standby.md) of the service's volumes"
        properties:
          Every: {type: integer, format: int64}
          FailoverAfter: {type: integer, format: int64}
          Lossless: {type: boolean}
          AutoPromoteWithin: {type: integer, format: int64}
          MaxFreeze: {type: integer, format: int64}
          MaxRate: {type: integer, format: int64, description: In bytes per second}
      Autonomous: {type: boolean, description: "A node that is cut off [keeps and restarts the tasks](nat.md#edge-nodes)"}
      NetworkOf: {type: string, description: The service whose network namespace the tasks share}
      RestartBackoffMax: {type: integer, format: int64}
      Readiness: {$ref: "#/definitions/Probe"}
      Liveness: {$ref: "#/definitions/Probe"}
      Canary:
        type: object
        properties:
          Tasks: {type: integer}
          PromoteAfter: {type: integer, format: int64}
          Weight: {type: integer}
          Analysis:
            type: object
            properties:
              Steps: {type: array, items: {type: integer}, description: Percentages of the requests}
              Interval: {type: integer, format: int64}
              MaxErrorRate: {type: number, description: From 0 to 1}
              MaxLatency: {type: integer, format: int64}
      DependsOn:
        type: array
        items:
          type: object
          properties:
            Service: {type: string}
            Condition: {type: string, enum: [service_started, service_healthy, service_completed_successfully]}
            Optional: {type: boolean}
      Routes: {type: array, items: {$ref: "#/definitions/Route"}}
      Balance: {type: string, enum: [round-robin, source-hash, least-connections, nearest]}
      Policy: {$ref: "#/definitions/Policy"}
      MinAvailable: {type: integer}
      NoBackup: {type: array, items: {type: string}, description: "Volumes and host paths that need no backup; `*` stands for all"}
      Deadline: {type: integer, format: int64, description: Nanoseconds after which a running task is cancelled}
      Compose:
        type: object
        description: "Makes the tasks [behave as under Compose](from-compose.md#what-a-container-sees). A change restarts nothing."
        properties:
          Service: {type: string, description: The service's key in the file}
          ContainerName: {type: string}
          ExposedPorts: {type: array, items: {type: string}, description: Such as 80/tcp}
          VolumesFrom: {type: array, items: {type: string}, description: Names of services}
          RollsBack: {type: boolean, description: "The file gives no `failure_action`, so the service goes back with a release that fails"}
          AwaitsPort: {type: boolean, description: A new task is ready once one of its published ports is open}
          FollowsRecipe: {type: boolean, description: "Its tasks are probed and stopped as those of a [known database](databases.md)"}
          MayBeScript: {type: boolean, description: "The file gives neither a role nor a restart condition, so a first run that fails is not repeated"}
          OwnAliases: {type: array, items: {type: string}, description: Aliases that a task resolves to itself}
          Role: {type: string, enum: [undeclared, server, one-shot]}
          Mounts:
            type: array
            description: "What each [path of the checkout](from-compose.md#mounts) has become"
            items:
              type: object
              properties:
                Source: {type: string}
                Target: {type: string}
                Choice: {type: string, enum: [files, volume, host]}
                UID: {type: integer, description: The owner for a container that starts as root}
                GID: {type: integer}
                Mode: {type: integer, description: Of the directory of a new volume}
      SecretEnv: {type: object, additionalProperties: {type: string}, description: "Variables that get the content of a secret, each with the File.Name of its reference"}
      KeepData: {type: boolean, description: "Keeps the image's volumes for each slot, and binds the task to a writable host directory"}
      Files:
        type: array
        description: "[Uploaded files](internals/storage.md#project-files). A volume that is mounted at the target receives them."
        items:
          type: object
          properties:
            Source: {type: string, description: The path in the project}
            Target: {type: string}
            Image: {type: string, description: A cluster image with its digest}
            File: {type: string, description: "The name of the file, if the source is not a directory"}
      Endpoints: {type: object, additionalProperties: {$ref: "#/definitions/Probe"}}
      Backups: {type: array, items: {$ref: "#/definitions/BackupPolicy"}}
      Autoscale:
        type: object
        properties:
          Min: {type: integer}
          Max: {type: integer}
          CPUPercent: {type: integer}
          MemoryPercent: {type: integer}
          RequestsPerSecond: {type: integer}
          Window: {type: integer, format: int64}
          ScaleDownDelay: {type: integer, format: int64}
          Idle: {type: integer, format: int64, description: "With Min 0, the time without requests before all tasks stop"}
      Schedule:
        type: object
        properties:
          Cron: {type: string}
          Timezone: {type: string}
          Overlap: {type: string, enum: [forbid, allow, replace]}
          CatchUp: {type: integer, format: int64, description: "How late a run may start; no limit if absent"}
          InPreviews: {type: boolean, description: The schedule also applies in a stack that expires}
      Domainname: {type: string}
      PullPolicy: {type: string, enum: [missing, always, never]}
      Runtime: {type: string, description: "An [OCI runtime](extend.md#other-runtimes) of the nodes"}
      Scheduler: {type: string, description: "An [external scheduler](extend.md#external-schedulers)"}
      PreStart: {type: array, items: {$ref: "#/definitions/InitContainer"}}
      PostStart: {type: array, items: {$ref: "#/definitions/Hook"}}
      PreStop: {type: array, items: {$ref: "#/definitions/Hook"}}
      Host:
        type: object
        description: The names and meanings are those of Docker's HostConfig.
        properties:
          Devices:
            type: array
            items:
              type: object
              properties: {PathOnHost: {type: string}, PathInContainer: {type: string}, CgroupPermissions: {type: string}}
          DeviceCgroupRules: {type: array, items: {type: string}}
          PidMode: {type: string, enum: [private, host]}
          IpcMode: {type: string, enum: [private, shareable, none, host]}
          UTSMode: {type: string, enum: [private, host]}
          CgroupnsMode: {type: string, enum: [private, host]}
          SharesPid: {type: boolean, description: With the task of NetworkOf}
          SharesIpc: {type: boolean, description: With the task of NetworkOf}
          Unmasked: {type: boolean, description: No masked or read-only paths in /proc and /sys}
          WritableCgroups: {type: boolean, description: The container may create cgroups below its own}
          UsernsMode: {type: string, enum: [host, auto], description: With auto each task has its own user namespace}
          AppArmorProfile: {type: string}
          CpuShares: {type: integer}
          CpusetCpus: {type: string}
          CpusetMems: {type: string}
  Probe:
    type: object
    description: Has exactly one of HTTP, TCP and Exec.
    properties:
      HTTP: {type: object, properties: {Port: {type: integer}, Path: {type: string}, Host: {type: string}}}
      TCP: {type: object, properties: {Port: {type: integer}}}
      Exec: {type: object, properties: {Command: {type: array, items: {type: string}}}}
      Interval: {type: integer, format: int64}
      Timeout: {type: integer, format: int64}
      Failures: {type: integer}
      Successes: {type: integer}
      StartPeriod: {type: integer, format: int64}
  Amounts:
    type: object
    properties:
      NanoCPUs: {type: integer, format: int64}
      MemoryBytes: {type: integer, format: int64}
      Generic: {type: object, additionalProperties: {type: integer, format: int64}}
  InitContainer:
    type: object
    properties:
      Image: {type: string, description: "Absent for the task's own"}
      Command: {type: array, items: {type: string}}
      User: {type: string}
      Privileged: {type: boolean}
      WorkingDir: {type: string}
      Env: {type: array, items: {type: string}}
  Hook:
    type: object
    required: [Command]
    properties:
      Command: {type: array, items: {type: string}}
      User: {type: string}
      Privileged: {type: boolean}
      WorkingDir: {type: string}
      Env: {type: array, items: {type: string}}
