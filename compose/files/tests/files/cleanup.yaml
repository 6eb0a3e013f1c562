services:
  prune:
    image: docker:27-cli
    command: ["docker", "system", "prune", "--force", "--filter", "until=48h"]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock"]
    deploy:
      mode: global-job
