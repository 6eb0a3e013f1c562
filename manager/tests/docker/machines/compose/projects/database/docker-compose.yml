# PostgreSQL with init scripts, and its data in a folder that does not exist yet.
services:
  db:
    image: ${IMAGE}
    command: start-postgres
    restart: always
    stop_signal: SIGINT
    environment:
      RELEASE: ${RELEASE}
    ports: ["127.0.0.1:5432:5432"]
    volumes:
      - ./init:/docker-entrypoint-initdb.d
      - ./data:/var/lib/postgresql/data
    healthcheck: { test: pg_isready -h 127.0.0.1, interval: 1s, start_period: 2m, start_interval: 1s }
    deploy: { endpoint_mode: dnsrr }
  client:
    image: ${IMAGE}
    command: sleep 9999
    init: true
    links: ["db:postgres"]
    depends_on:
      db: { condition: service_healthy }
