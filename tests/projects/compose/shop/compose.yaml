x-standby: {every: 10s, failover_after: 30s}

x-app: &app
  image: projects/django:1
  user: root
  init: true
  restart: always
  volumes:
    - ./app.py:/app.py:ro
    - uploads:/uploads
  depends_on: [db, redis]

services:
  db:
    image: projects/postgres:1
    restart: always
    environment: {POSTGRES_PASSWORD: example}
    volumes:
      - db:/var/lib/postgresql/data

  redis:
    image: projects/redis:1
    command: [redis-server, --appendonly, "yes", --appendfsync, always, --protected-mode, "no"]
    restart: always
    volumes:
      - redis:/data

  web:
    <<: *app
    command: [python3, /app.py, web]
    x-routes: [{host: "*", port: 8000, tls: "off"}]

  worker:
    <<: *app
    command: [python3, /app.py, worker]

volumes:
  db:
  redis:
  uploads:
