package shim;

import static java.util.concurrent.CompletableFuture.completedFuture;

import java.time.Duration;
import java.util.*;
import kafka.server.*;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.controller.ResultOrError;
import org.apache.kafka.image.loader.MetadataLoader;
import org.apache.kafka.metadata.BrokerState;
import org.apache.kafka.raft.LogOffsetMetadata;
import org.apache.kafka.test.TestUtils;

/**
 * Receives the calls to Kafka's BrokerServer and ControllerServer. Their life cycle drives a
 * {@link NodeProcess}, and what the tests' helpers read from a server's memory is requested over
 * the wire. Any other call skips the test.
 */
public final class Servers {
    public static Object call(Object server, String method, Object[] args) throws Exception {
        NodeProcess node = server instanceof ControllerServer controller
            ? NodeProcess.of(controller.sharedServer(), controller.config())
            : NodeProcess.of(((BrokerServer) server).sharedServer(),
                ((BrokerServer) server).config());
        switch (method) {
            case "startup" -> start(server, node);
            case "shutdown" -> stop(node, args.length == 1 && ((Duration) args[0]).isZero());
            case "awaitShutdown" -> { }
            default -> {
                Object result = read(node, method, args);
                if (result == Fake.UNSUPPORTED) {
                    throw Skip.because(
                        "internals: " + server.getClass().getSimpleName() + "." + method);
                }
                if (args.length > 0) return result;
                return Fake.convert(
                    result, server.getClass().getMethod(method).getGenericReturnType());
            }
        }
        return null;
    }

    public static Object loader(SharedServer shared) {
        return Fake.withMethod("lastAppliedOffset", () -> appliedOffset(NodeProcess.of(shared)))
            .as(MetadataLoader.class);
    }

    public static void awaitScramUser(String user) throws Exception {
        for (NodeProcess node : NodeProcess.all()) {
            if (node.isBroker && node.isReady()) {
                TestUtils.waitForCondition(() -> node.queries().hasScramUser(user), "no " + user);
            }
        }
    }

    private static void start(Object server, NodeProcess node) throws Exception {
        node.start(server instanceof BrokerServer);
        if (server instanceof ControllerServer controller) {
            controller.socketServerFirstBoundPortFuture().complete(node.controllerPort());
        }
    }

    private static void stop(NodeProcess node, boolean kill) throws Exception {
        boolean closesCluster = Thread.currentThread().getName().contains("cluster-test-kit");
        if (node.isCombined && node.isReady() && !closesCluster) {
            throw Skip.because("stops one role of a combined node");
        }
        if (!node.isBroker && node.isReady() && !closesCluster) awaitFirstFetches(node);
        node.stop(kill);
    }

    /**
     * A voter with an empty log does not vote until it has caught up (docs/compatibility.md), and a
     * test can stop another voter within milliseconds of the first election.
     */
    private static void awaitFirstFetches(NodeProcess node) throws Exception {
        var others = NodeProcess.all().stream().filter(NodeProcess::isReady).toList();
        if (others.stream().noneMatch(other -> other.isBroker)
                || NodeProcess.all().stream().anyMatch(one -> !one.isBroker && !one.isReady())) {
            return;
        }
        TestUtils.waitForCondition(() -> node.anyBroker().quorum().currentVoters().stream()
            .allMatch(voter -> voter.logEndOffset() > 1), "a voter has an empty log");
    }

    private static Object read(NodeProcess node, String method, Object[] args) {
        return switch (method) {
            case "isShutdown" -> !node.isAlive();
            case "brokerState" -> node.isReady() ? BrokerState.RUNNING
                : node.wasStarted() ? BrokerState.SHUTTING_DOWN : BrokerState.NOT_RUNNING;
            case "boundPort" -> node.ports.port(((ListenerName) args[0]).value());
            case "socketServer" -> Fake.of((name, arguments) ->
                name.equals("boundPort") ? read(node, name, arguments) : Fake.UNSUPPORTED);
            case "metadataCache" -> new FakeMetadataCache(node);
            case "authorizerPlugin" -> FakeAuthorizer.of(node);
            case "tokenCache" -> Fake.withMethod("tokens", () -> node.queries().tokens());
            case "dataPlaneRequestProcessor" -> requestProcessor(node);
            case "groupCoordinator" -> Fake.withMethod("groupMetadataTopicConfigs", () -> Map.of(
                "cleanup.policy", "compact",
                "compression.type", "producer",
                "segment.bytes", node.config.getInt("offsets.topic.segment.bytes").toString()));
            case "transactionCoordinator" -> Fake.withMethod(
                "transactionStateTopicConfigs", () -> Map.of("cleanup.policy", "compact"));
            case "replicaManager" -> new FakeLogs(node).replicaManager();
            case "logManager" -> new FakeLogs(node).logManager();
            case "raftManager" -> Fake.withMethod("raftLog", () -> Fake.withMethod("endOffset",
                () -> new LogOffsetMetadata(node.anyBroker().quorum().highWatermark())));
            case "controller" -> controller(node);
            default -> Fake.UNSUPPORTED;
        };
    }

    private static Fake requestProcessor(NodeProcess node) {
        return (method, args) -> switch (method) {
            case "isConsumerGroupProtocolEnabled" ->
                node.config.getList("group.coordinator.rebalance.protocols").contains("consumer")
                    && node.queries().featureLevel("group.version") > 0;
            case "brokerId" -> node.id;
            case "authorizerPlugin", "metadataCache" -> read(node, method, args);
            default -> Fake.UNSUPPORTED;
        };
    }

    private static Fake controller(NodeProcess node) {
        return (method, args) -> switch (method) {
            case "isActive" -> node.isAlive() && node.anyBroker().quorum().leaderId() == node.id;
            // The start of each broker has waited already.
            case "waitForReadyBrokers" -> completedFuture(null);
            case "findAllTopicIds" -> completedFuture(node.anyBroker().topicIds());
            case "findTopicIds" -> {
                Map<String, ResultOrError<Uuid>> ids = new HashMap<>();
                node.anyBroker().topicIds()
                    .forEach((name, id) -> ids.put(name, ResultOrError.of(id)));
                yield completedFuture(ids);
            }
            default -> Fake.UNSUPPORTED;
        };
    }

    private static long appliedOffset(NodeProcess node) throws Exception {
        var quorum = node.anyBroker().quorum();
        // The quorum reports what a node has fetched. Applying it takes a moment longer.
        Thread.sleep(30);
        for (var replicas : List.of(quorum.currentVoters(), quorum.observers())) {
            for (var replica : replicas) {
                if (replica.replicaId() == node.id) return replica.logEndOffset();
            }
        }
        return Long.MAX_VALUE;
    }
}
