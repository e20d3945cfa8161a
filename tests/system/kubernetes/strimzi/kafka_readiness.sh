#!/bin/bash
# Stands in for the readiness probe of Strimzi's image. Kafka runs without the agent here, so its port counts.
set -eu
roles=$(grep '^process.roles=' /tmp/strimzi.properties)
if [[ $roles != *broker* ]]; then
    grep -q ':2382 [0:]* 0A' /proc/net/tcp /proc/net/tcp6
elif [[ $(readlink /proc/1/exe) = */tini ]]; then
    grep -q ':2383 [0:]* 0A' /proc/net/tcp /proc/net/tcp6
else
    curl --silent --fail http://127.0.0.1:8080/v1/ready/
fi
