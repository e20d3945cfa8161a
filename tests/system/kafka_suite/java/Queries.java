package shim;

import java.io.IOException;
import java.net.Socket;
import java.util.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.message.MetadataResponseData.*;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.common.security.token.delegation.*;

/** Requests to one broker, on the shim's own listener and as a super user. */
record Queries(int port) {
    <T extends AbstractResponse> T send(AbstractRequest.Builder<?> request) throws IOException {
        try (Socket socket = Wire.connect(port, Settings.USER)) {
            return Wire.exchange(socket, request.build());
        }
    }

    private MetadataResponseData metadata(List<String> topics) throws IOException {
        return this.<MetadataResponse>send(new MetadataRequest.Builder(topics, false)).data();
    }

    boolean hasBroker(int id) throws IOException {
        return metadata(List.of()).brokers().find(id) != null;
    }

    Map<String, Uuid> topicIds() throws IOException {
        Map<String, Uuid> ids = new HashMap<>();
        metadata(null).topics().forEach(topic -> ids.put(topic.name(), topic.topicId()));
        return ids;
    }

    Optional<MetadataResponseTopic> topic(String name) throws IOException {
        return metadata(List.of(name)).topics().stream()
            .filter(topic -> topic.errorCode() == 0).findFirst();
    }

    Optional<MetadataResponsePartition> partition(String name, int index) throws IOException {
        return topic(name).flatMap(topic -> topic.partitions().stream()
            .filter(partition -> partition.partitionIndex() == index).findFirst());
    }

    Map<String, String> topicConfig(String name, boolean overridesOnly) throws IOException {
        var topic = new DescribeConfigsRequestData.DescribeConfigsResource()
            .setResourceType(ConfigResource.Type.TOPIC.id())
            .setResourceName(name)
            .setConfigurationKeys(null);
        DescribeConfigsResponse response = send(new DescribeConfigsRequest.Builder(
            new DescribeConfigsRequestData().setResources(List.of(topic))));
        byte override = DescribeConfigsResponse.ConfigSource.TOPIC_CONFIG.id();
        Map<String, String> config = new TreeMap<>();
        for (var entry : response.data().results().get(0).configs()) {
            if (entry.value() != null && (!overridesOnly || entry.configSource() == override)) {
                config.put(entry.name(), entry.value());
            }
        }
        return config;
    }

    boolean hasScramUser(String name) throws IOException {
        DescribeUserScramCredentialsResponse response = send(
            new DescribeUserScramCredentialsRequest.Builder(
                new DescribeUserScramCredentialsRequestData().setUsers(null)));
        return response.data().results().stream().anyMatch(user -> user.user().equals(name));
    }

    List<TokenInformation> tokens() throws IOException {
        DescribeDelegationTokenResponse response =
            send(new DescribeDelegationTokenRequest.Builder(null));
        return response.tokens().stream().map(DelegationToken::tokenInfo).toList();
    }

    int featureLevel(String name) throws IOException {
        ApiVersionsResponse response = send(new ApiVersionsRequest.Builder());
        var feature = response.data().finalizedFeatures().find(name);
        return feature == null ? 0 : feature.maxVersionLevel();
    }

    DescribeQuorumResponseData.PartitionData quorum() throws IOException {
        DescribeQuorumResponse response = send(new DescribeQuorumRequest.Builder(
            DescribeQuorumRequest.singletonRequest(new TopicPartition("__cluster_metadata", 0))));
        return response.data().topics().get(0).partitions().get(0);
    }
}
