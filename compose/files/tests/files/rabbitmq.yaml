services:
  rabbitmq:
    image: rabbitmq:3.13-management
    hostname: rabbit-{{.Task.Slot}}
    environment:
      RABBITMQ_ERLANG_COOKIE: ${ERLANG_COOKIE-cookie}
      RABBITMQ_USE_LONGNAME: "true"
    ports:
      - 5672:5672
      - 15672:15672
    deploy:
      replicas: 3
      update_config: {parallelism: 1, delay: 1m}
    healthcheck:
      test: rabbitmq-diagnostics -q ping
      interval: 30s
      timeout: 30s
      retries: 3
      start_period: 1m
