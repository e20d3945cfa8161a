#!/bin/bash
# Stands in for the start script of Strimzi's image, with the steps of its contract.
set -eu
config=/tmp/strimzi.properties mounted=/opt/kafka/custom-config
cat $mounted/server.config > $config
java=(/jdk/bin/java -Xmx400m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -Dvertx.disableDnsResolver=true
    -Dorg.apache.logging.log4j.level=WARN -Dsun.net.inetaddr.ttl=0 -Dsun.net.inetaddr.negative.ttl=0
    -cp '/opt/kafka/libs/*:/opt/kafka/provider/*')

log=$(sed -n 's/^metadata.log.dir=//p' $config)
if [ ! -e "$log/meta.properties" ]; then
    "${java[@]}" kafka.tools.StorageTool format -g -c=$config -t="$(cat $mounted/cluster.id)" -r="$(cat $mounted/metadata.version)"
fi
rm -f "$log/__cluster_metadata-0/quorum-state"
exec tini -e 143 -- "${java[@]}" kafka.Kafka $config
