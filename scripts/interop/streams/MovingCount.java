import java.io.*;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.kstream.Produced;

/**
 * An exactly-once count that is stopped for each move to another cluster. Its state comes from the changelog each time.
 *
 * <p>The command "BOOTSTRAP APPLICATION INPUT OUTPUT" sends more words, counts them, and stops Streams. It answers if the
 * whole committed output of each word is 1, 2, 3 and so on, up to the number of times that the word was sent.
 */
public class MovingCount {
    static final int WORDS_IN_TURN = 300, WORDS = 23;
    static final Map<String, Long> sent = new TreeMap<>();
    static final Random random = new Random(1);

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.out.println("failed: " + error);
            System.exit(1);
        });
        var commands = new BufferedReader(new InputStreamReader(System.in));
        int turn = 0;
        for (String line; (line = commands.readLine()) != null; ) {
            String[] words = line.split(" ");
            feed(words[0], words[2]);
            count(words[0], words[1], words[2], words[3], args[1] + "/state-" + turn++);
            System.out.println("ok " + turn * WORDS_IN_TURN);
        }
    }

    static void feed(String bootstrap, String input) {
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (int number = 0; number < WORDS_IN_TURN; number++) {
                String word = "w" + random.nextInt(WORDS);
                sent.merge(word, 1L, Long::sum);
                producer.send(new ProducerRecord<>(input, word, word));
            }
        }
    }

    static void count(String bootstrap, String application, String input, String output, String state) {
        var builder = new StreamsBuilder();
        builder.<String, String>stream(input).groupByKey().count().toStream().to(output, Produced.valueSerde(Serdes.Long()));
        var streams = new KafkaStreams(builder.build(), new StreamsConfig(Map.of(
            "application.id", application,
            "bootstrap.servers", bootstrap,
            "processing.guarantee", "exactly_once_v2",
            "state.dir", state,
            "statestore.cache.max.bytes", "0",
            "default.key.serde", Serdes.StringSerde.class,
            "default.value.serde", Serdes.StringSerde.class)));
        streams.start();
        Map<String, Object> config =
            Map.of("bootstrap.servers", bootstrap, "isolation.level", "read_committed", "auto.offset.reset", "earliest");
        Map<String, Long> counted = new TreeMap<>();
        try (var reader = new KafkaConsumer<>(config, new StringDeserializer(), new LongDeserializer())) {
            reader.assign(reader.partitionsFor(output).stream().map(p -> new TopicPartition(output, p.partition())).toList());
            while (!counted.equals(sent)) {
                if (streams.state().hasStartedOrFinishedShuttingDown()) throw new IllegalStateException("Streams has stopped");
                read(reader, counted);
            }
            streams.close(CloseOptions.groupMembershipOperation(CloseOptions.GroupMembershipOperation.LEAVE_GROUP));
            for (var end : reader.endOffsets(reader.assignment()).entrySet()) {
                while (reader.position(end.getKey()) < end.getValue()) read(reader, counted);
            }
        }
    }

    static void read(Consumer<String, Long> reader, Map<String, Long> counted) {
        for (var record : reader.poll(Duration.ofMillis(100))) {
            long wanted = counted.merge(record.key(), 1L, Long::sum);
            if (record.value() != wanted || wanted > sent.get(record.key())) {
                throw new IllegalStateException("expected " + wanted + " of " + sent.get(record.key()) + " in " + record);
            }
        }
    }
}
