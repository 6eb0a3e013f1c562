services:
  metabase:
    image: metabase/metabase:v0.50.20
    hostname: metabase
    volumes:
      - /dev/urandom:/dev/random:ro
    ports: ["7000:3000"]
    environment:
      MB_DB_TYPE: postgres
      MB_DB_PORT: 5432
      MB_DB_HOST: postgres
      JAVA_TIMEZONE: Europe/Berlin
    healthcheck:
      test: curl --fail -I http://localhost:3000/api/health || exit 1
      interval: 15s
      timeout: 5s
      retries: 5
    dns: 1.1.1.1
    dns_search:
      - example.com
      - internal.example.com
  postgres:
    image: postgres:latest
    healthcheck:
      disable: true
