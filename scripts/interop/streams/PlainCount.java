import java.util.*;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.*;

/**
 * Counts the words of the topic "lines" exactly once, until it is killed. Each record of the topic "counts" is a word and
 * its new count, as text. Streams has no cache here, so the committed counts of each word have to be 1, 2, 3 and so on.
 */
public class PlainCount {
    public static void main(String[] args) {
        var builder = new StreamsBuilder();
        builder.<String, String>stream("lines")
            .flatMapValues(line -> List.of(line.split(" ")))
            .groupBy((key, word) -> word)
            .count()
            .toStream()
            .mapValues((word, count) -> word + " " + count)
            .to("counts");
        new KafkaStreams(builder.build(), new StreamsConfig(Map.of(
            "application.id", "plain-count",
            "bootstrap.servers", args[0],
            "processing.guarantee", "exactly_once_v2",
            "state.dir", args[1] + "/state",
            "statestore.cache.max.bytes", "0",
            // Streams deletes what it has committed as read. With the default of 30 s, a short test would not see that.
            "repartition.purge.interval.ms", "1000",
            "default.key.serde", Serdes.StringSerde.class,
            "default.value.serde", Serdes.StringSerde.class))).start();
    }
}
