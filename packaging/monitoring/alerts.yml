# Prometheus alert rules for swarm. After a change, run: promtool test rules alerts_test.yml
groups:
  - name: swarm-cluster
    rules:
      - alert: SwarmMetricsMissing
        expr: absent(swarm_cluster_quorum)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "No cluster metrics arrive, so most other alerts cannot fire."
          action: "Check the manager that Prometheus scrapes, and whether its token has expired."
      - alert: SwarmNoQuorum
        expr: swarm_cluster_quorum == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The scraped manager has no Raft quorum."
          action: "swarm status"
      - alert: SwarmManagerNotReplicating
        expr: swarm_raft_peer_replicating == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Manager {{ $labels.peer }} does not keep up with the leader."
          action: "swarm status"
      - alert: SwarmFrequentElections
        expr: max by (job) (changes(swarm_raft_term[15m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "The Raft term has changed more than three times in 15 minutes."
          action: "Check the managers' disks and the network between them."
      - alert: SwarmStoreAlmostFull
        expr: max by (job) (swarm_store_size_bytes / swarm_store_quota_bytes) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The cluster store is over 80% of its quota."
          action: "Remove unused configs, secrets and services."

  - name: swarm-nodes
    rules:
      - alert: SwarmNodeDown
        expr: swarm_node_ready == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} is not ready."
          action: "swarm node inspect --pretty {{ $labels.node }}"
      - alert: SwarmNodeNotScraped
        expr: up == 0 and on (job, node_id) swarm_node_ready == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} is ready, but its metrics cannot be read."
          action: "See the error on Prometheus's targets page."
      - alert: SwarmNodeCondition
        expr: swarm_node_condition == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.node }} reports {{ $labels.condition }}."
          action: "swarm status"
      - alert: SwarmNodeDiskAlmostFull
        expr: node_filesystem_avail_bytes / node_filesystem_size_bytes < 0.1 and on (job, instance) swarm_build_info
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The data directory of {{ $labels.instance }} has less than 10% free space."
          action: "On that node: swarm system df"
      - alert: SwarmNodeMemoryLow
        expr: node_memory_available_bytes / node_memory_total_bytes < 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} has less than 5% of its memory available."
          action: "swarm node top --sort memory {{ $labels.instance }}"
      - alert: SwarmNodeCertificateExpiring
        expr: >-
          (swarm_node_certificate_expiry_timestamp_seconds - time())
          / (swarm_node_certificate_expiry_timestamp_seconds - swarm_node_certificate_start_timestamp_seconds) < 0.1
        labels: {severity: critical}
        annotations:
          summary: "The certificate of node {{ $labels.instance }} was not renewed and has under 10% of its lifetime left."
          action: "Check the node's clock and its daemon's log."
      - alert: SwarmVolumeUnavailable
        expr: swarm_volume_available == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Volume {{ $labels.volume }} is on node {{ $labels.node }}, which is down."
          action: "Bring the node back; the tasks of the volume wait for it."
      - alert: SwarmBackupFailing
        expr: swarm_backup_failing == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: 'The backup of {{ or $labels.volume "the cluster" }} on {{ $labels.target }} needs attention.'
          action: "swarm backup ls"
      - alert: SwarmLogLinesLost
        expr: sum by (job, instance, driver) (increase(swarm_log_lines_lost_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "Node {{ $labels.instance }} has lost log lines that were meant for {{ $labels.driver }}."
          action: "Check the collector and the daemon's log."

  - name: swarm-services
    rules:
      - alert: SwarmServiceDown
        expr: swarm_service_tasks_running == 0 and swarm_service_tasks_wanted > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Service {{ $labels.service }} has no running task."
          action: "swarm service ps {{ $labels.service }}"
      - alert: SwarmServiceDegraded
        expr: swarm_service_tasks_running > 0 and swarm_service_tasks_running < swarm_service_tasks_wanted
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Service {{ $labels.service }} runs fewer tasks than it should."
          action: "swarm service ps {{ $labels.service }}"
      - alert: SwarmTasksUnschedulable
        expr: swarm_service_tasks_waiting{reason=~"allocation|resources|constraints|ports|no_node|volume"} > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Tasks of {{ $labels.service }} cannot be placed: {{ $labels.reason }}."
          action: "swarm service ps {{ $labels.service }}"
      - alert: SwarmServiceCrashLooping
        expr: changes(swarm_service_last_failure_timestamp_seconds[15m]) >= 3
        labels: {severity: warning}
        annotations:
          summary: "Tasks of {{ $labels.service }} fail repeatedly."
          action: "swarm service logs {{ $labels.service }}"
      - alert: SwarmServiceOutOfMemory
        expr: time() - swarm_service_last_oom_timestamp_seconds < 900
        labels: {severity: warning}
        annotations:
          summary: "A task of {{ $labels.service }} was killed for lack of memory."
          action: "swarm service top {{ $labels.service }}"
      - alert: SwarmUpdatePaused
        expr: swarm_service_update_state{state=~"paused|rollback_paused"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The update of {{ $labels.service }} is {{ $labels.state }}."
          action: "swarm service inspect --pretty {{ $labels.service }}"
      - alert: SwarmJobFailed
        expr: swarm_job_last_run_success == 0
        labels: {severity: warning}
        annotations:
          summary: "The last run of job {{ $labels.service }} failed."
          action: "swarm service logs {{ $labels.service }}"

  - name: swarm-routes
    rules:
      - alert: SwarmRouteErrors
        expr: >-
          sum by (job, service) (rate(swarm_route_requests_total{code="5xx"}[5m]))
          / sum by (job, service) (rate(swarm_route_requests_total[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Over 5% of the HTTP requests to {{ $labels.service }} get a 5xx response."
          action: "swarm service logs {{ $labels.service }}"
      - alert: SwarmRouteCertificateFailing
        expr: swarm_route_certificate_failing == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.host }} cannot be issued or renewed."
          action: "swarm route ls"
      - alert: SwarmRouteCertificateExpiring
        expr: >-
          swarm_route_certificate_expiry_timestamp_seconds - time() < 7 * 86400
          and on (job, host) swarm_route_certificate_problem == 1
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.host }} expires within a week."
          action: "swarm route ls"
