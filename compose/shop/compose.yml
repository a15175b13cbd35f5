# A web application that is built from source, with PostgreSQL, an HTTPS route and a nightly backup.
#
#   export SHOP_HOST=shop.example.com    # must resolve to your nodes
#   export DB_PASSWORD=...               # the same at every deployment
#   swarm stack deploy --build -c compose/shop/compose.yml shop
#
# Without SHOP_HOST the address is https://shop.localhost, with a certificate from the cluster's own CA.

services:
  web:
    build: web
    x-routes:
      - {host: "${SHOP_HOST:-shop.localhost}", path: /, port: 8080}
    secrets: [db_password]
    networks: [back]
    depends_on:
      db: {condition: service_healthy}
    deploy:
      replicas: 2
      x-readiness: {test: "http://:8080/", interval: 2s, timeout: 5s}
      update_config: {order: start-first, failure_action: rollback}

  db:
    image: postgres:17
    environment:
      POSTGRES_USER: shop
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes:
      - data:/var/lib/postgresql/data
    networks: [back]
    stop_grace_period: 1m
    healthcheck:
      # Over TCP: the temporary server that initializes the database listens only on a Unix socket.
      test: [CMD, pg_isready, -h, 127.0.0.1, -U, shop]
      interval: 10s
      start_period: 1m
      start_interval: 1s

  # Keeps one dump for each day of the week. offsite.yml takes them off the cluster.
  backup:
    image: postgres:17
    command:
      - sh
      - -ec
      - |
        PGPASSWORD=$$(cat /run/secrets/db_password) pg_dump --host db --username shop --file /backups/new.sql
        sync /backups/new.sql
        mv /backups/new.sql /backups/$$(date +%a).sql
    secrets: [db_password]
    volumes:
      - backups:/backups
    networks: [back]
    deploy:
      mode: replicated-job
      x-schedule: {cron: "30 3 * * *", timezone: Europe/Berlin}

networks:
  back: {internal: true}

volumes:
  data: {}
  backups: {}

secrets:
  db_password:
    environment: DB_PASSWORD
