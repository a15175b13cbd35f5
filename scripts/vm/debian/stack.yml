services:
  db:
    image: 127.0.0.1:5000/postgres:test
    ports: ["5432:5432"]
    volumes: ["data:/data"]
    # A fast shutdown. After SIGTERM, PostgreSQL would wait for its clients.
    stop_signal: SIGINT
    stop_grace_period: 1m
    mem_limit: 512M

volumes:
  data: {}
