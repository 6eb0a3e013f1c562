# nginx on the host's network serves a folder of one machine, after a step has written its index.
services:
  web:
    image: ${IMAGE}
    command: nginx
    restart: always
    network_mode: host
    pre_start:
      - command: [sh, -c, "echo release ${RELEASE} >> /archive/index.html"]
    volumes:
      - ./nginx.conf:/etc/nginx/nginx.conf:ro
      - /var/lib/archive:/archive
