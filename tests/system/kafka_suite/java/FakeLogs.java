package shim;

import java.io.*;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.util.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.storage.internals.log.LogConfig;

/** A broker's ReplicaManager and LogManager, from its responses and its files. */
record FakeLogs(NodeProcess node) {
    // Positions in the header of a record batch.
    private static final int LENGTH = 8, AFTER_LENGTH = 12, LAST_OFFSET_DELTA = 23;

    Fake replicaManager() {
        return (method, args) -> switch (method) {
            case "onlinePartition" -> partition((TopicPartition) args[0]);
            case "localLog", "getLog" -> log((TopicPartition) args[0], false);
            case "localLogOrException" -> log((TopicPartition) args[0], false).orElseThrow();
            case "logManager" -> logManager();
            default -> Fake.UNSUPPORTED;
        };
    }

    Fake logManager() {
        return (method, args) -> switch (method) {
            case "getLog" -> log((TopicPartition) args[0], args.length > 1 && (Boolean) args[1]);
            case "liveLogDirs" -> node.logDirs().stream().map(File::new).toList();
            default -> Fake.UNSUPPORTED;
        };
    }

    private Optional<Fake> partition(TopicPartition id) throws IOException {
        if (!node.isAlive()) return Optional.empty();
        return node.anyBroker().partition(id.topic(), id.partition())
            .filter(state -> state.replicaNodes().contains(node.id))
            .map(state -> (method, args) -> switch (method) {
                case "leaderLogIfLocal" ->
                    state.leaderId() == node.id ? log(id, false) : Optional.empty();
                case "leaderIdIfLocal" -> Optional.of(state.leaderId()).filter(l -> l == node.id);
                case "leaderReplicaIdOpt" -> Optional.of(state.leaderId()).filter(l -> l >= 0);
                case "getLeaderEpoch" -> state.leaderEpoch();
                default -> Fake.UNSUPPORTED;
            });
    }

    private Optional<Fake> log(TopicPartition id, boolean future) throws IOException {
        return directory(id, future).map(directory -> (method, args) -> switch (method) {
            case "config" -> new LogConfig(node.anyBroker().topicConfig(id.topic(), false));
            case "dir" -> directory;
            case "parentDir" -> directory.getParent();
            case "logStartOffset" -> startOffset(id);
            case "logEndOffset" -> future ? Fake.UNSUPPORTED : endOffset(directory);
            default -> Fake.UNSUPPORTED;
        });
    }

    /** A partition that was never written has no directory, so a running broker is queried. */
    private Optional<File> directory(TopicPartition id, boolean future) throws IOException {
        if (!node.isAlive()) {
            return node.logDirs().stream().map(logDir -> new File(logDir, id.toString()))
                .filter(directory -> !future && directory.isDirectory()).findFirst();
        }
        DescribeLogDirsResponse response = node.queries().send(
            new DescribeLogDirsRequest.Builder(new DescribeLogDirsRequestData().setTopics(null)));
        return response.data().results().stream()
            .filter(logDir -> logDir.topics().stream()
                .filter(topic -> topic.name().equals(id.topic()))
                .flatMap(topic -> topic.partitions().stream())
                .anyMatch(replica ->
                    replica.partitionIndex() == id.partition() && replica.isFutureKey() == future))
            .map(logDir -> new File(logDir.logDir(), id.toString()))
            .findFirst();
    }

    private long startOffset(TopicPartition id) throws IOException {
        var partition = new ListOffsetsRequestData.ListOffsetsPartition()
            .setPartitionIndex(id.partition()).setTimestamp(ListOffsetsRequest.EARLIEST_TIMESTAMP);
        var topic = new ListOffsetsRequestData.ListOffsetsTopic()
            .setName(id.topic()).setPartitions(List.of(partition));
        ListOffsetsResponse response = node.queries().send(ListOffsetsRequest.Builder
            .forReplica((short) 7, ListOffsetsRequest.DEBUGGING_REPLICA_ID)
            .setTargetTimes(List.of(topic)));
        var result = response.topics().get(0).partitions().get(0);
        if (result.errorCode() != 0) throw Skip.because("internals: a follower's log");
        return result.offset();
    }

    /** Reads the batch headers of the last segment, which also works for a stopped broker. */
    private static long endOffset(File directory) throws IOException {
        File[] segments = directory.listFiles((parent, name) -> name.endsWith(".log"));
        if (segments == null || segments.length == 0) return 0;
        File last = Collections.max(List.of(segments));
        long end = Long.parseLong(last.getName().replace(".log", ""));
        ByteBuffer bytes = ByteBuffer.wrap(Files.readAllBytes(last.toPath()));
        for (int at = 0; at + LAST_OFFSET_DELTA + Integer.BYTES <= bytes.limit();
                at += AFTER_LENGTH + bytes.getInt(at + LENGTH)) {
            end = bytes.getLong(at) + bytes.getInt(at + LAST_OFFSET_DELTA) + 1;
        }
        return end;
    }
}
