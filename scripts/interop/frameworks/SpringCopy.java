import java.util.Map;
import org.apache.kafka.common.serialization.*;
import org.springframework.kafka.core.*;
import org.springframework.kafka.listener.*;
import org.springframework.kafka.transaction.KafkaTransactionManager;

/**
 * A Spring Kafka listener that copies the topic "spring-in" to "spring-out", with one transaction for each record. It
 * leaves all errors to Spring's default handling, and ends with its standard input.
 */
public class SpringCopy {
    public static void main(String[] args) throws Exception {
        var producers = new DefaultKafkaProducerFactory<>(
            Map.of("bootstrap.servers", args[0]), new StringSerializer(), new StringSerializer());
        producers.setTransactionIdPrefix("spring-");
        var consumers = new DefaultKafkaConsumerFactory<>(
            Map.of(
                "bootstrap.servers", args[0],
                "group.id", "spring",
                "auto.offset.reset", "earliest",
                "isolation.level", "read_committed"),
            new StringDeserializer(),
            new StringDeserializer());
        var template = new KafkaTemplate<>(producers);
        MessageListener<String, String> copy = record -> template.send("spring-out", record.value());

        var properties = new ContainerProperties("spring-in");
        properties.setKafkaAwareTransactionManager(new KafkaTransactionManager<>(producers));
        properties.setMessageListener(copy);
        new KafkaMessageListenerContainer<>(consumers, properties).start();
        System.in.readAllBytes();
        System.exit(0);
    }
}
