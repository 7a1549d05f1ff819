import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/**
 * The producers of scripts/bench/dr.py. Each line of input gets a line that begins with "ok". Times are microseconds of
 * Unix time.
 *
 * <pre>
 * fill BOOTSTRAP TOPIC RECORDS BYTES   writes so many records to each partition
 * try BOOTSTRAP TOPIC:PARTITION...     writes to read-only partitions again and again; answers when each has refused
 * opened                               answers when each has taken a write, with the time of each acknowledgement
 * steady BOOTSTRAP TOPIC PER_SECOND    begins to write at that rate; further words are settings, as KEY=VALUE
 * everywhere                           the producer of `steady` writes to each partition; answers with the time
 * stop                                 ends `steady`, and answers with the time of its last acknowledgement
 * </pre>
 */
public class Recovery {
    private static final long RETRY_NANOS = 5_000_000;
    private final List<CompletableFuture<Long>> opened = new ArrayList<>();
    private final AtomicLong lastAcknowledged = new AtomicLong();
    private KafkaProducer<byte[], byte[]> trying;
    private KafkaProducer<byte[], byte[]> steadyProducer;
    private String steadyTopic;
    private Thread steady;
    private volatile boolean stopped;

    public static void main(String[] arguments) throws Exception {
        var recovery = new Recovery();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            try {
                System.out.println("ok " + recovery.answer(line.split(" ")));
            } catch (Exception error) {
                System.out.println("failed " + error);
            }
        }
        System.exit(0);
    }

    private String answer(String[] words) throws Exception {
        switch (words[0]) {
            case "fill" -> {
                try (var producer = producer(words[1])) {
                    fill(producer, words[2], Integer.parseInt(words[3]), Integer.parseInt(words[4]));
                }
            }
            case "try" -> keepTrying(words[1], Arrays.copyOfRange(words, 2, words.length));
            case "opened" -> {
                var times = new ArrayList<String>();
                for (var time : opened) times.add(time.get(60, TimeUnit.SECONDS).toString());
                trying.close();
                return String.join(" ", times);
            }
            case "steady" -> {
                stopped = false;
                lastAcknowledged.set(0);
                steadyProducer = producer(words[1], Arrays.copyOfRange(words, 4, words.length));
                steadyTopic = words[2];
                steady = new Thread(() -> writeSteadily(steadyProducer, steadyTopic, Integer.parseInt(words[3])));
                steady.start();
            }
            case "everywhere" -> {
                fill(steadyProducer, steadyTopic, 1, 100);
                return Long.toString(now());
            }
            case "stop" -> {
                stopped = true;
                steady.join();
                return lastAcknowledged.toString();
            }
            default -> throw new IllegalArgumentException(words[0]);
        }
        return "";
    }

    /** With Kafka's defaults, which are acks=all and idempotence, but without the wait for more records. */
    private static KafkaProducer<byte[], byte[]> producer(String bootstrap, String... more) {
        var settings = new HashMap<String, Object>(Map.of("bootstrap.servers", bootstrap, "linger.ms", 0));
        for (String setting : more) settings.put(setting.split("=")[0], setting.split("=")[1]);
        return new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer());
    }

    private static long now() {
        return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    }

    private static void fill(KafkaProducer<byte[], byte[]> producer, String topic, int records, int bytes)
            throws Exception {
        var sent = new ArrayList<Future<?>>();
        for (var partition : producer.partitionsFor(topic)) {
            var record = new ProducerRecord<byte[], byte[]>(topic, partition.partition(), null, new byte[bytes]);
            for (int count = 0; count < records; count++) sent.add(producer.send(record));
        }
        for (var answer : sent) answer.get();
    }

    /** The client does not repeat a write to a read-only topic, so the application has to. */
    private void keepTrying(String bootstrap, String[] partitions) throws InterruptedException {
        trying = producer(bootstrap);
        opened.clear();
        for (String partition : partitions) {
            String[] name = partition.split(":");
            var record = new ProducerRecord<byte[], byte[]>(name[0], Integer.parseInt(name[1]), null, new byte[100]);
            var refused = new CountDownLatch(1);
            var time = new CompletableFuture<Long>();
            opened.add(time);
            new Thread(() -> {
                while (!time.isDone()) {
                    try {
                        trying.send(record).get();
                        time.complete(now());
                    } catch (ExecutionException refusal) {
                        refused.countDown();
                        LockSupport.parkNanos(RETRY_NANOS);
                    } catch (Exception error) {
                        time.completeExceptionally(error);
                    }
                }
            }).start();
            if (!refused.await(60, TimeUnit.SECONDS)) throw new IllegalStateException(partition + " refused nothing");
        }
    }

    private void writeSteadily(KafkaProducer<byte[], byte[]> producer, String topic, int perSecond) {
        int partitions = producer.partitionsFor(topic).size();
        long began = System.nanoTime();
        for (long count = 0; !stopped; count++) {
            LockSupport.parkNanos(began + count * 1_000_000_000 / perSecond - System.nanoTime());
            producer.send(new ProducerRecord<>(topic, (int) (count % partitions), null, new byte[100]), (at, error) -> {
                if (error == null) lastAcknowledged.set(now());
            });
        }
        producer.close(Duration.ZERO);
    }
}
