services:
  db:
    image: postgres:16-alpine
    command: postgres -c shared_buffers=256MB -c max_connections=200
    environment:
      POSTGRES_USER: shop
      POSTGRES_DB: shop
      POSTGRES_PASSWORD_FILE: /run/secrets/db_password
      PGDATA: /var/lib/postgresql/data/pgdata
    secrets:
      - db_password
    volumes:
      - data:/var/lib/postgresql/data
    healthcheck:
      test: ["CMD-SHELL", "pg_isready -U shop"]
      interval: 10s
      timeout: 5s
      retries: 5
    deploy:
      placement:
        constraints: [node.labels.disk == ssd]
      resources:
        limits:
          memory: 1G
        reservations:
          cpus: "0.25"
          memory: 256M
volumes:
  data:
secrets:
  db_password:
    file: ./data/password.txt
