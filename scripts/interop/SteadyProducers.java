import java.io.BufferedReader;
import java.io.FileReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import java.util.stream.IntStream;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * SteadyProducers TOPIC PARTITIONS: producers with default settings that write 500 records a second each.
 * Lines on standard input:
 * "start NAME BOOTSTRAP PROPERTIES_FILE"; "progress" waits until all that was sent, and some more, is acknowledged;
 * "stop NAME"; "verify NAME" reads with the settings of NAME, and must find each record once and in order.
 */
public class SteadyProducers {
    static final long INTERVAL_NS = 2_000_000;
    /** A producer makes up for no more than this delay, so no flood follows an outage. */
    static final long MOST_BEHIND_NS = 250_000_000;
    static String topic;
    static int partitions;
    static final Map<String, Writer> WRITERS = new HashMap<>();

    static class Writer extends Thread {
        final Properties settings = new Properties();
        final AtomicLong acknowledged = new AtomicLong();
        final KafkaProducer<String, String> producer;
        volatile boolean stopping;
        volatile Exception failure;

        Writer(String name, String bootstrap, String file) throws Exception {
            super(name);
            setDaemon(true);
            try (var reader = new FileReader(file)) {
                settings.load(reader);
            }
            settings.put("bootstrap.servers", bootstrap);
            producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        }

        @Override
        public void run() {
            try (producer) {
                long dueNs = System.nanoTime();
                for (int number = 0; !stopping; number++) {
                    var record = new ProducerRecord<>(topic, number % partitions, getName(), "" + number / partitions);
                    producer.send(record, (place, error) -> {
                        if (error == null) acknowledged.incrementAndGet();
                        else if (failure == null) failure = error;
                    });
                    // The clock sets the pace. With a fixed sleep, a busy machine would lower the rate.
                    dueNs = Math.max(dueNs + INTERVAL_NS, System.nanoTime() - MOST_BEHIND_NS);
                    LockSupport.parkNanos(dueNs - System.nanoTime());
                }
            } catch (Exception error) {
                if (failure == null) failure = error;
            }
        }

        void progress() throws Exception {
            long wanted = acknowledged.get() + 20;
            while (failure == null && !stopping && acknowledged.get() < wanted) Thread.sleep(5);
            if (failure == null && !stopping) producer.flush();
            if (failure != null) throw failure;
        }
    }

    static long verify(Properties settings) {
        List<TopicPartition> all = IntStream.range(0, partitions).mapToObj(p -> new TopicPartition(topic, p)).toList();
        Map<String, Long> counts = new HashMap<>();
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(all);
            consumer.seekToBeginning(all);
            var ends = consumer.endOffsets(all);
            while (all.stream().anyMatch(p -> consumer.position(p) < ends.get(p))) {
                for (var record : consumer.poll(Duration.ofMillis(100))) {
                    long due = counts.merge(record.key() + "/" + record.partition(), 1L, Long::sum) - 1;
                    if (Long.parseLong(record.value()) != due) throw new IllegalStateException(due + " is due: " + record);
                }
            }
        }
        long read = counts.values().stream().mapToLong(count -> count).sum();
        long acknowledged = WRITERS.values().stream().mapToLong(writer -> writer.acknowledged.get()).sum();
        if (read != acknowledged) throw new IllegalStateException(acknowledged + " acknowledged, " + read + " read");
        return read;
    }

    static String answer(String[] words) throws Exception {
        switch (words[0]) {
            case "start" -> {
                WRITERS.put(words[1], new Writer(words[1], words[2], words[3]));
                WRITERS.get(words[1]).start();
            }
            case "stop" -> {
                WRITERS.get(words[1]).stopping = true;
                WRITERS.get(words[1]).join();
            }
            case "verify" -> {
                return "ok " + verify(WRITERS.get(words[1]).settings);
            }
            case "progress" -> { }
            default -> throw new IllegalArgumentException(words[0]);
        }
        for (Writer writer : WRITERS.values()) writer.progress();
        return "ok";
    }

    public static void main(String[] arguments) throws Exception {
        topic = arguments[0];
        partitions = Integer.parseInt(arguments[1]);
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            try {
                System.out.println(answer(line.split(" ", 4)));
            } catch (Exception error) {
                System.out.println("failed: " + error + ", cause: " + error.getCause());
            }
        }
    }
}
