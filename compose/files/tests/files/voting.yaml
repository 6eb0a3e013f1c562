version: "3"
services:
  redis:
    image: redis:alpine
    networks: [frontend]
  db:
    image: postgres:15-alpine
    networks: [backend]
    volumes: ["db-data:/var/lib/postgresql/data"]
    deploy:
      placement:
        constraints: [node.role == manager]
  vote:
    image: example/vote:before
    ports: ["20000:80"]
    networks: [frontend]
    depends_on: [redis]
    deploy:
      replicas: 2
      update_config:
        parallelism: 2
  worker:
    image: example/vote-worker
    networks: [frontend, backend]
    deploy:
      mode: replicated
      replicas: 1
      labels: [APP=VOTING]
      restart_policy:
        condition: on-failure
        delay: 10s
        max_attempts: 3
        window: 120s
networks:
  frontend:
  backend:
volumes:
  db-data:
