services:
  server:
    image: ghcr.io/immich-app/immich-server:${IMMICH_VERSION:-release}
    volumes:
      - ${UPLOAD_LOCATION:-/srv/photos}:/usr/src/app/upload
      - /etc/localtime:/etc/localtime:ro
    ports:
      - 2283:3001
    environment:
      DB_HOSTNAME: database
      DB_PASSWORD: ${DB_PASSWORD?a password is needed}
  machine-learning:
    image: ghcr.io/immich-app/immich-machine-learning:${IMMICH_VERSION:-release}
    volumes: [models:/cache]
    deploy:
      placement:
        preferences:
          - spread: node.labels.gpu
          - spread: node.labels.zone
  database:
    image: docker.io/tensorchord/pgvecto-rs:pg14-v0.2.0
    command: >-
      postgres
      -c shared_preload_libraries=vectors.so
      -c 'search_path="$$user", public, vectors'
      -c max_wal_size=2GB
volumes: {models: }
