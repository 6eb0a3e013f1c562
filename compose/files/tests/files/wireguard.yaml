services:
  wireguard:
    image: lscr.io/linuxserver/wireguard:latest
    cap_add: [NET_ADMIN, SYS_MODULE]
    environment:
      - PUID=1000
      - PEERS=laptop,phone
      - ALLOWEDIPS=0.0.0.0/0
    volumes:
      - type: bind
        source: /lib/modules
        target: /lib/modules
        read_only: true
    ports:
      - 51820:51820/udp
    sysctls:
      net.ipv4.conf.all.src_valid_mark: 1
