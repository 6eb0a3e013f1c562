x-service: &service
  environment:
    SPRING_PROFILES_ACTIVE: swarm
    JAVA_TOOL_OPTIONS: -XX:MaxRAMPercentage=75.0
  deploy: &deploy
    replicas: 2
    update_config: &rolling
      order: start-first
      failure_action: rollback
    resources:
      limits:
        memory: 768M
        cpus: "1.5"
services:
  gateway:
    <<: *service
    image: example/gateway:1.0.0
    ports: [13080:8080]
  orders:
    <<: *service
    image: example/orders:1.0.0
    deploy:
      <<: *deploy
      replicas: 3
  customers:
    <<: *service
    image: example/customers:1.0.0
    deploy:
      <<: *deploy
      labels: {tier: backend}
  zipkin:
    image: openzipkin/zipkin
