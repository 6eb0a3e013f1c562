services:
  nats:
    image: nats:2.10-alpine
    command: ["-js", "-sd", "/data", "-m", "8222", "--cluster_name", "main", "--cluster", "nats://0.0.0.0:6222", "--routes", "nats://tasks.nats:6222"]
    ports:
      - "4222:4222"
    networks:
      bus:
        aliases: [broker, events]
    tmpfs: []
    deploy:
      replicas: 3
      resources:
        limits:
          pids: 200
          memory: 256m
networks:
  bus:
    name: message-bus
