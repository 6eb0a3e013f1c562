# Skep in a container: docker build -f deploy/container/Dockerfile -t skep .
FROM rust:1.100-bookworm AS build
WORKDIR /src
COPY . .
RUN cargo build --profile dist --locked --bin skepd --bin skep

FROM debian:bookworm-slim
# skepd and skep verify the certificates of registries when they look up images. restic makes the backups, and
# needs ssh for SFTP.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates openssh-client restic \
    && rm -rf /var/lib/apt/lists/*
COPY --from=build /src/target/dist/skepd /src/target/dist/skep /usr/local/bin/
COPY LICENSE /usr/local/share/doc/skep/LICENSE
VOLUME /var/lib/skep
EXPOSE 2377
STOPSIGNAL SIGTERM
# Healthy: the daemon answers and is not in state error. One that waits to join or to be unlocked is healthy too.
HEALTHCHECK --interval=10s --timeout=5s --start-period=10s \
    CMD skep --timeout 4s status --format '{{.LocalNodeState}}' | grep -qvx error
ENTRYPOINT ["skepd"]
