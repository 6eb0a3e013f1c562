version: "3.7"
services:
  traefik:
    image: traefik:v3.1
    command:
      - --providers.swarm.endpoint=unix:///var/run/docker.sock
      - --providers.swarm.exposedbydefault=false
      - --entrypoints.web.address=:80
      - --entrypoints.websecure.address=:443
      - --certificatesresolvers.le.acme.email=ops@example.com
      - --certificatesresolvers.le.acme.tlschallenge=true
      - --metrics.prometheus=true
    ports:
      - target: 80
        published: 80
        mode: host
      - target: 443
        published: 443
        mode: host
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock:ro
      - certificates:/letsencrypt
    networks:
      - proxy
    deploy:
      mode: global
      placement:
        constraints:
          - node.role == manager
      labels:
        traefik.enable: "true"
        traefik.http.routers.dashboard.rule: Host(`traefik.example.com`)
        traefik.http.routers.dashboard.service: api@internal
        traefik.http.middlewares.auth.basicauth.users: "admin:$$2y$$05$$abcdefghijklmnopqrstuv"
  whoami:
    image: traefik/whoami
    networks: [proxy]
    deploy:
      replicas: 2
      labels:
        - "traefik.enable=true"
        - "traefik.http.routers.whoami.rule=Host(`whoami.example.com`)"
volumes:
  certificates:
networks:
  proxy:
    external:
      name: proxy
