# Three nodes, each broker and controller: docker compose -f config/docker-compose.cluster.yml up -d
# Programs on this machine find them at localhost:9092, 9192 and 9292, other containers of this file at
# kafka-1:19092 and so on. Any one node may fail.
# For the schema registry, set VLTAVA_REGISTRY_LISTENER: ":8081" and publish that port.
services:
  kafka-1:
    image: vltava
    build: ..
    hostname: kafka-1
    read_only: true
    restart: unless-stopped
    stop_grace_period: 60s
    ports:
      - "127.0.0.1:9092:9092"
    volumes:
      - data-1:/var/lib/kafka/data
    environment:
      CLUSTER_ID: Yw3nqZ5sQ5uW7d0hTz1kJg
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENERS: INSIDE://:19092,OUTSIDE://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka-1:19092,OUTSIDE://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE

  kafka-2:
    image: vltava
    # kafka-1 builds the image.
    pull_policy: never
    hostname: kafka-2
    read_only: true
    restart: unless-stopped
    stop_grace_period: 60s
    ports:
      - "127.0.0.1:9192:9092"
    volumes:
      - data-2:/var/lib/kafka/data
    environment:
      CLUSTER_ID: Yw3nqZ5sQ5uW7d0hTz1kJg
      KAFKA_NODE_ID: 2
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENERS: INSIDE://:19092,OUTSIDE://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka-2:19092,OUTSIDE://localhost:9192
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE

  kafka-3:
    image: vltava
    # kafka-1 builds the image.
    pull_policy: never
    hostname: kafka-3
    read_only: true
    restart: unless-stopped
    stop_grace_period: 60s
    ports:
      - "127.0.0.1:9292:9092"
    volumes:
      - data-3:/var/lib/kafka/data
    environment:
      CLUSTER_ID: Yw3nqZ5sQ5uW7d0hTz1kJg
      KAFKA_NODE_ID: 3
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_LISTENERS: INSIDE://:19092,OUTSIDE://:9092,CONTROLLER://:9093
      KAFKA_ADVERTISED_LISTENERS: INSIDE://kafka-3:19092,OUTSIDE://localhost:9292
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT
      KAFKA_INTER_BROKER_LISTENER_NAME: INSIDE

volumes:
  data-1:
  data-2:
  data-3:
