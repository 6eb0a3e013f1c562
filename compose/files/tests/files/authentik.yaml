x-authentik: &authentik
  image: ghcr.io/goauthentik/server:2024.6
  environment: &env
    AUTHENTIK_REDIS__HOST: redis
    AUTHENTIK_POSTGRESQL__HOST: postgresql
    AUTHENTIK_SECRET_KEY: ${AUTHENTIK_KEY:-change-me}
  volumes: &volumes
    - media:/media
services:
  server:
    <<: *authentik
    command: server
    ports:
      - "${HTTP_PORT:-19000}:9000"
      - "${HTTPS_PORT:-19443}:9443"
  worker:
    <<: *authentik
    command: worker
    user: root
    volumes:
      - media:/media
      - /var/run/docker.sock:/var/run/docker.sock
  postgresql:
    image: docker.io/library/postgres:16-alpine
    volumes: ["database:/var/lib/postgresql/data"]
  redis:
    image: docker.io/library/redis:alpine
    command: --save 60 1 --loglevel warning
volumes:
  media: {driver: local}
  database: {driver: local}
