package shim;

import java.io.IOException;
import java.util.Optional;
import org.apache.kafka.common.*;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.metadata.*;

/** A server's MetadataCache, from Metadata and DescribeConfigs responses. */
record FakeMetadataCache(NodeProcess node) implements Fake {
    @Override
    public Object call(String method, Object[] args) throws IOException {
        return switch (method) {
            case "hasAliveBroker" -> node.anyBroker().hasBroker((Integer) args[0]);
            case "getAliveBrokerNode" -> endpoint((Integer) args[0], (ListenerName) args[1]);
            case "topicConfig" -> node.anyBroker().topicConfig((String) args[0], true);
            case "numPartitions" ->
                node.anyBroker().topic((String) args[0]).map(topic -> topic.partitions().size());
            case "getTopicId" -> node.anyBroker().topic((String) args[0])
                .map(topic -> topic.topicId()).orElse(Uuid.ZERO_UUID);
            case "contains" -> args[0] instanceof TopicPartition id
                ? node.anyBroker().partition(id.topic(), id.partition()).isPresent()
                : node.anyBroker().topic((String) args[0]).isPresent();
            case "getLeaderAndIsr" -> node.anyBroker()
                .partition((String) args[0], (Integer) args[1])
                .map(state -> new LeaderAndIsr(state.leaderId(), state.leaderEpoch(),
                    state.isrNodes(), LeaderRecoveryState.RECOVERED, 0));
            case "getPartitionLeaderEndpoint" -> {
                var state = node.anyBroker().partition((String) args[0], (Integer) args[1]);
                yield state.isEmpty() ? Optional.empty() : Optional.of(
                    endpoint(state.get().leaderId(), (ListenerName) args[2]).orElse(Node.noNode()));
            }
            default -> UNSUPPORTED;
        };
    }

    private Optional<Node> endpoint(int id, ListenerName listener) throws IOException {
        if (!node.anyBroker().hasBroker(id)) return Optional.empty();
        return NodeProcess.all().stream()
            .filter(other -> other.id == id && other.isAlive())
            .findFirst()
            .map(other -> new Node(id, "localhost", other.ports.port(listener.value()),
                other.config.getString("broker.rack")));
    }
}
