# Redis with its data in an anonymous volume, an override file, and a profile that is not active.
services:
  redis:
    image: ${IMAGE}
    command: redis-server --dir /data --appendonly yes --appendfsync always
    restart: always
    volumes: [/data]
  debug:
    image: ${IMAGE}
    privileged: true
    profiles: [debug]
