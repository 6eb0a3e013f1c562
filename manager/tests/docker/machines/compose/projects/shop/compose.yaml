# A web application with a migration, and a worker on shared uploads.
services:
  db:
    image: ${IMAGE}
    command: start-postgres
    stop_signal: SIGINT
    volumes: [data:/var/lib/postgresql/data]
    healthcheck: { test: pg_isready -h 127.0.0.1, interval: 1s, start_period: 2m, start_interval: 1s }
    deploy: { endpoint_mode: dnsrr }
  migrate:
    image: ${IMAGE}
    command: psql -h db -v ON_ERROR_STOP=1 -v release=${RELEASE} -f /migration.sql
    restart: "no"
    volumes: ["./migration.sql:/migration.sql:ro"]
    depends_on:
      db: { condition: service_healthy }
  web:
    image: ${IMAGE}
    command: nginx
    volumes:
      - ./nginx.conf:/etc/nginx/nginx.conf:ro
      - uploads:/srv/uploads
    depends_on:
      migrate: { condition: service_completed_successfully }
    deploy: { endpoint_mode: dnsrr }
  worker:
    image: ${IMAGE}
    command: sh -c 'while sleep 0.5; do tr a-z A-Z < /in/photo > /in/next && mv /in/next /in/thumbnail; done'
    init: true
    environment:
      RELEASE: ${RELEASE}
    volumes: [uploads:/in]
volumes:
  data:
  uploads:
