#!/bin/bash
# The command of a pod of Strimzi's operator; see docs/strimzi.md.
set -eu

if compgen -G '/var/lib/kafka/data*/vltava-hold' > /dev/null; then
    echo "This node is on hold. To start it, run in this pod: vltava-hold off"
    # vltava-hold recognizes this state by the name of the process.
    # shellcheck disable=SC2016
    exec -a vltava-holding bash -c '
        trap "exit 0" TERM
        while compgen -G "/var/lib/kafka/data*/vltava-hold" > /dev/null; do sleep 0.5; done
        exec "$0"' "$0"
fi

# Users' placeholders and system properties may rely on these two.
export STRIMZI_BROKER_ID=${HOSTNAME##*-}
if [ -n "${STRIMZI_JAVA_SYSTEM_PROPERTIES:-}" ]; then
    export KAFKA_OPTS="${KAFKA_OPTS:-} $STRIMZI_JAVA_SYSTEM_PROPERTIES"
fi
exec /opt/kafka/bin/vltava container --strimzi
