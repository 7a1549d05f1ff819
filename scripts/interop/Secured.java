import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.*;

/** The round trips of README.md with Kafka's Java clients. */
public class Secured {
    public static void main(String[] files) throws Exception {
        ExecutorService threads = Executors.newCachedThreadPool();
        List<Future<?>> jobs = new ArrayList<>();
        for (String file : files) jobs.add(threads.submit(() -> roundTrips(settings(file))));
        for (Future<?> job : jobs) {
            try {
                job.get();
                System.out.println("outcome: ok");
            } catch (ExecutionException error) {
                String causes = "";
                for (Throwable cause = error.getCause(); cause != null; cause = cause.getCause()) causes += " " + cause;
                System.out.println("outcome:" + causes.replace('\n', ' '));
            }
        }
        System.exit(0);
    }

    static synchronized Properties settings(String file) throws Exception {
        Properties settings = new Properties();
        settings.load(Files.newBufferedReader(Path.of(file)));
        if (settings.containsKey("job.token")) {
            String url = "file:" + Files.writeString(Path.of(file + ".token"), settings.getProperty("job.token"));
            String allowed = "org.apache.kafka.sasl.oauthbearer.allowed.urls";
            System.setProperty(allowed, url + "," + System.getProperty(allowed, url));
            String classes = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLogin";
            settings.put("sasl.jaas.config", classes + "Module required;");
            settings.put("sasl.login.callback.handler.class", classes + "CallbackHandler");
            settings.put("sasl.oauthbearer.token.endpoint.url", url);
        }
        return settings;
    }

    static Void roundTrips(Properties settings) throws Exception {
        TopicPartition partition = new TopicPartition(settings.getProperty("job.topic"), 0);
        int trips = Integer.parseInt(settings.getProperty("job.trips", "1"));
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
            var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            consumer.assign(List.of(partition));
            for (int trip = 0; trip < trips; trip++) {
                String value = UUID.randomUUID().toString();
                long offset = producer.send(new ProducerRecord<>(partition.topic(), 0, null, value)).get().offset();
                if (trip == 0) consumer.seek(partition, offset);
                while (consumer.poll(Duration.ofSeconds(1)).records(partition).stream()
                    .noneMatch(record -> value.equals(record.value()))) {}
                Thread.sleep(100);
            }
        }
        return null;
    }
}
