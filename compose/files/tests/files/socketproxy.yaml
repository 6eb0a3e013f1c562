services:
  socket-proxy:
    image: tecnativa/docker-socket-proxy:0.2
    environment: {NODES: 1, SERVICES: 1, TASKS: 1, NETWORKS: 1, POST: 0}
    volumes: [ /var/run/docker.sock:/var/run/docker.sock:ro ]
    networks: [ socket ]
    deploy: {placement: {constraints: [ node.role == manager ]}}
  autoscaler:
    image: example/autoscaler@sha256:bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb
    environment:
      DOCKER_HOST: tcp://socket-proxy:2375
    networks: [ socket ]
networks:
  socket: {driver: overlay, internal: true, attachable: false, name: "socket-${STAGE:-prod}"}
