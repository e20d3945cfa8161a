apiVersion: kafka.strimzi.io/v1
kind: KafkaUser
metadata: {name: shop}
spec:
  authentication: {type: scram-sha-512}
  authorization:
    type: simple
    acls:
      - resource: {type: topic, name: orders}
        operations: [Read, Write]
