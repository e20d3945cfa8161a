"""The broker keys that Kafka 4.4.0 updates dynamically and that have no effect in Vltava, or none without a bucket."""
from . import case
from .client import BROKER, INVALID_REQUEST, NONE, Client

LISTENER = "listener.name.plaintext."
CLUSTER_WIDE = {
    "background.threads": "11",
    "follower.fetch.last.tiered.offset.enable": "true",
    "group.coordinator.cached.buffer.max.bytes": "600000",
    "log.local.retention.bytes": "-2",
    "log.local.retention.ms": "60000",
    "log.remote.copy.lag.bytes": "-1",
    "log.remote.copy.lag.ms": "5",
    "metric.reporters": "org.apache.kafka.common.metrics.JmxReporter",
    "num.io.threads": "9",
    "num.network.threads": "4",
    "remote.fetch.max.wait.ms": "600",
    "remote.list.offsets.request.timeout.ms": "600",
    "remote.log.index.file.cache.total.size.bytes": "600",
    "remote.log.manager.copier.thread.pool.size": "11",
    "remote.log.manager.copy.max.bytes.per.second": "600",
    "remote.log.manager.expiration.thread.pool.size": "11",
    "remote.log.manager.fetch.max.bytes.per.second": "600",
    "remote.log.manager.follower.thread.pool.size": "3",
    "remote.log.reader.threads": "11",
    "share.coordinator.cached.buffer.max.bytes": "600000",
}
PER_BROKER = {
    "principal.builder.class": "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder",
    "sasl.kerberos.kinit.cmd": "/opt/kinit",
    "sasl.kerberos.min.time.before.relogin": "5000",
    "sasl.kerberos.ticket.renew.jitter": "0.1",
    "sasl.kerberos.ticket.renew.window.factor": "0.7",
    "sasl.login.refresh.buffer.seconds": "200",
    "sasl.login.refresh.min.period.seconds": "30",
    "sasl.login.refresh.window.factor": "0.7",
    "sasl.login.refresh.window.jitter": "0.1",
    "ssl.engine.factory.class": "org.apache.kafka.common.security.ssl.DefaultSslEngineFactory",
    "ssl.keymanager.algorithm": "PKIX",
    "ssl.protocol": "TLSv1.2",
    "ssl.provider": "SunJSSE",
    "ssl.secure.random.implementation": "SHA1PRNG",
    "ssl.trustmanager.algorithm": "SunX509",
}


@case("DynamicBrokerConfig")
def keys_without_effect_are_accepted_where_kafka_accepts_them(c: Client) -> None:
    for key, value in (CLUSTER_WIDE | PER_BROKER).items():
        for broker, name, accepted in [("1", key, True), ("", key, key in CLUSTER_WIDE), ("1", LISTENER + key, True),
                                       ("", LISTENER + key, key == "num.network.threads")]:
            c.expect(f"{name} for {broker or 'all'}", c.alter_config(BROKER, broker, {name: value}, dry_run=True),
                     NONE if accepted else INVALID_REQUEST)


@case("DynamicBrokerConfig")
def keys_without_effect_are_validated(c: Client) -> None:
    for key, value in [("sasl.kerberos.min.time.before.relogin", "soon"), ("num.io.threads", "99"),
                       ("remote.fetch.max.wait.ms", "0"), ("queued.max.requests", "9"),
                       ("principal.builder.class", "com.example.Builder"),
                       (LISTENER + "ssl.engine.factory.class", "com.example.Factory")]:
        c.expect(f"{key}={value}", c.alter_config(BROKER, "1", {key: value}, dry_run=True), INVALID_REQUEST)


@case("DynamicBrokerConfig")
def keys_without_effect_are_stored_and_described(c: Client) -> None:
    configs = {"sasl.kerberos.min.time.before.relogin": "5000", "background.threads": "11"}
    c.configure(BROKER, "1", configs)
    described = c.describe_config(BROKER, "1")
    for key in configs:
        c.expect(f"source and read-only of {key}", (described[key]["ConfigSource"], described[key]["ReadOnly"]), (2, False))
    c.expect("delete", c.alter_config(BROKER, "1", dict.fromkeys(configs)), NONE)
