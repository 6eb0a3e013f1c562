services:
  app:
    image: registry.rocket.chat/rocketchat/rocket.chat:6.10
    environment:
      MONGO_URL: "mongodb://mongo:27017/rocketchat?replicaSet=rs0"
      ROOT_URL: ${ROOT_URL:-http://localhost}
      PORT: 3000
    ports: ["3000:3000"]
    depends_on: [mongo]
  mongo:
    image: docker.io/bitnami/mongodb:6.0
    volumes: ["mongo:/bitnami/mongodb"]
    environment:
      MONGODB_REPLICA_SET_MODE: primary
      ALLOW_EMPTY_PASSWORD: "yes"
volumes:
  mongo: {driver: local}
