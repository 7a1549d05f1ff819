import java.io.*;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.Grouped;

/**
 * Counts the records of the topic "streams-in" exactly once, and writes each count to "streams-out". The job has a
 * repartition topic and a changelog. It runs until its standard input ends.
 */
public class StreamsCount {
    public static void main(String[] args) throws Exception {
        var builder = new StreamsBuilder();
        builder.<String, String>stream("streams-in")
            .groupBy((key, value) -> "all", Grouped.as("all"))
            .count()
            .toStream()
            .mapValues(count -> count.toString())
            .to("streams-out");
        var config = new Properties();
        var file = new File(args[1], "client.properties");
        if (file.exists()) {
            try (var input = new FileReader(file)) {
                config.load(input);
            }
        }
        config.putAll(Map.of(
            "application.id", "count",
            "bootstrap.servers", args[0],
            "processing.guarantee", "exactly_once_v2",
            "state.dir", args[1] + "/state",
            "statestore.cache.max.bytes", "0",
            "default.key.serde", Serdes.StringSerde.class,
            "default.value.serde", Serdes.StringSerde.class));
        new KafkaStreams(builder.build(), config).start();
        System.in.transferTo(OutputStream.nullOutputStream());
        System.exit(0);
    }
}
