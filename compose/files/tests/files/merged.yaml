services:
  web:
    image: example/web:1
    command: serve --port 8080
    environment:
      - LEVEL=info
      - REGION=eu
    ports:
      - "11080:8080"
    volumes:
      - cache:/cache
    labels:
      tier: web
    deploy:
      replicas: 1
      resources:
        limits:
          memory: 128M
networks:
  default:
    driver_opts:
      encrypted: ""
volumes:
  cache:
