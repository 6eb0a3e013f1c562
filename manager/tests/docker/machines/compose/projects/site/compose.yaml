# nginx with a bound configuration, a folder of pages, and a file of passwords.
services:
  web:
    image: ${IMAGE}
    container_name: homepage
    command: nginx
    restart: unless-stopped
    volumes:
      - ./nginx.conf:/etc/nginx/nginx.conf:ro
      - ./html:/usr/share/nginx/html:ro
      - ./.htpasswd:/etc/nginx/.htpasswd:ro
    deploy: { endpoint_mode: dnsrr }
  visitor:
    image: ${IMAGE}
    command: sleep 9999
    init: true
    depends_on: [web]
