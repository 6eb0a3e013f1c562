# Nothing listens at the registry of the image, so pulls fail at once and the local copy is used.
version: "3.8"
services:
  web:
    image: 127.0.0.1:1/test
    hostname: "{{.Node.Hostname}}"
    command: httpd -f -h /etc
    stop_signal: SIGKILL
    networks: [private]
    ports: ["8080:80"]
    deploy:
      mode: global
  # Uses the socket as Traefik does, without being root, and records the status of each answer.
  poller:
    image: 127.0.0.1:1/test
    user: "1000:${DOCKER_GID}"
    command:
      - sh
      - -c
      - |
        exec curl -s -m 120 --rate 20/m -H 'Connection: close' -w '%{stderr}%{http_code}\n' \
          --unix-socket /var/run/docker.sock 'http://docker/services?poll=[1-100000]' > /dev/null 2>> /log/polls
    stop_signal: SIGKILL
    networks: [private]
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock:ro
      - /var/log/poller:/log
    deploy:
      placement:
        constraints: [node.role==manager]
networks:
  private:
    driver_opts:
      encrypted: ""
