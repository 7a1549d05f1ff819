import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;

/**
 * Consumers BOOTSTRAP TOPIC: one consumer for each kind of group reads and commits until standard input ends. Each line
 * of the input is answered with "ok" and what happened since: EVENT:GROUP:PARTITION:OFFSET, "read" or "committed".
 */
public class Consumers {
    private static final Duration POLL = Duration.ofMillis(100);
    private static final StringBuilder EVENTS = new StringBuilder();

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> failed(thread.getName() + ": " + error));
        for (String protocol : List.of("classic", "consumer")) {
            new Thread(() -> consume(arguments[0], arguments[1], protocol), protocol).start();
        }
        new Thread(() -> share(arguments[0], arguments[1]), "share").start();
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        while (input.readLine() != null) {
            System.out.println(news());
        }
        System.exit(0);
    }

    private static Map<String, Object> settings(String bootstrap, String group) {
        return new HashMap<>(Map.of("bootstrap.servers", bootstrap, "group.id", group,
            "key.deserializer", ByteArrayDeserializer.class, "value.deserializer", ByteArrayDeserializer.class));
    }

    private static void consume(String bootstrap, String topic, String protocol) {
        String group = "java-" + protocol;
        Map<String, Object> settings = settings(bootstrap, group);
        settings.putAll(Map.of("group.protocol", protocol, "enable.auto.commit", "false"));
        if (protocol.equals("classic")) {
            settings.putAll(Map.of("session.timeout.ms", "6000", "heartbeat.interval.ms", "500"));
        }
        KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(settings);
        consumer.subscribe(List.of(topic));
        while (true) {
            ConsumerRecords<byte[], byte[]> records = consumer.poll(POLL);
            if (!records.isEmpty()) {
                note("read", group, records);
                consumer.commitSync(records.nextOffsets());
                note("committed", group, records);
            }
        }
    }

    private static void share(String bootstrap, String topic) {
        String group = "java-share";
        KafkaShareConsumer<byte[], byte[]> consumer = new KafkaShareConsumer<>(settings(bootstrap, group));
        consumer.subscribe(List.of(topic));
        while (true) {
            ConsumerRecords<byte[], byte[]> records = consumer.poll(POLL);
            note("read", group, records);
            if (consumer.commitSync().values().stream().allMatch(Optional::isEmpty)) {
                note("committed", group, records);
            }
        }
    }

    private static synchronized void note(String event, String group, ConsumerRecords<byte[], byte[]> records) {
        for (ConsumerRecord<byte[], byte[]> record : records) {
            EVENTS.append(" " + event + ":" + group + ":" + record.partition() + ":" + record.offset());
        }
    }

    private static synchronized void failed(String why) {
        EVENTS.append(" failed:" + why.replaceAll("\\s", "_"));
    }

    private static synchronized String news() {
        String news = "ok" + EVENTS;
        EVENTS.setLength(0);
        return news;
    }
}
