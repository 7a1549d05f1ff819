import static org.apache.kafka.clients.admin.ScramMechanism.SCRAM_SHA_512;

import java.io.*;
import java.security.Security;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.serialization.*;

/**
 * Each line of the input is `BOOTSTRAP SETTINGS_FILE VERB ARGUMENTS…`, and gets a new client. The answer is `ok` and
 * then the result, or `done`, or the class of the error.
 */
public class Attempts {
    public static void main(String[] args) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            String[] words = line.split(" ");
            Properties settings = Acls.settings(words[0], words[1]);
            Object[] result = {null};
            String[] arguments = Arrays.copyOfRange(words, 3, words.length);
            String end = Rights.endOf(() -> result[0] = attempt(settings, words[2], arguments));
            System.out.println("ok " + Objects.toString(result[0], end));
        }
    }

    static Object attempt(Properties settings, String verb, String[] args) throws Exception {
        if (verb.equals("write")) return write(settings, args[0], args[1].getBytes(), 1);
        if (verb.equals("read")) return read(settings, args[0], Long.parseLong(args[1]));
        if (verb.equals("key-updates")) return keyUpdates(settings, args[0], Integer.parseInt(args[1]));
        try (Admin admin = Admin.create(settings)) {
            return switch (verb) {
                case "count-acls" -> admin.describeAcls(AclBindingFilter.ANY).values().get().size();
                case "create-acl" -> admin.createAcls(List.of(Acls.reader("*"))).all().get();
                case "delete-acls" -> admin.deleteAcls(List.of(AclBindingFilter.ANY)).all().get().size();
                case "count-voters" -> admin.describeMetadataQuorum().quorumInfo().get().voters().size();
                case "count-unfenced" -> admin.describeCluster().nodes().get().size();
                case "unregister" -> admin.unregisterBroker(Integer.parseInt(args[0])).all().get();
                case "set" -> setAtBroker(admin, new ConfigEntry(args[0], args[1]));
                case "password" ->
                    admin.alterUserScramCredentials(List.of(user(args[0], SCRAM_SHA_512, 4096, args[1]))).all().get();
                case "bad-users" -> badUsers(admin);
                default -> throw new IllegalArgumentException(verb);
            };
        }
    }

    static Void write(Properties settings, String topic, byte[] value, int records) throws Exception {
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            for (int sent = 0; sent < records; sent++) producer.send(new ProducerRecord<>(topic, value)).get();
        }
        return null;
    }

    static String read(Properties settings, String topic, long offset) {
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            TopicPartition partition = new TopicPartition(topic, 0);
            consumer.assign(List.of(partition));
            consumer.seek(partition, offset);
            return consumer.poll(Duration.ofSeconds(60)).iterator().next().value();
        }
    }

    static Void setAtBroker(Admin admin, ConfigEntry entry) throws Exception {
        var broker = new ConfigResource(ConfigResource.Type.BROKER, "1");
        var change = new AlterConfigOp(entry, AlterConfigOp.OpType.SET);
        return admin.incrementalAlterConfigs(Map.of(broker, List.of(change))).all().get();
    }

    static UserScramCredentialAlteration user(String name, ScramMechanism mechanism, int iterations, String password) {
        return new UserScramCredentialUpsertion(name, new ScramCredentialInfo(mechanism, iterations), password);
    }

    static String badUsers(Admin admin) {
        var changes = List.of(
            user("few", SCRAM_SHA_512, 100, "secret"),
            user("", SCRAM_SHA_512, 4096, "secret"),
            user("odd", ScramMechanism.UNKNOWN, 4096, "secret"),
            user("twice", SCRAM_SHA_512, 4096, "secret"),
            user("twice", ScramMechanism.SCRAM_SHA_256, 4096, "secret"),
            new UserScramCredentialDeletion("absent", SCRAM_SHA_512),
            user("good", SCRAM_SHA_512, 4096, "secret"));
        var results = admin.alterUserScramCredentials(changes).values();
        var names = changes.stream().map(UserScramCredentialAlteration::user).distinct();
        return String.join(" ", names.map(name -> Rights.endOf(results.get(name)::get)).toList());
    }

    /**
     * Returns the number of handshakes, and the most key updates without a handshake in between. Only Java's debug log
     * tells them. Java reads both properties once, so this attempt must be the first attempt.
     */
    static String keyUpdates(Properties settings, String topic, int megabytes) throws Exception {
        Security.setProperty("jdk.tls.keyLimits", "AES/GCM/NoPadding KeyUpdate 2^20");
        System.setProperty("javax.net.debug", "ssl:handshake");
        AtomicInteger handshakes = new AtomicInteger(), updates = new AtomicInteger(), most = new AtomicInteger();
        System.setErr(new PrintStream(OutputStream.nullOutputStream()) {
            @Override
            public void write(byte[] bytes, int from, int length) {
                String entry = new String(bytes, from, length);
                if (entry.contains("Produced client Finished")) {
                    handshakes.incrementAndGet();
                    updates.set(0);
                }
                if (entry.contains("Produced KeyUpdate")) most.accumulateAndGet(updates.incrementAndGet(), Math::max);
            }
        });
        settings.put("ssl.cipher.suites", "TLS_AES_128_GCM_SHA256");
        settings.putAll(Map.of("enable.idempotence", "false", "retries", "0"));
        write(settings, topic, new byte[1_000_000], megabytes);
        return handshakes + " " + most;
    }
}
