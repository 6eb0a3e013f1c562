version: '3.7'
services:
  consul:
    image: hashicorp/consul:1.19
    networks:
      - consul
    environment:
      - CONSUL_BIND_INTERFACE=eth0
      - 'CONSUL_LOCAL_CONFIG={"leave_on_terminate": true, "skip_leave_on_interrupt": false}'
    command: agent -server -ui -client 0.0.0.0 -bootstrap-expect 3 -retry-join tasks.consul
    deploy:
      replicas: 3
      endpoint_mode: vip
      update_config:
        parallelism: 1
        delay: 60s
      rollback_config:
        parallelism: 1
        delay: 30s
        failure_action: continue
        monitor: 1m
        max_failure_ratio: 0.5
networks:
  consul:
    driver: overlay
    driver_opts:
      com.docker.network.driver.mtu: 1400
    ipam:
      driver: default
      config:
        - subnet: 10.77.8.0/24
