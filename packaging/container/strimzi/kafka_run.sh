#!/bin/bash
# The command of a pod of Strimzi's operator; see docs/strimzi.md.
set -eu

# The volume outlasts the container.
LAST_START=/tmp/vltava-started
# More than the kubelet's longest back-off.
CRASH_LOOP_SECONDS=400

# hold SECONDS: waits at least that long, and then starts this script again.
hold() {
    rm -f $LAST_START
    # vltava-hold recognizes this state by the name of the process.
    # shellcheck disable=SC2016
    exec -a vltava-holding bash -c '
        trap "exit 0" TERM
        while [ $SECONDS -lt "$1" ] || compgen -G "/var/lib/kafka/data*/vltava-hold" > /dev/null; do sleep 0.5; done
        exec "$0"' "$0" "$1"
}

if compgen -G '/var/lib/kafka/data*/vltava-hold' > /dev/null; then
    echo "This node is on hold. To start it, run in this pod: vltava-hold off"
    hold 0
fi

# A node that exits at once leaves no time for `kubectl exec`, and that is when offline tools are needed.
if [ -e $LAST_START ] && [ $((EPOCHSECONDS - $(stat --format=%Y $LAST_START))) -lt $CRASH_LOOP_SECONDS ]; then
    echo "The node has exited, and starts again in 5 seconds. For offline tools, run in this pod: vltava-hold on"
    hold 5
fi
touch $LAST_START || true

# Users' placeholders and system properties may rely on these two.
export STRIMZI_BROKER_ID=${HOSTNAME##*-}
if [ -n "${STRIMZI_JAVA_SYSTEM_PROPERTIES:-}" ]; then
    export KAFKA_OPTS="${KAFKA_OPTS:-} $STRIMZI_JAVA_SYSTEM_PROPERTIES"
fi
exec /opt/kafka/bin/vltava container --strimzi
