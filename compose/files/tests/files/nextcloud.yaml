x-app: &app
  image: nextcloud:29-apache
  volumes:
    - html:/var/www/html
    - data:/var/www/html/data:rw
  environment:
    - POSTGRES_HOST=db
    - REDIS_HOST=redis
    - NEXTCLOUD_TRUSTED_DOMAINS=cloud.example.com files.example.com
    - PHP_UPLOAD_LIMIT=10G
services:
  app:
    <<: *app
    ports:
      - published: 22080
        target: 80
        mode: ingress
        protocol: tcp
  cron:
    <<: *app
    entrypoint: /cron.sh
  db:
    image: postgres:15
    environment: {POSTGRES_HOST_AUTH_METHOD: trust}
    volumes: ["db:/var/lib/postgresql/data"]
  redis:
    image: redis:alpine
    command: >
      redis-server
      --maxmemory 128mb
      --maxmemory-policy allkeys-lru
volumes: {html: , data: , db: }
