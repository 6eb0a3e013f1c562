services:
  sonarqube:
    image: sonarqube:10-community
    sysctls:
      - net.ipv4.ip_local_port_range=1024 65000
      - net.ipv4.tcp_syncookies=0
    ulimits:
      nofile: {soft: 131072, hard: 131072}
      nproc: 8192
    oom_score_adj: -500
    volumes:
      - data:/opt/sonarqube/data
      - type: tmpfs
        target: /opt/sonarqube/temp
        tmpfs:
          size: 268435456
    ports: ["24000:9000"]
volumes: {data: {}}
