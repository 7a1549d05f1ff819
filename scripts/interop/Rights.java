import java.util.*;
import java.util.concurrent.Callable;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.serialization.StringSerializer;

/** Rights PASSWORD_SUFFIX TOPIC BOOTSTRAP...: prints one line for each cluster, with what each attempt ended in. */
public class Rights {
    static String passwordSuffix;

    public static void main(String[] args) throws Exception {
        passwordSuffix = args[0];
        for (int i = 2; i < args.length; i++) System.out.println(String.join(" ", attempts(args[i], args[1])));
    }

    static List<String> attempts(String bootstrap, String topic) throws Exception {
        List<String> ends = new ArrayList<>();
        try (var alice = producer(settings(bootstrap, "alice"))) {
            ends.add(endOf(() -> alice.send(new ProducerRecord<>(topic, "value")).get()));
            ends.add(endOf(() -> alice.send(new ProducerRecord<>("forbidden", "value")).get()));
        }
        var transactional = settings(bootstrap, "alice");
        transactional.put("transactional.id", "forbidden");
        try (var alice = producer(transactional)) {
            ends.add(endOf(() -> { alice.initTransactions(); return null; }));
        }
        try (var bob = producer(settings(bootstrap, "bob"))) {
            ends.add(endOf(() -> bob.send(new ProducerRecord<>(topic, "value")).get()));
        }
        try (var admin = Admin.create(settings(bootstrap, "admin"))) {
            var topics = admin.describeTopics(List.of(topic), new DescribeTopicsOptions().includeAuthorizedOperations(true));
            ends.add(bits(topics.allTopicNames().get().get(topic).authorizedOperations()));
            var cluster = admin.describeCluster(new DescribeClusterOptions().includeAuthorizedOperations(true));
            ends.add(bits(cluster.authorizedOperations().get()));
        }
        return ends;
    }

    static Map<String, Object> settings(String bootstrap, String user) {
        String login = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"" + user
            + "\" password=\"" + user + passwordSuffix + "\";";
        return new HashMap<>(Map.of("bootstrap.servers", bootstrap, "security.protocol", "SASL_PLAINTEXT",
            "sasl.mechanism", "PLAIN", "sasl.jaas.config", login));
    }

    static KafkaProducer<String, String> producer(Map<String, Object> settings) {
        return new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
    }

    static String endOf(Callable<?> attempt) {
        try {
            attempt.call();
            return "done";
        } catch (Throwable error) {
            while (error.getCause() != null) error = error.getCause();
            return error.getClass().getSimpleName();
        }
    }

    static String bits(Set<AclOperation> operations) {
        return String.valueOf(operations.stream().mapToInt(operation -> 1 << operation.code()).sum());
    }
}
