services:
  web:
    image: example/web:2
    command: [serve, --port, "8080", --workers, "4"]
    environment:
      LEVEL: warning
      DEBUG: "0"
    ports:
      - "9443:8443"
    labels:
      team: shop
    deploy:
      replicas: 5
      resources:
        limits:
          cpus: "2"
  worker:
    image: example/worker:2
