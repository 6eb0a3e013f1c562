x-sentry: &sentry
  image: ${REGISTRY:-registry.example.com:5000}/sentry:${SENTRY_TAG:-24.7}
  environment:
    SENTRY_CONF: /etc/sentry
    SNUBA: http://snuba:1218
  depends_on:
    - redis
    - postgres
services:
  redis: {image: "redis:6.2-alpine"}
  postgres: {image: "postgres:14"}
  snuba: {image: "getsentry/snuba:24.7.0", command: [api]}
  web:
    <<: *sentry
    ports: ["11000:9000/tcp"]
  worker:
    <<: *sentry
    command: run worker
    deploy:
      replicas: 3
  cron:
    <<: *sentry
    command: run cron
