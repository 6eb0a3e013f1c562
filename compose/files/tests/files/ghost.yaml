services:
  blog:
    image: ghost:5-alpine
    environment:
      url: https://blog.example.com
      database__client: mysql
      database__connection__host: mysql
      NODE_ENV: production
    volumes:
      - ghost:/var/lib/ghost/content
    deploy:
      labels:
        - traefik.enable=true
        - traefik.http.routers.blog.rule=Host(`blog.example.com`)
        - traefik.http.routers.blog.tls.certresolver=le
        - traefik.http.services.blog.loadbalancer.server.port=2368
    networks: [proxy, default]
  mysql:
    image: mysql:8.4
    volumes:
      - type: volume
        source: mysql
        target: /var/lib/mysql
networks:
  proxy:
    external: true
volumes:
  ghost:
    driver: local
    driver_opts:
      type: nfs
      o: addr=10.0.0.5,rw,nfsvers=4
      device: ":/exports/ghost"
  mysql:
