import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.Future;
import java.util.function.Supplier;
import org.apache.kafka.clients.consumer.ConsumerRecords;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.KafkaShareConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.serialization.StringDeserializer;
import org.apache.kafka.common.serialization.StringSerializer;

/** The applications of README.md with Kafka's Java clients. */
public class Applications {
    private static final int PARTITIONS = 2;
    private static final Duration POLL = Duration.ofMillis(100);
    private static final long PAUSE_MS = 200;
    private static final long SEND_PAUSE_MS = 50;
    private static final StringBuilder EVENTS = new StringBuilder();
    private static final Map<String, Object> SETTINGS = new HashMap<>();
    private static String topic;

    public static void main(String[] arguments) throws Exception {
        SETTINGS.put("bootstrap.servers", arguments[0]);
        topic = arguments[1];
        for (String setting : List.of(arguments).subList(3, arguments.length)) {
            SETTINGS.put(setting.split("=")[0], setting.split("=")[1]);
        }
        Transactions.codec = "none";
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            try {
                System.out.println("ok " + switch (words[0]) {
                    case "news" -> news();
                    case "start" -> start(words[1], words[2]);
                    default -> Transactions.perform(arguments[0], arguments[2], words);
                });
            } catch (Exception error) {
                System.out.println("error " + why(error));
            }
        }
        Runtime.getRuntime().halt(0);
    }

    private static String start(String name, String kind) {
        Callable<Void> application = switch (kind) {
            case "idempotent" -> () -> produce(name);
            case "transactional" -> () -> transact(name);
            case "share" -> () -> share(name);
            default -> () -> consume(name, kind);
        };
        new Thread(() -> {
            try {
                application.call();
            } catch (Exception error) {
                note("ended", name, why(error));
            }
        }).start();
        return "";
    }

    private static Map<String, Object> groupSettings(String group, String protocol) {
        Map<String, Object> settings = new HashMap<>(SETTINGS);
        settings.put("group.id", group);
        if (!protocol.equals("classic")) {
            settings.keySet().removeAll(List.of("session.timeout.ms", "heartbeat.interval.ms"));
        }
        return settings;
    }

    private static Void consume(String group, String protocol) throws Exception {
        Map<String, Object> settings = groupSettings(group, protocol);
        settings.putAll(Map.of("group.protocol", protocol, "enable.auto.commit", "false"));
        var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        return read(group, () -> consumer.poll(POLL), consumer::commitSync);
    }

    private static Void share(String group) throws Exception {
        var consumer =
            new KafkaShareConsumer<>(groupSettings(group, "share"), new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        return read(group, () -> consumer.poll(POLL), () -> consumer.commitSync().values().forEach(error -> {
            if (error.isPresent()) throw error.get();
        }));
    }

    private static Void read(String group, Supplier<ConsumerRecords<String, String>> poll, Runnable commit)
        throws Exception {
        for (; ; Thread.sleep(PAUSE_MS)) {
            try {
                ConsumerRecords<String, String> records = poll.get();
                if (records.isEmpty()) continue;
                records.forEach(one -> note("read", group, one.partition() + ":" + one.offset() + ":" + one.value()));
                commit.run();
                note("committed", group, "");
            } catch (KafkaException error) {
                note("failed", group, why(error));
            }
        }
    }

    private static Void produce(String name) throws Exception {
        var producer = new KafkaProducer<>(SETTINGS, new StringSerializer(), new StringSerializer());
        for (int number = 0; ; number++, Thread.sleep(SEND_PAUSE_MS)) {
            var record = new ProducerRecord<String, String>(topic, number % PARTITIONS, null, value(name, number));
            producer.send(record, (place, error) -> {
                if (error == null) note("stored", name, record.partition() + ":" + record.value());
                else note("failed", name, why(error));
            });
        }
    }

    private static KafkaProducer<String, String> transactional(String name) {
        Map<String, Object> settings = new HashMap<>(SETTINGS);
        settings.put("transactional.id", name);
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        return producer;
    }

    private static Void transact(String name) throws Exception {
        var producer = transactional(name);
        for (int number = 0; ; number++, Thread.sleep(PAUSE_MS)) {
            String value = value(name, number), outcome = "stored";
            boolean isCommitting = false;
            try {
                producer.beginTransaction();
                List<Future<RecordMetadata>> sent = new ArrayList<>();
                for (int partition = 0; partition < PARTITIONS; partition++) {
                    sent.add(producer.send(new ProducerRecord<>(topic, partition, null, value)));
                }
                for (var one : sent) one.get();
                isCommitting = true;
                producer.commitTransaction();
            } catch (Exception error) {
                note("failed", name, why(error));
                try {
                    producer.abortTransaction();
                    outcome = "aborted";
                } catch (KafkaException | IllegalStateException fatal) {
                    if (!isCommitting) throw fatal;
                    note("replaced", name, why(error));
                    producer.close(Duration.ZERO);
                    producer = transactional(name);
                    continue;
                }
            }
            for (int partition = 0; partition < PARTITIONS; partition++) note(outcome, name, partition + ":" + value);
        }
    }

    private static String value(String name, int number) {
        return name + "/" + ProcessHandle.current().pid() + "/" + number;
    }

    private static String why(Throwable error) {
        return (error + (error.getCause() == null ? "" : ", " + error.getCause())).replaceAll("\\s", "_");
    }

    private static synchronized void note(String event, String name, String detail) {
        EVENTS.append(" " + event + ":" + name + ":" + detail);
    }

    private static synchronized String news() {
        String news = EVENTS.toString();
        EVENTS.setLength(0);
        return news;
    }
}
