# A typical stack. The port is in host mode because the ingress mesh needs IPVS, which test machines may lack.
services:
  proxy:
    image: 127.0.0.1:1/busybox:latest
    command:
      - /traefik
      - --providers.swarm.exposedbydefault=false
      - --providers.swarm.refreshseconds=1
      - --providers.providersthrottleduration=100ms
      - --entrypoints.web.address=:80
      - --log.level=WARN
      - --global.checknewversion=false
    ports:
      - { target: 80, published: 80, mode: host }
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock:ro
      - /var/lib/traefik:/traefik:ro
    deploy:
      mode: global
      placement:
        constraints: [node.role == manager]
  web:
    image: 127.0.0.1:1/busybox:latest
    command: [httpd, -f, -p, "8080", -h, /etc]
    stop_signal: SIGKILL
    deploy:
      replicas: 1
      labels:
        traefik.enable: "true"
        traefik.http.routers.web.rule: PathPrefix(`/`)
        traefik.http.middlewares.name.replacepath.path: /hostname
        traefik.http.routers.web.middlewares: name
        traefik.http.services.web.loadbalancer.server.port: "8080"
  db:
    image: 127.0.0.1:1/busybox:latest
    command: [sleep, "3600"]
    stop_signal: SIGKILL
    volumes:
      - data:/data
    deploy:
      placement:
        constraints: [node.labels.db == true]
volumes:
  data:
