# Strimzi's Kafka image with Vltava added, for a move from one to the other; see docs/strimzi.md.
#
# STRIMZI: the image that the cluster's Kafka pods run now. VLTAVA: Vltava's default image.
ARG STRIMZI
ARG VLTAVA

FROM ${VLTAVA} AS vltava

FROM ${STRIMZI}
USER root
RUN mv /opt/kafka/kafka_run.sh /opt/kafka/kafka_run.strimzi.sh && ln -s /opt/kafka/bin/vltava /usr/bin/
COPY --from=vltava /opt/kafka/bin/vltava /opt/kafka/bin/
COPY --from=vltava /opt/kafka/kafka_run.sh /opt/kafka/
COPY --from=vltava /usr/bin/vltava-admin /usr/bin/vltava-hold /usr/bin/
USER 1001
