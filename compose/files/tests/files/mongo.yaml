services:
  mongo:
    image: mongo:7
    hostname: "{{.Service.Name}}-{{.Task.Slot}}"
    command: mongod --replSet rs0 --bind_ip_all --keyFile /run/secrets/keyfile
    networks:
      - data
    deploy:
      mode: replicated
      replicas: 3
      update_config:
        parallelism: 1
        delay: 30s
        order: stop-first
        monitor: 20s
        failure_action: pause
      restart_policy:
        condition: on-failure
        delay: 5s
        max_attempts: 10
        window: 2m
    secrets: [keyfile]
  express:
    image: mongo-express
    environment:
      - ME_CONFIG_MONGODB_URL=mongodb://mongo:27017/?replicaSet=rs0
      - ME_CONFIG_BASICAUTH=false
    ports:
      - 8081:8081
    networks:
      data:
      front:
        aliases:
          - mongo-ui
networks:
  data:
    driver: overlay
    internal: true
  front:
secrets:
  keyfile:
    file: ./data/password.txt
