#!/bin/bash
# A broker's readiness probe. After a start it also waits until the broker's replicas are in sync,
# so that rollouts and drains pause for as long as that takes.
# shellcheck source=packaging/helm/vltava/scripts/common.sh
source /chart/common.sh

is_ready || exit
# Only once: later lag must not take brokers out of the bootstrap Service.
[[ ! -e $generated/caught-up ]] || exit 0

id=$(node_id)
if [[ -d /mnt/users && $id == 0 && ! -e $generated/users-applied ]]; then
  die "The users of auth.usersSecret are not applied yet; if this persists, see the pod's log"
fi
partitions=$(timeout 15 /chart/admin.sh topics --describe --under-replicated-partitions) ||
  die "Failed to list the under-replicated partitions"
# A partition without a leader does not match: nobody can catch up with it.
pattern=$'Topic: ([^\t]+)\tPartition: ([0-9]+)\tLeader: [0-9]+\tReplicas: ([0-9,]+)\tIsr: ([0-9,]*)(\tAdding Replicas: ([0-9,]*))?'
while IFS= read -r line; do
  [[ $line =~ $pattern ]] || continue
  if [[ ,${BASH_REMATCH[3]}, == *,$id,* && ,${BASH_REMATCH[4]},${BASH_REMATCH[6]}, != *,$id,* ]]; then
    die "The replica of ${BASH_REMATCH[1]}-${BASH_REMATCH[2]} is not in sync yet"
  fi
done <<< "$partitions"
touch "$generated/caught-up"
