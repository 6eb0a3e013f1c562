services:
  jellyfin:
    image: jellyfin/jellyfin
    user: 1000:1000
    volumes:
      - config:/config
      - type: bind
        source: /mnt/media
        target: /media
        bind:
          propagation: rshared
      - ../shared:/shared:ro
    ports:
      - 8096:8096
      - 7359:7359/udp
  sonarr:
    image: linuxserver/sonarr:4.0.8
    environment: [PUID=1000, PGID=1000, TZ=Etc/UTC]
    volumes: ["/mnt/media/tv:/tv", "sonarr:/config", "/downloads"]
volumes:
  config:
  sonarr:
