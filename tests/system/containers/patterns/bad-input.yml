# Each exits with one line that has the cause and the fix.
x-prepared: &prepared
  image: vltava
  depends_on: {prepare: {condition: service_completed_successfully}}
services:
  prepare:
    image: vltava
    user: root
    volumes: ["of-1001:/a", "closed:/b"]
    command: sh -c 'chown 1001 /a && chmod 700 /b'
  root-volume:
    image: vltava
    volumes: ["./missing:/var/lib/kafka/data"]
  read-only-volume:
    image: vltava
    volumes: ["data:/var/lib/kafka/data:ro"]
  no-new-privileges:
    <<: *prepared
    security_opt: ["no-new-privileges:true"]
    volumes: ["of-1001:/bitnami/kafka"]
  chosen-user:
    <<: *prepared
    user: "2000"
    volumes: ["of-1001:/bitnami/kafka"]
  closed-configuration:
    <<: *prepared
    volumes: ["closed:/mnt/shared/config"]
  missing-configuration:
    image: vltava
    volumes: ["empty:/mnt/shared/config/server.properties"]
  missing-secret:
    image: vltava
    environment: {KAFKA_SSL_CLIENT_AUTH_FILE: /run/secrets/missing}
  two-roles:
    image: vltava
    environment:
      NODE_ID: 1
      NODE_ROLE: broker
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@localhost:9093
  failing-command:
    image: vltava
    environment: {KAFKA_NODE_ID_COMMAND: exit 3}
  malformed-topics:
    image: vltava
    environment: {KAFKA_CREATE_TOPICS: orders}
  removed-line:
    image: vltava
    environment: {KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND: "true"}
    command: >-
      sh -c 'cd /etc/confluent/docker && ./configure && sed -i /^allow/d /etc/kafka/kafka.properties && ./launch'
  zookeeper-service:
    image: vltava
    command: bin/zookeeper-server-start.sh config/zookeeper.properties
x-test:
  fails:
    root-volume: "belongs to user 0 and has mode 755. To fix it, run chown -R 1000"
    read-only-volume: "read-only file system: mount a writable volume on /var/lib/kafka/data"
    no-new-privileges: 'run the container as that user (user: "1001")'
    chosen-user: "user 2000 cannot write the log directory /bitnami/kafka/data"
    closed-configuration: "cannot check for /mnt/shared/config/server.properties"
    missing-configuration: "server.properties is a directory or a broken link"
    missing-secret: "KAFKA_SSL_CLIENT_AUTH_FILE: /run/secrets/missing"
    two-roles: "NODE_ROLE=broker set conflicting values for process.roles"
    failing-command: "KAFKA_NODE_ID_COMMAND exited with 3"
    malformed-topics: "NAME:PARTITIONS:REPLICAS"
    removed-line: "unset KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND"
    zookeeper-service: "For a ZooKeeper service, use a ZooKeeper image"
