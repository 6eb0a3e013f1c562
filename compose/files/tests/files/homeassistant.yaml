services:
  homeassistant:
    image: ghcr.io/home-assistant/home-assistant:stable
    volumes:
      - ./config:/config
      - /run/dbus:/run/dbus:ro
    networks: [hostnet]
    environment:
      TZ: Europe/Berlin
    deploy:
      placement:
        constraints: [node.labels.zigbee == true]
  mosquitto:
    image: eclipse-mosquitto:2
    ports: ["1883:1883", "9001:9001"]
    configs:
      - source: mosquitto
        target: /mosquitto/config/mosquitto.conf
networks:
  hostnet:
    external: true
    name: host
configs:
  mosquitto: {file: ./data/nginx.conf}
