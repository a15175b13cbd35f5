x-standby: {every: 2s}

services:
  db:
    image: projects/postgres:1
    # Frequent checkpoints make the tables' files change between rounds, too.
    command: [postgres, -c, min_wal_size=32MB, -c, max_wal_size=32MB]
    restart: always
    environment: {POSTGRES_PASSWORD: example, PGUSER: postgres}
    volumes:
      - postgres:/var/lib/postgresql/data
    deploy: &on-workers
      placement: {constraints: [node.role == worker]}

  app:
    image: projects/django:1
    command: [python3, /server.py]
    user: root
    restart: always
    ports:
      - "8085:80"
    configs:
      - {source: server, target: /server.py}
    volumes:
      - sqlite:/sqlite
      # Puts both volumes into one group.
      - postgres:/postgres:ro
    deploy: *on-workers

configs:
  server: {file: server.py}

volumes:
  postgres:
  sqlite:
