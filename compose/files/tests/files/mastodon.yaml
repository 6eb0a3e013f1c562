x-mastodon: &mastodon
  image: ghcr.io/mastodon/mastodon:v4.2.10
  env_file: data/app.env
  networks: [internal, external]
  volumes:
    - media:/mastodon/public/system
  logging: &logging
    driver: json-file
    options:
      max-size: "10m"
      max-file: "3"
services:
  db:
    image: postgres:14-alpine
    networks: [internal]
    healthcheck:
      test: pg_isready -U postgres
    environment:
      POSTGRES_HOST_AUTH_METHOD: trust
    logging: *logging
  redis:
    image: redis:7-alpine
    networks: [internal]
    healthcheck:
      test: ["CMD", "redis-cli", "ping"]
      interval: 30s
      start_period: 5s
  web:
    <<: *mastodon
    command: bundle exec puma -C config/puma.rb
    ports: ["5000:3000"]
  streaming:
    <<: *mastodon
    command: node ./streaming
    ports: ["6000:4000"]
  sidekiq:
    <<: *mastodon
    command: bundle exec sidekiq -c 25
    env_file:
      - data/app.env
      - data/worker.env
    deploy: {replicas: 2}
networks:
  external:
  internal:
    internal: true
volumes:
  media:
