import java.io.*;
import java.nio.ByteBuffer;
import java.nio.charset.StandardCharsets;
import java.util.*;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.*;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.*;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.client.rest.entities.*;
import org.apache.flink.avro.shaded.com.fasterxml.jackson.databind.*;
import org.apache.flink.avro.shaded.org.apache.avro.generic.*;
import org.apache.flink.avro.shaded.org.apache.avro.io.*;

/**
 * Client URL: Confluent's Java client, as Flink ships it. That jar lacks the serializers, so this makes their calls.
 * See ../clients for the jobs.
 */
public class Client {
    static final ObjectMapper JSON = new ObjectMapper();

    static String write(SchemaRegistryClient client, JsonNode job) throws Exception {
        AvroSchema schema = null;
        int id = 0;
        for (JsonNode entry : job.get("schemas")) {
            var references = List.of(JSON.treeToValue(entry.get("references"), SchemaReference[].class));
            schema = (AvroSchema) client.parseSchema("AVRO", entry.get("schema").asText(), references).orElseThrow();
            id = client.register(entry.get("subject").asText(), schema);
        }
        var out = new ByteArrayOutputStream();
        out.write(ByteBuffer.allocate(5).putInt(1, id).array());
        new GenericDatumWriter<>(schema.rawSchema()).write(AvroSchemaUtils.toObject(job.get("value"), schema),
                EncoderFactory.get().directBinaryEncoder(out, null));
        return HexFormat.of().formatHex(out.toByteArray());
    }

    static JsonNode read(SchemaRegistryClient client, JsonNode job) throws Exception {
        byte[] bytes = HexFormat.of().parseHex(job.get("hex").asText());
        String subject = job.get("topic").asText() + "-value";
        var schema = (AvroSchema) client.getSchemaBySubjectAndId(subject, ByteBuffer.wrap(bytes).getInt(1));
        // Connect's converter learns the version by looking up the text that Java prints.
        if (client.getVersion(subject, schema) != 1 || !client.testCompatibility(subject, schema)) {
            throw new IllegalStateException("the registry does not recognize " + schema);
        }
        var decoder = DecoderFactory.get().binaryDecoder(bytes, 5, bytes.length - 5, null);
        return JSON.readTree(AvroSchemaUtils.toJson(new GenericDatumReader<>(schema.rawSchema()).read(null, decoder)));
    }

    public static void main(String[] args) throws Exception {
        var out = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        for (var lines = new Scanner(System.in); lines.hasNextLine();) {
            JsonNode job = JSON.readTree(lines.nextLine());
            var client = new CachedSchemaRegistryClient(args[0], 100);
            try {
                Object result = job.has("hex") ? read(client, job) : write(client, job);
                out.println(JSON.writeValueAsString(Map.of("result", result)));
            } catch (Exception error) {
                out.println(JSON.writeValueAsString(Map.of("error", error.toString())));
            }
        }
    }
}
