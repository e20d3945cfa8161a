"""server.properties as people save and type it."""
from . import report, wire
from .stage import check, equal, says


def effective(node, key):
    return wire.describe(node.at, wire.BROKER, 1, key)[0]


def understood(s, change, value="2000000"):
    """A node whose file `change` made must run with the size that stands in it."""
    node = s.node().set(message_max_bytes=2_000_000).rewrite(change).boot()
    equal(effective(node, "message.max.bytes"), value, "message.max.bytes")
    return node


@report("lsfusion/platform#1710", "an editor's byte order mark makes the file's first setting vanish in silence")
def byte_order_mark(s):
    understood(s, lambda text: "\ufeffmessage.max.bytes=2000000\n" +
               text.replace("message.max.bytes=2000000\n", ""))


@report("linkedin/kafka-monitor#10", "lines end as on Windows, and a carriage return becomes part of a name")
def windows_line_ends(s):
    node = understood(s, lambda text: text.replace("\n", "\r\n"))
    check(not [p for p in node.log_dir.parent.iterdir() if "\r" in p.name], "a folder with a CR in its name")


@report("win-acme/win-acme#1220", "PowerShell and Notepad save UTF-16, and every second byte is zero")
def utf_16(s):
    understood(s, lambda text: text.encode("utf-16"))


@report("apache/hertzbeat#1523", "Notepad saves Chinese as GBK: the program ends, and says nothing")
def another_code_page(s):
    comment = "# 数据目录\n".encode("gbk")
    node = understood(s, lambda text: comment + text.encode())
    node.stop()
    line = node.config.read_bytes().count(b"\n") + 1
    node.config.write_bytes(node.config.read_bytes() + "log.dirs=/数据\n".encode("gbk"))
    says(node.refusal(), f"server.properties:{line}:", "GBK", "UTF-8")


@report("KAFKA-14962", "a space behind a value, which nobody sees, ends the start")
def trailing_space(s):
    node = understood(s, lambda text: text.replace("=2000000", "=2000000 \t") +
                      "auto.create.topics.enable=false \n")
    equal(effective(node, "auto.create.topics.enable"), "false", "auto.create.topics.enable")


@report("KAFKA-3050", "listeners with spaces around the host or after a comma are no addresses")
def spaces_in_lists(s):
    node = s.node()
    node.rewrite(lambda text: text.replace(",CONTROLLER://", " , CONTROLLER://")).boot()


@report("kafka4beam/kafka_protocol#115", "an address pasted from a web page carries spaces, some of them invisible")
def non_breaking_space(s):
    node = s.node().set(message_max_bytes=2_000_000)
    told = node.rewrite(lambda text: text.replace("=2000000", "=\u00a02000000\u200b")).refusal()
    says(told, "server.properties:", "message.max.bytes", "invisible space")


@report("OpenAEV-Platform/openaev#7644", "a comment behind a value becomes part of it")
def comment_after_value(s):
    understood(s, lambda text: text.replace("=2000000", "=2000000 # 2 MB are enough"))


@report("kieker-monitoring/kieker#1792", "a path in quotes is taken with them: a folder named '\"…' appears")
def quoted_directory(s):
    node = s.node(formatted=False)
    node.set(log_dirs=f'"{node.log_dir}"')
    done = node.format_again()
    strange = [p for p in node.folder.rglob("*") if '"' in p.name]
    check(not strange, f"folders with quotes in their names: {strange}")
    if done.code:
        says(done.text, "log.dirs", "quot")
    else:
        check((node.log_dir / "meta.properties").exists(), "the folder that was meant is not formatted")


@report("spring-projects/spring-kafka#3274", "C:\\ra_projects becomes C:a_projects: single backslashes vanish")
def windows_path(s):
    node = s.node(formatted=False).set(log_dirs=r"C:\kafka\data")
    done = node.format_again()
    strange = [p.name for p in node.folder.iterdir() if p.name.startswith("C:")]
    check(not strange, f"folders of mangled names: {strange}")
    says(done.text, "log.dirs", ("backslash", "windows"))
    check(done.code != 0, "it was formatted somewhere")


@report("bitnami/containers#55303", "an empty value ends the start: 'Invalid value  for configuration'")
def empty_number(s):
    told = s.node().set(message_max_bytes="").refusal()
    says(told, "server.properties:", "message.max.bytes")


@report("confluentinc/cp-helm-charts#235", "Helm writes large numbers as 2.097152e+07, which Kafka calls no INT")
def scientific_notation(s):
    told = s.node().set(message_max_bytes="2.097152e+07").refusal()
    says(told, "server.properties:", "message.max.bytes", "2.097152e+07")


@report("KAFKA-18331", "a file of the ZooKeeper years: 'Missing required configuration process.roles'")
def zookeeper_file(s):
    node = s.node()
    node.rewrite(lambda _: f"broker.id=0\nlisteners=PLAINTEXT://127.0.0.1:{node.port}\n"
                           f"log.dirs={node.log_dir}\nzookeeper.connect=localhost:2181\n")
    says(node.refusal(), "ZooKeeper", "process.roles", "node.id")


@report("strimzi/strimzi-kafka-operator#11868", "keys of reporters and operators stand in every managed file")
def foreign_keys(s):
    keys = "cruise.control.metrics.topic=strimzi.cruisecontrol.metrics\nstrimzi.rack=a\n"
    node = s.node().rewrite(lambda text: text + keys).boot()
    equal(node.log.count("cruise.control.metrics.topic"), 1, "lines about a key that is not Kafka's")


@report("ControlSystemStudio/phoebus#425", "a misspelled key is one of hundreds that 'isn't a known config'")
def misspelled_key(s):
    node = s.node().set(log_retention_hour="24")
    try:
        node.boot()
    except RuntimeError:
        pass
    says(node.log, "log.retention.hour", "log.retention.hours")


@report("KAFKA-14376", "${env:RACK} stands in the file, and the broker takes it word by word")
def placeholder_of_environment(s):
    node = s.node().set(config_providers="env", broker_rack="${env:RACK}")
    node.rewrite(lambda text: text + "config.providers.env.class="
                 "org.apache.kafka.common.config.provider.EnvVarConfigProvider\n")
    equal(effective(node.boot(RACK="eu-1a"), "broker.rack"), "eu-1a", "broker.rack")


PROVIDERS = "org.apache.kafka.common.config.provider"


@report("strimzi/strimzi-kafka-operator#6536", "what stands in a mounted file is to be a setting's value")
def placeholders_of_files(s):
    node = s.node()
    (node.folder / "rack.properties").write_text("rack=eu-1a\n")
    (node.folder / "size").write_text("2000000\n")
    node.set(config_providers="file,dir", broker_rack=f"${{file:{node.folder}/rack.properties:rack}}",
             message_max_bytes=f"${{dir:{node.folder}:size}}")
    node.rewrite(lambda text: text + f"config.providers.file.class={PROVIDERS}.FileConfigProvider\n"
                                     f"config.providers.dir.class={PROVIDERS}.DirectoryConfigProvider\n").boot()
    equal([effective(node, key) for key in ("broker.rack", "message.max.bytes")], ["eu-1a", "2000000"], "values")


@report("strimzi/proposals#37", "values come from Kubernetes, by a Java class of one's own")
def provider_of_others(s):
    own = "com.example.KubernetesSecretProvider"
    node = s.node().set(config_providers="secrets")
    told = node.rewrite(lambda text: text + f"config.providers.secrets.class={own}\n").refusal()
    says(told, "server.properties:", "config.providers.secrets.class", own)

    # Strimzi's is built in, and needs a pod.
    strimzis = "io.strimzi.kafka.KubernetesSecretConfigProvider"
    node.rewrite(lambda text: text.replace(own, strimzis) + "broker.rack=${secrets:kafka/zone:name}\n")
    says(node.refusal(KUBERNETES_SERVICE_HOST=""), "broker.rack", "Secret kafka/zone", "KUBERNETES_SERVICE_HOST")


@report("KAFKA-19112", "a directory stands twice in log.dirs, and the start ends at it")
def directory_twice(s):
    node = s.node()
    node.set(log_dirs=f"{node.log_dir},{node.log_dir}").boot()
    says(node.log, "log.dirs", ("twice", "duplicate"))
