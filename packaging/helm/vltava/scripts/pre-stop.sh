#!/bin/bash
# The preStop hook: waits until `vltava safe-to-stop` agrees. A hook can delay a stop, not veto it.
# shellcheck source=packaging/helm/vltava/scripts/common.sh
source /chart/common.sh

# Kubernetes discards the output of a hook that succeeds, so write to the container's log.
report() { log "$@" 2>> /proc/1/fd/2; }

# After an uninstall, or with no replicas, the brokers that have stopped do not come back.
is_cluster_stopping() {
  api "/apis/apps/v1/namespaces/$(< "$account/namespace")/statefulsets/$CHART_NAME"
  case $status in
    200) grep -qE '^    "(deletionTimestamp": |replicas": 0,?$)' <<< "$body" ;;
    # An uninstall also deletes the service account and its role.
    401 | 403 | 404) return 0 ;;
    *) return 1 ;;
  esac
}

# Prints the verdict, without the tool's progress notes.
ask() {
  timeout 15 /chart/admin.sh safe-to-stop "$(node_id)" --allow-unavoidable 2>&1 |
    sed '/^waiting for /d; /^Warning: the result is incomplete/d'
}

previous=''
while true; do
  # One slow response does not mean that the node is down.
  if ! { is_serving || is_serving || is_serving; } &> /dev/null; then
    report "Stopping without waiting: the node is not serving"
    exit 0
  elif is_cluster_stopping; then
    report "Stopping without waiting: the StatefulSet $CHART_NAME is deleted or scaled to 0 (API status $status)"
    exit 0
  elif answer=$(ask); then
    report "safe-to-stop: $answer"
    exit 0
  fi
  answer=${answer:-no response from the cluster}
  [[ $answer == "$previous" ]] || report "Waiting for safe-to-stop: $answer"
  previous=$answer
  if ((SECONDS >= CHART_STOP_TIMEOUT)); then
    message="Stopping although it is not safe, after safeToStopTimeoutSeconds=$CHART_STOP_TIMEOUT: $answer"
    report "$message"
    # A failure becomes a FailedPreStopHook event.
    die "$message"
  fi
  sleep 1
done
