services:
  redis:
    image: redis:7
    command: redis-server --appendonly yes --save 60 1
    volumes:
      - type: volume
        source: redis
        target: /data
        volume:
          nocopy: true
    sysctls:
      net.core.somaxconn: 1024
    ulimits:
      nofile:
        soft: 65536
        hard: 65536
  sentinel:
    image: redis:7
    entrypoint: /bin/sh -c
    command:
      - "exec redis-sentinel /etc/sentinel.conf"
    configs:
      - source: sentinel
        target: /etc/sentinel.conf
    deploy:
      replicas: 3
      endpoint_mode: dnsrr
      placement:
        max_replicas_per_node: 1
        preferences:
          - spread: node.labels.zone
configs:
  sentinel:
    file: ./data/nginx.conf
    labels:
      purpose: sentinel
volumes:
  redis:
    labels:
      - backup=daily
