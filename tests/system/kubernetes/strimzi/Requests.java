import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.util.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.resource.*;

/** The requests of Strimzi's operators, through Kafka's admin client: a line of JSON in, a line of JSON out. */
public class Requests {
    public static void main(String[] arguments) throws Exception {
        // A new pod has a new address.
        java.security.Security.setProperty("networkaddress.cache.ttl", "0");
        java.security.Security.setProperty("networkaddress.cache.negative.ttl", "0");

        var json = new ObjectMapper();
        for (var lines = new Scanner(System.in); lines.hasNextLine(); ) {
            JsonNode request = json.readTree(lines.nextLine());
            Map<String, Object> response;
            try (var admin = Admin.create(json.convertValue(request.get("client"), Properties.class))) {
                response = Collections.singletonMap("result", send(admin, request));
            } catch (Exception e) {
                response = Map.of("error", e.toString());
            }
            System.out.println(json.writeValueAsString(response));
        }
    }

    static Object send(Admin admin, JsonNode request) throws Exception {
        String name = request.path("name").asText();
        var node = new ConfigResource(ConfigResource.Type.BROKER, name);

        return switch (request.get("request").asText()) {
            case "configs" -> configs(admin.describeConfigs(List.of(node)).all().get().get(node));
            case "set" -> {
                var entry = new ConfigEntry(request.get("key").asText(), request.get("value").asText());
                var change = new AlterConfigOp(entry, AlterConfigOp.OpType.SET);
                yield admin.incrementalAlterConfigs(Map.of(node, List.of(change))).all().get();
            }
            case "quorum" -> quorum(admin.describeMetadataQuorum().quorumInfo().get());
            case "partitions" -> partitions(admin);
            case "brokers" -> admin.describeCluster(new DescribeClusterOptions().includeFencedBrokers(true))
                    .nodes().get().stream().collect(HashMap::new, (all, n) -> all.put(n.id(), n.rack()), Map::putAll);
            case "metadata.version" -> admin.describeFeatures().featureMetadata().get()
                    .finalizedFeatures().get("metadata.version").maxVersionLevel();
            case "unregister" -> admin.unregisterBroker(Integer.parseInt(name)).all().get();
            case "topic" -> admin.createTopics(List.of(new NewTopic(name, Optional.of(request.get("partitions").asInt()),
                    Optional.empty()))).all().get();
            case "user" -> user(admin, name, request.get("password").asText());
            default -> throw new IllegalArgumentException(request.get("request").asText());
        };
    }

    static Object configs(Config config) {
        var entries = new TreeMap<String, Object>();
        for (var entry : config.entries()) {
            entries.put(entry.name(), Arrays.asList(entry.value(), entry.source(), entry.type()));
        }
        return entries;
    }

    static Object quorum(QuorumInfo quorum) {
        var caughtUp = new TreeMap<Integer, Long>();
        quorum.voters().forEach(voter -> caughtUp.put(voter.replicaId(), voter.lastCaughtUpTimestamp().orElse(-1)));
        return Map.of("leader", quorum.leaderId(), "caughtUp", caughtUp);
    }

    static Object partitions(Admin admin) throws Exception {
        var names = admin.listTopics(new ListTopicsOptions().listInternal(true)).names().get();
        var partitions = new ArrayList<Object>();
        for (var topic : admin.describeTopics(names).allTopicNames().get().values()) {
            for (var partition : topic.partitions()) {
                partitions.add(Map.of("replicas", partition.replicas().stream().map(n -> n.id()).toList(),
                        "isr", partition.isr().stream().map(n -> n.id()).toList()));
            }
        }
        return partitions;
    }

    /** With a SCRAM password, and access to the topic `orders` and the group `verify`. */
    static Object user(Admin admin, String name, String password) throws Exception {
        var scram = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 4096);
        admin.alterUserScramCredentials(List.of(new UserScramCredentialUpsertion(name, scram, password))).all().get();

        var allow = new AccessControlEntry("User:" + name, "*", AclOperation.ALL, AclPermissionType.ALLOW);
        return admin.createAcls(List.of(
                new AclBinding(new ResourcePattern(ResourceType.TOPIC, "orders", PatternType.LITERAL), allow),
                new AclBinding(new ResourcePattern(ResourceType.GROUP, "verify", PatternType.LITERAL), allow))).all().get();
    }
}
