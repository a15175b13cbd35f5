# Each alert is checked once when it must not fire and once when it must. Samples are one minute apart.
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - interval: 1m
    input_series:
      - {series: 'swarm_cluster_quorum', values: 1x5 stale}
    alert_rule_test:
      - {alertname: SwarmMetricsMissing, eval_time: 9m}
      - alertname: SwarmMetricsMissing
        eval_time: 12m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "No cluster metrics arrive, so most other alerts cannot fire."
              action: "Check the manager that Prometheus scrapes, and whether its token has expired."
  - interval: 1m
    input_series:
      - {series: 'swarm_cluster_quorum', values: 1 0 1 0x9}
    alert_rule_test:
      - {alertname: SwarmNoQuorum, eval_time: 3m}
      - alertname: SwarmNoQuorum
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: "The scraped manager has no Raft quorum."
              action: "swarm status"
  - interval: 1m
    input_series:
      - {series: 'swarm_raft_peer_replicating{peer="a"}', values: 0x9}
      - {series: 'swarm_raft_peer_replicating{peer="b"}', values: 1x9}
    alert_rule_test:
      - {alertname: SwarmManagerNotReplicating, eval_time: 4m}
      - alertname: SwarmManagerNotReplicating
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, peer: a}
            exp_annotations:
              summary: "Manager a does not keep up with the leader."
              action: "swarm status"
  - interval: 1m
    input_series:
      - {series: 'swarm_raft_term', values: 1 2 3 4 4 5}
    alert_rule_test:
      - {alertname: SwarmFrequentElections, eval_time: 4m}
      - alertname: SwarmFrequentElections
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "The Raft term has changed more than three times in 15 minutes."
              action: "Check the managers' disks and the network between them."
  - interval: 1m
    input_series:
      - {series: 'swarm_store_size_bytes', values: 70x5 90x20}
      - {series: 'swarm_store_quota_bytes', values: 100x30}
    alert_rule_test:
      - {alertname: SwarmStoreAlmostFull, eval_time: 14m}
      - alertname: SwarmStoreAlmostFull
        eval_time: 18m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "The cluster store is over 80% of its quota."
              action: "Remove unused configs, secrets and services."
  - interval: 1m
    input_series:
      - {series: 'swarm_node_ready{node="a"}', values: 0x9}
      - {series: 'swarm_node_ready{node="b"}', values: 1x9}
    alert_rule_test:
      - {alertname: SwarmNodeDown, eval_time: 1m}
      - alertname: SwarmNodeDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, node: a}
            exp_annotations:
              summary: "Node a is not ready."
              action: "swarm node inspect --pretty a"
  - interval: 1m
    input_series:
      - {series: 'up{node="a",node_id="1"}', values: 0x9}
      - {series: 'swarm_node_ready{node_id="1"}', values: 1x9}
      - {series: 'up{node="b",node_id="2"}', values: 0x9}
      - {series: 'swarm_node_ready{node_id="2"}', values: 0x9}
    alert_rule_test:
      - {alertname: SwarmNodeNotScraped, eval_time: 4m}
      - alertname: SwarmNodeNotScraped
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, node: a, node_id: "1"}
            exp_annotations:
              summary: "Node a is ready, but its metrics cannot be read."
              action: "See the error on Prometheus's targets page."
  - interval: 1m
    input_series:
      - {series: 'swarm_node_condition{node="a",condition="ClockSkew"}', values: 1x9}
    alert_rule_test:
      - {alertname: SwarmNodeCondition, eval_time: 4m}
      - alertname: SwarmNodeCondition
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, node: a, condition: ClockSkew}
            exp_annotations:
              summary: "Node a reports ClockSkew."
              action: "swarm status"
  - interval: 1m
    input_series:
      - {series: 'node_filesystem_avail_bytes{instance="a"}', values: 20x5 5x20}
      - {series: 'node_filesystem_size_bytes{instance="a"}', values: 100x30}
      - {series: 'swarm_build_info{instance="a"}', values: 1x30}
      - {series: 'node_filesystem_avail_bytes{instance="other"}', values: 5x30}
      - {series: 'node_filesystem_size_bytes{instance="other"}', values: 100x30}
    alert_rule_test:
      - {alertname: SwarmNodeDiskAlmostFull, eval_time: 14m}
      - alertname: SwarmNodeDiskAlmostFull
        eval_time: 18m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "The data directory of a has less than 10% free space."
              action: "On that node: swarm system df"
  - interval: 1m
    input_series:
      - {series: 'node_memory_available_bytes{instance="a"}', values: 10x5 4x20}
      - {series: 'node_memory_total_bytes{instance="a"}', values: 100x30}
    alert_rule_test:
      - {alertname: SwarmNodeMemoryLow, eval_time: 14m}
      - alertname: SwarmNodeMemoryLow
        eval_time: 18m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "Node a has less than 5% of its memory available."
              action: "swarm node top --sort memory a"
  - interval: 1m
    input_series:
      - {series: 'swarm_node_certificate_expiry_timestamp_seconds{instance="a"}', values: 600x10}
      - {series: 'swarm_node_certificate_start_timestamp_seconds{instance="a"}', values: 0x10}
    alert_rule_test:
      - {alertname: SwarmNodeCertificateExpiring, eval_time: 8m}
      - alertname: SwarmNodeCertificateExpiring
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations:
              summary: "The certificate of node a was not renewed and has under 10% of its lifetime left."
              action: "Check the node's clock and its daemon's log."
  - interval: 1m
    input_series:
      - {series: 'swarm_volume_available{volume="db",node="a"}', values: 0x9}
      - {series: 'swarm_volume_available{volume="db",node="b"}', values: 1x9}
    alert_rule_test:
      - {alertname: SwarmVolumeUnavailable, eval_time: 4m}
      - alertname: SwarmVolumeUnavailable
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, volume: db, node: a}
            exp_annotations:
              summary: "Volume db is on node a, which is down."
              action: "Bring the node back; the tasks of the volume wait for it."
  - interval: 1m
    input_series:
      - {series: 'swarm_backup_failing{target="offsite"}', values: 1x40}
      - {series: 'swarm_backup_failing{target="offsite",volume="db"}', values: 0x40}
    alert_rule_test:
      - {alertname: SwarmBackupFailing, eval_time: 29m}
      - alertname: SwarmBackupFailing
        eval_time: 31m
        exp_alerts:
          - exp_labels: {severity: warning, target: offsite}
            exp_annotations:
              summary: "The backup of the cluster on offsite needs attention."
              action: "swarm backup ls"
  - interval: 1m
    input_series:
      - {series: 'swarm_log_lines_lost_total{instance="a",driver="syslog",reason="rotated"}', values: 7 7 7 9}
    alert_rule_test:
      - {alertname: SwarmLogLinesLost, eval_time: 2m}
      - alertname: SwarmLogLinesLost
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, driver: syslog}
            exp_annotations:
              summary: "Node a has lost log lines that were meant for syslog."
              action: "Check the collector and the daemon's log."
  - interval: 1m
    input_series:
      - {series: 'swarm_service_tasks_running{service="web"}', values: 0x9}
      - {series: 'swarm_service_tasks_wanted{service="web"}', values: 2x9}
      - {series: 'swarm_service_tasks_running{service="idle"}', values: 0x9}
      - {series: 'swarm_service_tasks_wanted{service="idle"}', values: 0x9}
    alert_rule_test:
      - {alertname: SwarmServiceDown, eval_time: 1m}
      - alertname: SwarmServiceDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, service: web}
            exp_annotations:
              summary: "Service web has no running task."
              action: "swarm service ps web"
  - interval: 1m
    input_series:
      - {series: 'swarm_service_tasks_running{service="web"}', values: 2x5 1x20}
      - {series: 'swarm_service_tasks_wanted{service="web"}', values: 2x30}
      - {series: 'swarm_service_tasks_running{service="down"}', values: 0x30}
      - {series: 'swarm_service_tasks_wanted{service="down"}', values: 2x30}
    alert_rule_test:
      - {alertname: SwarmServiceDegraded, eval_time: 14m}
      - alertname: SwarmServiceDegraded
        eval_time: 18m
        exp_alerts:
          - exp_labels: {severity: warning, service: web}
            exp_annotations:
              summary: "Service web runs fewer tasks than it should."
              action: "swarm service ps web"
  - interval: 1m
    input_series:
      - {series: 'swarm_service_tasks_waiting{service="web",reason="resources"}', values: 1x20}
      - {series: 'swarm_service_tasks_waiting{service="web",reason="preparing"}', values: 1x20}
    alert_rule_test:
      - {alertname: SwarmTasksUnschedulable, eval_time: 14m}
      - alertname: SwarmTasksUnschedulable
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, service: web, reason: resources}
            exp_annotations:
              summary: "Tasks of web cannot be placed: resources."
              action: "swarm service ps web"
  - interval: 1m
    input_series:
      - {series: 'swarm_service_last_failure_timestamp_seconds{service="web"}', values: 0 60 120 120 240}
    alert_rule_test:
      - {alertname: SwarmServiceCrashLooping, eval_time: 3m}
      - alertname: SwarmServiceCrashLooping
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: warning, service: web}
            exp_annotations:
              summary: "Tasks of web fail repeatedly."
              action: "swarm service logs web"
  - interval: 1m
    input_series:
      - {series: 'swarm_service_last_oom_timestamp_seconds{service="web"}', values: 0x20}
    alert_rule_test:
      - {alertname: SwarmServiceOutOfMemory, eval_time: 16m}
      - alertname: SwarmServiceOutOfMemory
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, service: web}
            exp_annotations:
              summary: "A task of web was killed for lack of memory."
              action: "swarm service top web"
  - interval: 1m
    input_series:
      - {series: 'swarm_service_update_state{service="web",state="paused"}', values: 1x9}
      - {series: 'swarm_service_update_state{service="api",state="canary"}', values: 1x9}
    alert_rule_test:
      - {alertname: SwarmUpdatePaused, eval_time: 4m}
      - alertname: SwarmUpdatePaused
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, service: web, state: paused}
            exp_annotations:
              summary: "The update of web is paused."
              action: "swarm service inspect --pretty web"
  - interval: 1m
    input_series:
      - {series: 'swarm_job_last_run_success{service="report"}', values: 1 1 0}
    alert_rule_test:
      - {alertname: SwarmJobFailed, eval_time: 1m}
      - alertname: SwarmJobFailed
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, service: report}
            exp_annotations:
              summary: "The last run of job report failed."
              action: "swarm service logs report"
  - interval: 1m
    input_series:
      - {series: 'swarm_route_requests_total{service="web",code="5xx"}', values: 0+10x9}
      - {series: 'swarm_route_requests_total{service="web",code="2xx"}', values: 0+90x9}
      - {series: 'swarm_route_requests_total{service="api",code="5xx"}', values: 0+1x9}
      - {series: 'swarm_route_requests_total{service="api",code="2xx"}', values: 0+99x9}
    alert_rule_test:
      - {alertname: SwarmRouteErrors, eval_time: 4m}
      - alertname: SwarmRouteErrors
        eval_time: 8m
        exp_alerts:
          - exp_labels: {severity: warning, service: web}
            exp_annotations:
              summary: "Over 5% of the HTTP requests to web get a 5xx response."
              action: "swarm service logs web"
  - interval: 1m
    input_series:
      - {series: 'swarm_route_certificate_failing{host="a.example"}', values: 1x70}
      - {series: 'swarm_route_certificate_failing{host="b.example"}', values: 0x70}
    alert_rule_test:
      - {alertname: SwarmRouteCertificateFailing, eval_time: 59m}
      - alertname: SwarmRouteCertificateFailing
        eval_time: 61m
        exp_alerts:
          - exp_labels: {severity: warning, host: a.example}
            exp_annotations:
              summary: "The certificate of a.example cannot be issued or renewed."
              action: "swarm route ls"
  - interval: 1m
    input_series:
      - {series: 'swarm_route_certificate_expiry_timestamp_seconds{host="a.example",source="acme"}', values: 605100x9}
      - {series: 'swarm_route_certificate_problem{host="a.example"}', values: 1x9}
      # A certificate that is valid for six days, and is renewed in time.
      - {series: 'swarm_route_certificate_expiry_timestamp_seconds{host="b.example",source="acme"}', values: 400000x9}
      - {series: 'swarm_route_certificate_problem{host="b.example"}', values: 0x9}
    alert_rule_test:
      - {alertname: SwarmRouteCertificateExpiring, eval_time: 4m}
      - alertname: SwarmRouteCertificateExpiring
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, host: a.example, source: acme}
            exp_annotations:
              summary: "The certificate of a.example expires within a week."
              action: "swarm route ls"
