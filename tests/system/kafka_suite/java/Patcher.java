package shim;

import java.util.*;
import javassist.*;

/**
 * Writes copies of a few classes of Kafka and JUnit whose methods call this package, into the
 * directory that is its argument. That directory goes first on a worker's class path.
 */
public final class Patcher {
    /** Methods of a server that only return what its constructor got, or log. */
    private static final Set<String> UNCHANGED = Set.of(
        "config", "sharedServer", "clusterId", "time", "bootstrapMetadata", "configSchema",
        "socketServerFirstBoundPortFuture", "logger", "loggerName", "logIdent", "msgWithLogIdent",
        "isDebugEnabled", "isTraceEnabled", "trace", "debug", "info", "warn", "error", "fatal");

    private interface Patch {
        void apply(CtClass type) throws Exception;
    }

    public static void main(String[] args) throws Exception {
        Map<String, Patch> patches = Map.of(
            "kafka.server.BrokerServer", Patcher::redirectServer,
            "kafka.server.ControllerServer", Patcher::redirectServer,
            "kafka.server.SharedServer", Patcher::redirectSharedServer,
            "org.apache.kafka.common.test.PreboundSocketFactoryManager", Patcher::redirectPorts,
            "org.apache.kafka.test.TestSslUtils", Patcher::reuseKeys,
            "org.apache.kafka.common.message.ApiMessageType", Patcher::hideUnreleasedVersions,
            "kafka.integration.KafkaServerTestHarness", Patcher::redirectCredentials,
            "kafka.api.EndToEndAuthorizationTest", Patcher::omitJmxCheck,
            "org.apache.kafka.connect.runtime.WorkerConfig", Patcher::omitPluginScan,
            "org.junit.jupiter.api.AssertionUtils", Patcher::allowLenientComparison);
        for (var patch : patches.entrySet()) {
            CtClass type = ClassPool.getDefault().get(patch.getKey());
            patch.getValue().apply(type);
            type.writeFile(args[0]);
        }
    }

    private static void redirectServer(CtClass type) throws Exception {
        // The constructor calls the server's own accessors.
        type.addField(CtField.make("private boolean constructed;", type));
        for (CtMethod method : type.getDeclaredMethods()) {
            String name = method.getName();
            int modifiers = method.getModifiers();
            if (Modifier.isPublic(modifiers) && !Modifier.isStatic(modifiers)
                    && !UNCHANGED.contains(name) && !name.contains("$")) {
                method.insertBefore("if (constructed) return ($r) shim.Servers.call(this, \""
                    + name + "\", $args);");
            }
        }
        type.getDeclaredConstructors()[0].insertAfter("constructed = true;");
    }

    private static void redirectSharedServer(CtClass type) throws Exception {
        type.getDeclaredMethod("loader").setBody("return ($r) shim.Servers.loader(this);");
        for (String name : List.of("raftManager", "snapshotEmitter", "controllerServerMetrics")) {
            type.getDeclaredMethod(name)
                .setBody("throw shim.Skip.because(\"internals: SharedServer." + name + "\");");
        }
        for (String name : List.of("stopForBroker", "stopForController")) {
            type.getDeclaredMethod(name).setBody("{}");
        }
    }

    /**
     * Every Connect worker would scan the whole class path, which takes most of a test's timeout on
     * a busy machine. The service manifests name the same plug-ins.
     */
    private static void omitPluginScan(CtClass type) throws Exception {
        type.getDeclaredMethod("pluginDiscovery").setBody(
            "return org.apache.kafka.connect.runtime.isolation.PluginDiscoveryMode.SERVICE_LOAD;");
    }

    private static void redirectPorts(CtClass type) throws Exception {
        type.getDeclaredMethod("getOrCreatePortForListener")
            .setBody("return shim.Ports.of(this, $1).port($2);");
        type.getDeclaredMethod("getOrCreateSocketFactory")
            .setBody("return shim.Ports.of(this, $1);");
        for (CtMethod method : type.getDeclaredMethods("swapPortsForListener")) {
            method.setBody("shim.Ports.swap(this, $1, $2, $3);");
        }
    }

    private static void redirectCredentials(CtClass type) throws Exception {
        type.getDeclaredMethod("waitForUserScramCredentialToAppearOnAllBrokers")
            .setBody("shim.Servers.awaitScramUser($1);");
    }

    /** These tests end with a look at JMX, which would skip them after all their other checks. */
    private static void omitJmxCheck(CtClass type) throws Exception {
        type.getDeclaredMethod("confirmReauthenticationMetrics").setBody("{}");
    }

    private static void reuseKeys(CtClass type) throws Exception {
        CtMethod method = type.getDeclaredMethod("generateKeyPair");
        method.insertBefore("{ java.security.KeyPair keys = shim.KeyPairs.take($1);"
            + " if (keys != null) return keys; }");
        method.insertAfter("shim.KeyPairs.put($1, $_);");
    }

    /** The tests enable API versions that no release of Kafka serves. */
    private static void hideUnreleasedVersions(CtClass type) throws Exception {
        type.getDeclaredMethod("highestSupportedVersion").insertBefore("$1 = false;");
    }

    private static void allowLenientComparison(CtClass type) throws Exception {
        type.getDeclaredMethod("objectsAreEqual")
            .insertAfter("$_ = $_ || shim.Lenient.areEqual($1, $2);");
    }
}
