#!/bin/bash
# Runs in a container that systemd has booted: installs /vltava.deb as docs/deployment.md says, and checks its unit.
# The last line of its output is "passed".
set -euxo pipefail
config=/etc/vltava/server.properties
topic=(--bootstrap-server localhost:9092 --topic t)
show() { systemctl show --value --property "$1" vltava; }
# await PROPERTY VALUE
await() {
  for _ in {1..600}; do
    if [ "$(show "$1")" = "$2" ]; then return; fi
    sleep 0.1
  done
  return 1
} 2> /dev/null
trap 'journalctl --no-pager --lines 30 --unit vltava' ERR

dpkg --install /vltava.deb
[ "$(show ActiveState)" = inactive ]
runuser -u vltava -- vltava storage format -t "$(vltava storage random-uuid)" -c $config
runuser -u vltava -- vltava config check $config
systemctl enable --now --no-block vltava
await ActiveState active
[ -n "$(show StatusText)" ]
pid=$(show MainPID)
grep -q '^Seccomp:.2' "/proc/$pid/status"
grep -q '^NoNewPrivs:.1' "/proc/$pid/status"

# A synced topic, so that the journal's system calls must pass the filter too.
vltava topics "${topic[@]}" --create --config flush.messages=1
echo record | vltava console-producer "${topic[@]}"
systemctl reload vltava
dpkg --install /vltava.deb
[ "$(show MainPID)" = "$pid" ]

killed=$SECONDS
kill -KILL "$pid"
await SubState auto-restart
await ActiveState active
[ $((SECONDS - killed)) -ge 5 ]
[ "$(vltava console-consumer "${topic[@]}" --from-beginning --max-messages 1)" = record ]

systemctl stop vltava
[ "$(show Result)" = success ]
systemctl start vltava
dpkg --remove vltava
[ "$(show ActiveState)" = inactive ]
find /var/lib/vltava -name t-0 | grep .
echo passed
