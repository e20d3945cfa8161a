# One node: docker compose -f config/docker-compose.yml up -d
# Programs on this machine find it at localhost:9092, other containers of this file at kafka:19092.
# The variables are those of Apache's image; docs/container.md has the others.
# For the schema registry, set VLTAVA_REGISTRY_LISTENER: ":8081" and publish that port.
services:
  kafka:
    image: vltava
    build: ..
    hostname: kafka
    read_only: true
    restart: unless-stopped
    stop_grace_period: 60s
    ports:
      - "127.0.0.1:9092:9092"
    volumes:
      - data:/var/lib/kafka/data
    environment:
      CLUSTER_ID: uJ6tQ1mRT0a2cXkz5b8nLw
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:9093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENERS: INSIDE://:19092,OUTSIDE://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka:19092,OUTSIDE://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE

volumes:
  data:
