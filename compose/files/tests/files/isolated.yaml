services:
  api:
    image: example/api
    networks:
      edge:
      private:
        aliases: [api.internal]
        driver_opts:
          com.docker.network.endpoint.priority: 10
  db:
    image: postgres:16
    networks: [private]
networks:
  edge:
    driver: overlay
    labels:
      zone: dmz
  private:
    driver: overlay
    internal: true
    driver_opts:
      encrypted: "true"
    ipam:
      config:
        - subnet: 172.28.0.0/16
  unused:
    driver: overlay
