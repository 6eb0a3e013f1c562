# Redis rewrites its own configuration.
services:
  redis:
    image: ${IMAGE}
    command: redis-server /data/redis.conf
    restart: always
    environment:
      RELEASE: ${RELEASE}
    volumes: ["./data:/data"]
