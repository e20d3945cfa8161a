# What `scripts/quickstart --cluster` shows; it is read by that script, whose functions it uses.

# run WORDS...: a tool of ours, as one types it; that line is no part of its output.
exec 3>&1
run() {
  local line="$*"
  echo "\$ vltava ${line//"$cluster"/\$cluster}" >&3
  "$vltava" "$@"
}

# await TEXT WORDS...: until the tool prints a line that matches.
await() {
  local text=$1; shift
  for _ in $(seq 1500); do
    if "$vltava" "$@" "${at[@]}" 2> /dev/null | grep -qE "$text"; then return; fi
    sleep 0.02
  done
  echo "not within 30 s: $text" >&2; exit 1
}

say "three nodes, each a broker and a controller: any one of them may fail"
clients=() controllers=() voters= cluster=
for node in 1 2 3; do
  pick; clients[node]=$port; pick; controllers[node]=$port
  voters+=,$node@127.0.0.1:$port cluster+=,127.0.0.1:${clients[node]}
done
voters=${voters#,} cluster=${cluster#,}
at=(--bootstrap-server "$cluster")
id=$("$vltava" storage random-uuid)
for node in 1 2 3; do
  configure $node "${clients[node]}" "${controllers[node]}" "$voters"
  "$vltava" storage format -t "$id" -c "$dir/$node/server.properties" > /dev/null
done
for node in 1 2 3; do start $node "${clients[node]}"; done
echo "cluster=$cluster"
for node in 1 2 3; do await "^$node " cluster list-endpoints; done

say "a topic with a replica on every node"
run topics --create --topic orders --partitions 1 --replication-factor 3 "${at[@]}"
run topics --describe --topic orders "${at[@]}"

say "a producer sends 1000 messages, 250 a second; it keeps running during the failure"
run producer-perf-test --topic orders --num-records 1000 --throughput 250 --payload-monotonic \
  "${at[@]}" > "$dir/producer" 2>&1 &
pids[9]=$!
await ":[1-9]" get-offsets --topic orders

say "a group reads the first 200 and commits its offset"
run console-consumer --topic orders --group billing --from-beginning --max-messages 200 "${at[@]}" > "$dir/first"
run consumer-groups --describe --group billing "${at[@]}"

leader=$("$vltava" topics --describe --topic orders "${at[@]}" | sed -nE 's/.*Leader: ([0-9]+).*/\1/p')
say "node $leader leads the partition: kill -9"
# The shell would tell of it, too.
{ kill -9 "${pids[leader]}"; wait "${pids[leader]}"; } 2> /dev/null || true
unset "pids[leader]"
await "Leader: [^$leader]" topics --describe --topic orders
run topics --describe --topic orders "${at[@]}"

say "the other two are still a majority of the quorum"
run metadata-quorum "${at[@]}" describe --status

say "the producer finishes without an error"
wait "${pids[9]}" || { tail -5 "$dir/producer"; exit 1; }
unset "pids[9]"
tail -1 "$dir/producer"

say "the group resumes from its offset: 800 messages are left, none lost, none twice"
run console-consumer --topic orders --group billing --max-messages 800 "${at[@]}" > "$dir/rest"
read=$(sort -u "$dir/first" "$dir/rest" | wc -l)
echo "$read different messages were read"
[ "$read" = 1000 ]
run consumer-groups --describe --group billing "${at[@]}"

say "node $leader restarts and catches up"
start "$leader" "${clients[leader]}"
await "Isr: [0-9],[0-9],[0-9]" topics --describe --topic orders
run topics --describe --topic orders "${at[@]}"

say "stopping the nodes; nothing is left behind"
for node in 1 2 3; do stop $node; done
