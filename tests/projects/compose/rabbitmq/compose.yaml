services:
  # RabbitMQ names its data directory after the hostname. None is set here, so the queue depends on a stable default.
  broker:
    image: projects/rabbitmq:1
    restart: always
    ports:
      - "8083:15672"
    environment:
      RELEASE: ${RELEASE:-1}
    volumes:
      - data:/var/lib/rabbitmq
      - ./rabbitmq.conf:/etc/rabbitmq/rabbitmq.conf:ro
      - ./enabled_plugins:/etc/rabbitmq/enabled_plugins:ro
    healthcheck:
      test: [CMD, bash, -c, ": < /dev/tcp/broker/5672"]
      interval: 1m

volumes:
  data:
