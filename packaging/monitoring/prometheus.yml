# Scrapes a whole cluster through one manager, which must listen on TCP. Next to this file, put alerts.yml and:
#
#   swarm ca > swarm-ca.pem
#   swarm token create --read-only prometheus > swarm-token
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files: [alerts.yml]

scrape_configs:
  - job_name: swarm
    authorization: {type: Bearer, credentials_file: swarm-token}
    tls_config: {ca_file: swarm-ca.pem}
    http_sd_configs:
      # Replace the address with that of a manager, or of a TCP load balancer in front of all managers.
      - url: https://192.0.2.1:2376/metrics/targets
        # Prometheus 2.42 has no default for the type here.
        authorization: {type: Bearer, credentials_file: swarm-token}
        tls_config: {ca_file: swarm-ca.pem}
