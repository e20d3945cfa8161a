import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.List;
import java.util.Map;
import org.apache.flink.avro.registry.confluent.shaded.io.confluent.kafka.schemaregistry.avro.AvroSchema;
import org.apache.flink.avro.shaded.com.fasterxml.jackson.databind.ObjectMapper;

/** For each line with a JSON array of two schemas, prints what Confluent's client says about them. */
public class AvroOracle {
    public static void main(String[] args) throws Exception {
        var json = new ObjectMapper();
        var in = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = in.readLine()) != null; ) {
            String[] texts = json.readValue(line, String[].class);
            AvroSchema first = parse(texts[0]), second = parse(texts[1]);
            System.out.println(json.writeValueAsString(List.of(describe(first, second), describe(second, first))));
        }
    }

    /** Strictly, as for a new schema. Returns null if it is invalid. */
    static AvroSchema parse(String text) {
        try {
            return new AvroSchema(text, List.of(), Map.of(), null, true);
        } catch (RuntimeException e) {
            return null;
        }
    }

    /** Empty if Java fails, which it does on some valid schemas. */
    static String normalize(AvroSchema schema) {
        try {
            return schema.normalize().canonicalString();
        } catch (RuntimeException e) {
            return "";
        }
    }

    static Map<String, Object> describe(AvroSchema schema, AvroSchema other) {
        return schema == null ? Map.of() : Map.of(
            "canonical", schema.canonicalString(),
            "normalized", normalize(schema),
            "problems", other == null ? List.of() : schema.isBackwardCompatible(other));
    }
}
