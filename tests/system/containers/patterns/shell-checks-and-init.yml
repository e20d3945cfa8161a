# Health checks that need a shell, and init containers of the broker's image.
services:
  kafka:
    image: confluentinc/cp-kafka
    hostname: kafka
    ports: ["9092:9092"]
    environment:
      KAFKA_ADVERTISED_LISTENERS: PLAINTEXT://kafka:29092,HOST://localhost:9092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: PLAINTEXT:PLAINTEXT,HOST:PLAINTEXT
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
      VLTAVA_HTTP_LISTENER: 0.0.0.0:9644
    healthcheck:
      test: >-
        nc -z kafka 29092 && kafka-broker-api-versions --bootstrap-server=localhost:9092 > /dev/null
        && curl -fs localhost:9644/metrics > /dev/null
  topics:
    image: confluentinc/cp-kafka
    depends_on: [kafka]
    command: >-
      bash -c 'cub kafka-ready -b kafka:29092 1 60 && dub wait kafka 29092 5 &&
      kafka-topics --create --topic users --partitions 3 --bootstrap-server kafka:29092 &&
      echo ada | kafka-console-producer --bootstrap-server kafka:29092 -topic users'
  reader:
    image: confluentinc/cp-kafka
    depends_on: {topics: {condition: service_completed_successfully}}
    entrypoint: [/bin/sh, -c]
    command: ["kafka-console-consumer --bootstrap-server kafka:29092 --topic users --from-beginning --max-messages 1"]
  offsets:
    image: confluentinc/cp-kafka
    depends_on: {topics: {condition: service_completed_successfully}}
    command: kafka-run-class kafka.tools.GetOffsetShell --bootstrap-server kafka:29092 --topic users --time -2
  too-few:
    image: confluentinc/cp-kafka
    depends_on: {kafka: {condition: service_healthy}}
    command: cub kafka-ready 2 1 --bootstrap_broker_list=kafka:29092
x-test:
  prints: {reader: [ada], offsets: ["users:0:0", "users:1:0", "users:2:0"]}
  fails: {too-few: "Kafka at kafka:29092 is not ready after 1 s"}
