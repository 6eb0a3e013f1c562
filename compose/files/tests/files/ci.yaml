services:
  server:
    image: woodpeckerci/woodpecker-server:v2
    ports:
      - 9000:8000
    environment:
      - WOODPECKER_OPEN=true
      - WOODPECKER_HOST=${WOODPECKER_HOST:-https://ci.example.com}
      - WOODPECKER_AGENT_SECRET=${AGENT_SECRET:-$$ecret}
  agent:
    image: woodpeckerci/woodpecker-agent:v2
    command: agent
    restart: unless-stopped
    environment:
      - WOODPECKER_SERVER=server:9000
      - WOODPECKER_MAX_WORKFLOWS=4
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock
      - agent:/etc/woodpecker
    deploy:
      mode: global
volumes:
  agent:
