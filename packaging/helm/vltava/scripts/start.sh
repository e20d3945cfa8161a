#!/bin/bash
# Completes server.properties for this pod, and becomes the node.
# shellcheck source=packaging/helm/vltava/scripts/common.sh
source /chart/common.sh
set -e
trap 'exit 143' TERM

id=$(node_id)
host=$CHART_POD.$CHART_DOMAIN
server=$generated/server.properties client=$generated/client.properties
# These outlive a container.
rm -f "$generated/caught-up" "$generated/users-applied"

[[ -w $data ]] || die "$data is not writable by user $UID:" \
  "set podSecurityContext.fsGroup, or change the owner of the volume"
# With other voters, new nodes could form a second quorum beside the one on this volume.
if [[ -e $data/kafka/meta.properties && -s $data/quorum ]]; then
  quorum=$(< "$data/quorum")
  [[ $quorum == "$CHART_QUORUM" ]] || die "This volume belongs to a cluster with" \
    "roles=${quorum%-*} and controller.replicas=${quorum#*-}: restore these values, or delete" \
    "the release's PersistentVolumeClaims to start without data"
else
  echo "$CHART_QUORUM" > "$data/quorum"
fi

roles=$CHART_ROLE listeners=() advertised=()
if [[ $CHART_QUORUM == combined-* ]] && ((id < ${CHART_QUORUM#*-})); then roles=broker,controller; fi
if [[ $roles == *broker* ]]; then
  listeners+=(INTERNAL://:9091 CLIENT://:9092)
  advertised+=("INTERNAL://$host:9091" "CLIENT://$host:9092")
fi
if [[ $roles == *controller* ]]; then
  listeners+=(CONTROLLER://:9093)
  advertised+=("CONTROLLER://$host:9093")
fi
if [[ -v CHART_FIRST_NODE_PORT || -v CHART_EXTERNAL_PORT ]]; then
  external=${CHART_EXTERNAL_HOST:-$(< "$generated/external-host")}
  [[ $external != *:* ]] || external="[$external]"
  listeners+=(EXTERNAL://:9094)
  advertised+=("EXTERNAL://${external//'{id}'/$id}:${CHART_EXTERNAL_PORT:-$((CHART_FIRST_NODE_PORT + id))}")
fi

cat /mnt/properties/server.properties > "$server"
(
  IFS=,
  echo "node.id=$id"
  echo "process.roles=$roles"
  echo "listeners=${listeners[*]}"
  echo "advertised.listeners=${advertised[*]}"
  [[ ! -e $generated/rack ]] || echo "broker.rack=$(< "$generated/rack")"
) >> "$server"
echo "security.protocol=$CHART_NODE_PROTOCOL" > "$client"

# A node sees a limit, but not a request, and a pod above its request is evicted first.
if [[ -v CHART_MEMORY_REQUEST ]] && ((CHART_MEMORY_REQUEST / 2 < 704 << 20)) &&
  ! grep -q '^vltava\.memory\.budget\.bytes=' "$server"; then
  # Not in the file, where an older image would reject it.
  export VLTAVA_MEMORY_BUDGET_BYTES=${VLTAVA_MEMORY_BUDGET_BYTES:-$((CHART_MEMORY_REQUEST / 2))}
fi

# Not in the file either. A random token closes /metrics to all but those who can enter the pod.
if [[ -v CHART_METRICS_CLOSED ]]; then CHART_METRICS_TOKEN=$(head -c 30 /dev/urandom | base64); fi
if [[ -v CHART_METRICS_TOKEN ]]; then
  printf %s "$CHART_METRICS_TOKEN" > "$generated/metrics-token"
  if ! read_password "$generated/metrics-token" || [[ $password != *[![:space:]]* ]]; then
    die "The key token of auth.metricsSecret is empty or has several lines: store one token in it"
  fi
  export VLTAVA_HTTP_METRICS_TOKEN=$password
fi

if [[ $CHART_NODE_PROTOCOL == *SSL ]]; then
  write_keystore
  grep -E '^ssl\.(keystore|truststore|endpoint|enabled|cipher)\.' "$server" >> "$client"
fi

if [[ $CHART_NODE_PROTOCOL == SASL_* ]]; then
  login='' accepted='' principals=''
  for key in $(secret_keys /mnt/node-passwords); do
    read_password "/mnt/node-passwords/$key" ||
      die "The key $key of auth.nodeSecret is unreadable, empty or has several lines: store one password in it"
    # The digest needs no quoting. No key of auth.usersSecret can have an @.
    digest=$(printf %s "$password" | sha256sum) digest=${digest%% *}
    accepted+=" \"user_node@$key\"=\"$digest\"" principals+="User:node@$key;"
    [[ $key != "$CHART_NODE_SECRET_KEY" ]] || login="username=\"node@$key\" password=\"$digest\""
  done
  [[ -n $login ]] ||
    die "auth.nodeSecret has no key $CHART_NODE_SECRET_KEY: add it, or change auth.nodeSecretKey"
  module="org.apache.kafka.common.security.plain.PlainLoginModule required $login"
  printf 'listener.name.%s.plain.sasl.jaas.config=%s;\n' \
    internal "$module$accepted" controller "$module$accepted" >> "$server"
  printf 'sasl.mechanism=PLAIN\nsasl.jaas.config=%s;\n' "$module" >> "$client"
  sed -i "s/^super\\.users=/&$principals/; /^super\\.users=/s/;\$//" "$server"
fi

if [[ $CHART_NODE_PROTOCOL == *SSL ]]; then /chart/follow-secret.sh certificate & fi
if [[ -d /mnt/users && $id == 0 ]]; then /chart/follow-secret.sh users & fi
# Only one broker: a mistake in the files must not take all of them out of the Service.
if [[ -d /mnt/apply && $id == 0 ]]; then export VLTAVA_APPLY_DIR=/mnt/apply; fi
if [[ -d /mnt/apply-secrets ]]; then export VLTAVA_APPLY_SECRETS_DIR=/mnt/apply-secrets; fi
exec vltava container
