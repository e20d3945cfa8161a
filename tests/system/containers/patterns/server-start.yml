# The commands of Kafka's quick start, as they are given to Strimzi's image, with a file and an override that only they know.
services:
  kafka:
    image: apache/kafka
    hostname: kafka
    ports: ["7092:7092"]
    command:
      - sh
      - -c
      - |
        sed -i s/9092/7092/ config/server.properties
        bin/kafka-storage.sh format -t "$$(bin/kafka-storage.sh random-uuid)" -c config/server.properties
        bin/kafka-server-start.sh config/server.properties --override group.initial.rebalance.delay.ms=0
x-test:
  listeners: PLAINTEXT://localhost:7092
  prints: {kafka: [Kafka Server started]}
  run:
    - {service: kafka, command: "ls /var/lib/kafka/data/kraft-combined-logs", prints: meta.properties}
