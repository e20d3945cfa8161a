# The container images; docs/container.md says how they are used.
#
#   docker build -t vltava .                            Debian, with a shell and other images' entry scripts
#   docker build -t vltava:minimal --target minimal .   the static binary and CA roots
#
# BUILDER: what the binary is built in, with Rust, a C and a C++ compiler, perl and make (for OpenSSL),
# python3 and ca-certificates. `scripts/image` hands in a ready file system in place of that stage
# (--build-context build=DIR), and a BASE of its own.
ARG BUILDER=docker.io/library/rust:1.100.1-bookworm
ARG BASE=docker.io/library/debian:bookworm-slim

FROM ${BUILDER} AS build
WORKDIR /src
COPY . .
# For --version: --build-arg VLTAVA_COMMIT=$(git rev-parse --short HEAD)
ARG VLTAVA_COMMIT
# The caches keep the compiled dependencies from one build to the next.
RUN --mount=type=cache,target=/usr/local/cargo/registry --mount=type=cache,target=/src/target,sharing=locked \
    scripts/build && scripts/install --image /rootfs

FROM scratch AS minimal
COPY --from=build /rootfs /
ENV PATH=/opt/kafka/bin
ARG VERSION
ARG VLTAVA_COMMIT
LABEL org.opencontainers.image.title="Vltava" \
    org.opencontainers.image.description="A Kafka-compatible, KRaft-style log cluster" \
    org.opencontainers.image.licenses="Apache-2.0" \
    org.opencontainers.image.version="${VERSION}" \
    org.opencontainers.image.revision="${VLTAVA_COMMIT}"
USER 1000:0
EXPOSE 9092
VOLUME ["/var/lib/kafka/data"]
HEALTHCHECK --interval=10s --timeout=10s --start-period=60s --retries=3 CMD ["vltava", "container", "--check"]
CMD ["vltava", "container"]

FROM ${BASE} AS default
RUN apt-get update \
    && apt-get install -y --no-install-recommends \
        ca-certificates curl iproute2 net-tools netcat-openbsd procps wget \
    && rm -rf /var/lib/apt/lists/* /var/cache/apt/*.bin /var/cache/apt/archives/*.deb
COPY --from=build /rootfs/opt /opt
COPY packaging/container /usr/share/vltava
RUN /usr/share/vltava/setup
ENV PATH=/opt/kafka/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
ARG VERSION
ARG VLTAVA_COMMIT
LABEL org.opencontainers.image.title="Vltava" \
    org.opencontainers.image.description="A Kafka-compatible, KRaft-style log cluster" \
    org.opencontainers.image.licenses="Apache-2.0" \
    org.opencontainers.image.version="${VERSION}" \
    org.opencontainers.image.revision="${VLTAVA_COMMIT}"
USER 1000:0
EXPOSE 9092
VOLUME ["/var/lib/kafka/data"]
HEALTHCHECK --interval=10s --timeout=10s --start-period=60s --retries=3 CMD ["vltava", "container", "--check"]
CMD ["/etc/kafka/docker/run"]
