services:
  caddy:
    image: caddy:2
    ports:
      - "21080:80"
      - "21443:443"
      - "21443:443/udp"
    volumes:
      - data:/data
      - config:/config
    configs:
      - caddyfile
    command: caddy run --config /caddyfile --adapter caddyfile
configs:
  caddyfile:
    file: data/nginx.conf
volumes:
  data:
  config:
