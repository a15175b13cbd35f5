# A web application with a database: Gitea and PostgreSQL.
#
#   head -c 24 /dev/urandom | base64 | swarm secret create gitea_db_password -
#   ROOT_URL=http://192.0.2.1:3000/ swarm stack deploy -c compose/gitea/stack.yml gitea
#
# Gitea is published on port 3000 of every node. Register at once: the first account becomes the administrator.
# Each service has one replica and named volumes, so it stays on the node where it first starts.

services:
  web:
    image: gitea/gitea:1.25-rootless
    ports:
      - "3000:3000"
    environment:
      GITEA__server__ROOT_URL: ${ROOT_URL:-http://localhost:3000/}
      GITEA__server__DISABLE_SSH: "true"
      GITEA__security__INSTALL_LOCK: "true"
      GITEA__database__DB_TYPE: postgres
      GITEA__database__HOST: db:5432
      GITEA__database__NAME: gitea
      GITEA__database__USER: gitea
      GITEA__database__PASSWD__FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes:
      - data:/var/lib/gitea
      - config:/etc/gitea
    networks: [front, back]
    depends_on:
      db: {condition: service_healthy}
    deploy:
      x-readiness:
        test: http://:3000/api/healthz
        timeout: 5s
      update_config:
        failure_action: rollback

  db:
    image: postgres:17
    environment:
      POSTGRES_USER: gitea
      POSTGRES_DB: gitea
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
    secrets: [db_password]
    volumes:
      - pgdata:/var/lib/postgresql/data
    networks: [back]
    shm_size: 256m
    stop_grace_period: 1m
    healthcheck:
      # Over TCP: the temporary server that initializes the database listens only on a Unix socket.
      test: [CMD, pg_isready, -h, 127.0.0.1, -U, gitea]
      interval: 10s
      start_period: 1m
    x-policy:
      allow:
        - {from: [web], ports: [5432]}

networks:
  front: {}
  back: {internal: true}

volumes:
  data: {}
  config: {}
  pgdata: {}

secrets:
  db_password:
    name: gitea_db_password
    external: true
