import java.io.*;
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.Produced;

/**
 * Counts the words of the topic "lines" into the topic "counts", feeds the input, and checks the output. Streams has no
 * cache here, so the committed output of each word has to be 1, 2, 3 and so on.
 *
 * <p>Commands on standard input: "start REPLICAS" answers when the first counts are committed, while lines go on
 * coming. "finish" sends the remaining lines, and answers with the last count of each word.
 */
public class WordCount {
    static final int LINES = 3000, WORDS_IN_LINE = 4, WORDS = 23;
    static final Map<String, Long> sent = new TreeMap<>(), counted = new TreeMap<>();
    static volatile boolean isCounting, isFinishing;
    static KafkaStreams streams;
    static long outputs;

    public static void main(String[] args) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.out.println("failed: " + error);
            System.exit(1);
        });
        var commands = new BufferedReader(new InputStreamReader(System.in));
        startStreams(args[0], args[1], commands.readLine().split(" ")[1]);
        Thread feeder = new Thread(() -> feed(args[0]));
        feeder.start();
        Map<String, Object> config =
            Map.of("bootstrap.servers", args[0], "isolation.level", "read_committed", "auto.offset.reset", "earliest");
        var reader = new KafkaConsumer<>(config, new StringDeserializer(), new LongDeserializer());
        reader.assign(reader.partitionsFor("counts").stream().map(p -> new TopicPartition("counts", p.partition())).toList());
        readUntil(reader, 1);
        isCounting = true;
        readUntil(reader, LINES * WORDS_IN_LINE / 10);
        System.out.println("ok " + outputs + " of " + LINES * WORDS_IN_LINE);

        commands.readLine();
        isFinishing = true;
        feeder.join();
        readUntil(reader, LINES * WORDS_IN_LINE);
        streams.close();
        for (var end : reader.endOffsets(reader.assignment()).entrySet()) {
            while (reader.position(end.getKey()) < end.getValue()) read(reader);
        }
        if (!counted.equals(sent)) throw new IllegalStateException("sent " + sent + ", counted " + counted);
        System.out.println("ok " + counted);
    }

    static void startStreams(String bootstrap, String directory, String replicas) {
        var builder = new StreamsBuilder();
        builder.<String, String>stream("lines")
            .flatMapValues(line -> List.of(line.split(" ")))
            .groupBy((key, word) -> word)
            .count()
            .toStream()
            .to("counts", Produced.valueSerde(Serdes.Long()));
        streams = new KafkaStreams(builder.build(), new StreamsConfig(Map.of(
            "application.id", "word-count",
            "bootstrap.servers", bootstrap,
            "processing.guarantee", "exactly_once_v2",
            "replication.factor", replicas,
            "state.dir", directory + "/state",
            "statestore.cache.max.bytes", "0",
            "default.key.serde", Serdes.StringSerde.class,
            "default.value.serde", Serdes.StringSerde.class)));
        streams.start();
    }

    /** The second half of the lines waits for "finish", so that a kill never comes after the end. */
    static void feed(String bootstrap) {
        var random = new Random(1);
        Map<String, Object> config = Map.of("bootstrap.servers", bootstrap);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (int line = 0; line < LINES; line++) {
                var words = random.ints(WORDS_IN_LINE, 0, WORDS).mapToObj(number -> "w" + number).toList();
                words.forEach(word -> sent.merge(word, 1L, Long::sum));
                producer.send(new ProducerRecord<>("lines", "k" + line, String.join(" ", words)));
                do Thread.sleep(isFinishing ? 1 : 5);
                while (!isCounting || (line >= LINES / 2 && !isFinishing));
            }
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }
    }

    static void readUntil(Consumer<String, Long> reader, long wanted) {
        while (outputs < wanted) {
            if (streams.state().hasStartedOrFinishedShuttingDown()) throw new IllegalStateException("Streams has stopped");
            read(reader);
        }
    }

    static void read(Consumer<String, Long> reader) {
        for (var record : reader.poll(Duration.ofMillis(100))) {
            outputs++;
            long wanted = counted.merge(record.key(), 1L, Long::sum);
            if (record.value() != wanted) throw new IllegalStateException("expected " + wanted + " in " + record);
        }
    }
}
