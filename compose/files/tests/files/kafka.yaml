x-kafka: &kafka
  image: apache/kafka:3.8.0
  networks:
    - kafka
x-environment: &environment
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093
  KAFKA_LOG_RETENTION_HOURS: 168
  KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 2
services:
  kafka-1:
    <<: *kafka
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
    volumes: [kafka-1:/var/lib/kafka/data]
  kafka-2:
    <<: *kafka
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
    volumes: [kafka-2:/var/lib/kafka/data]
  ui:
    image: provectuslabs/kafka-ui
    environment: [KAFKA_CLUSTERS_0_BOOTSTRAPSERVERS=kafka-1:9092, DYNAMIC_CONFIG_ENABLED=true]
    ports: [8080]
    networks: {kafka: {}, default: }
networks:
  kafka:
    attachable: true
    driver_opts:
      encrypted: ""
volumes:
  kafka-1:
  kafka-2:
