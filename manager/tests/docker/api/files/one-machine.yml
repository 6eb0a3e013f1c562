version: "3.9"

x-service: &service
  image: ${IMAGE}
  command: ["sh", "-c", "echo started; exec sleep 1000000"]
  stop_grace_period: 0s
  networks: [low]

services:
  proxy:
    <<: *service
    deploy:
      mode: global
      placement:
        constraints: ["node.role == manager"]

  db:
    <<: *service
    networks: [shared]
    logging:
      options:
        max-size: 1m
    deploy:
      placement:
        constraints: ["node.labels.disk == ssd"]

  idle:
    <<: *service
    deploy:
      placement:
        constraints: ["node.role == worker"]

networks:
  low:
    external: true
  shared:
    external: true
