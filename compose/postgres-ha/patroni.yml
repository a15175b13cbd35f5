scope: db
restapi: {listen: "0.0.0.0:8008"}
# The virtual IP, because Patroni caches addresses and those of tasks change.
etcd3: {hosts: "etcd:2379", use_proxies: true}
bootstrap:
  dcs:
    ttl: 20
    loop_wait: 2
    retry_timeout: 8
    failsafe_mode: true
    synchronous_mode: true
    synchronous_mode_strict: true
    postgresql: {use_pg_rewind: true}
  initdb: [data-checksums, encoding: UTF8]
postgresql:
  listen: "0.0.0.0:5432"
  data_dir: /var/lib/postgresql/data/db
  pgpass: /tmp/pgpass
  parameters: {unix_socket_directories: /tmp}
  remove_data_directory_on_diverged_timelines: true
  authentication:
    superuser: {username: postgres}
    replication: {username: replicator}
  pg_hba:
    - local all all peer
    - host all all all scram-sha-256
    - host replication replicator all scram-sha-256
