version: "3.3"
services:
  plausible:
    image: ghcr.io/plausible/community-edition:v2.1.1
    command: sh -c "sleep 10 && /entrypoint.sh db createdb && /entrypoint.sh db migrate && /entrypoint.sh run"
    ports:
      - 8000:8000
    env_file:
      - ./data/app.env
  events:
    image: clickhouse/clickhouse-server:24.3.3.102-alpine
    volumes:
      - events:/var/lib/clickhouse
    ulimits:
      nofile:
        soft: 262144
        hard: 262144
  db:
    image: postgres:16-alpine
    environment:
      - POSTGRES_PASSWORD=postgres
volumes:
  events:
    external: true
