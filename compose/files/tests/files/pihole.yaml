services:
  pihole:
    image: pihole/pihole:2024.07.0
    ports:
      - target: 53
        published: 53
        protocol: udp
        mode: host
      - target: 53
        published: 53
        protocol: tcp
        mode: host
      - "8053:80"
    cap_add:
      - net_admin
      - CAP_SYS_NICE
    dns:
      - 127.0.0.1
      - 9.9.9.9
    environment:
      TZ: Europe/London
      WEBPASSWORD_FILE: webpassword
    secrets: [webpassword]
secrets:
  webpassword: {file: ./data/password.txt}
