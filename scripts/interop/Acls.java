import static org.apache.kafka.common.acl.AclOperation.*;
import static org.apache.kafka.common.acl.AclPermissionType.ALLOW;
import static org.apache.kafka.common.acl.AclPermissionType.DENY;
import static org.apache.kafka.common.resource.PatternType.LITERAL;
import static org.apache.kafka.common.resource.PatternType.PREFIXED;

import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.common.utils.Utils;

/**
 * Acls (BOOTSTRAP ADMIN_FILE ALICE_FILE)...: tries ACLs on each cluster, and prints what happens. A line "--" ends each
 * cluster. A cluster has one broker, and a topic "orders".
 */
public class Acls {
    static final String ALICE = "User:alice";
    static Admin admin;
    static Properties alice;
    static Random random;

    public static void main(String[] args) throws Exception {
        for (int at = 0; at < args.length; at += 3) {
            admin = Admin.create(settings(args[at], args[at + 1]));
            alice = settings(args[at], args[at + 2]);
            random = new Random(1);
            System.out.println("38 describe: " + outcome(Acls::all));
            System.out.println("38 create: " + outcome(() -> admin.createAcls(List.of(reader("*"))).all().get()));
            System.out.println("38 delete: " + outcome(() -> delete(AclBindingFilter.ANY)));
            if (outcome(Acls::all).equals("ok")) {
                writeRecord(settings(args[at], args[at + 1]));
                decisions();
                filters();
                badItems();
                set(Set.of());
            }
            admin.close();
            System.out.println("--");
        }
    }

    static Properties settings(String bootstrap, String file) throws Exception {
        Properties settings = Utils.loadProps(file);
        settings.put("bootstrap.servers", bootstrap);
        settings.put("fetch.max.wait.ms", "10");
        return settings;
    }

    static void writeRecord(Properties settings) throws Exception {
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            producer.send(new ProducerRecord<>("orders", "value")).get();
        }
    }

    static String outcome(Callable<?> work) {
        try {
            work.call();
            return "ok";
        } catch (Exception error) {
            return (error instanceof ExecutionException ? error.getCause() : error).getClass().getSimpleName();
        }
    }

    static AclBinding acl(String name, PatternType pattern, String user, AclOperation what, AclPermissionType how) {
        ResourcePattern topic = new ResourcePattern(ResourceType.TOPIC, name, pattern);
        return new AclBinding(topic, new AccessControlEntry(user, "*", what, how));
    }

    static AclBinding reader(String host) {
        ResourcePattern topic = new ResourcePattern(ResourceType.TOPIC, "orders", LITERAL);
        return new AclBinding(topic, new AccessControlEntry(ALICE, host, READ, ALLOW));
    }

    static Set<AclBinding> all() throws Exception {
        return new HashSet<>(admin.describeAcls(AclBindingFilter.ANY).values().get());
    }

    static Collection<AclBinding> delete(AclBindingFilter filter) throws Exception {
        return admin.deleteAcls(List.of(filter)).all().get();
    }

    /** A broker learns of changes in their order. So a broker that shows a new mark has all earlier changes. */
    static void settle() throws Exception {
        AclBinding mark = acl("mark", LITERAL, "User:mark", READ, ALLOW);
        admin.createAcls(List.of(mark)).all().get();
        while (!all().contains(mark)) Thread.sleep(10);
        delete(mark.toFilter());
        while (all().contains(mark)) Thread.sleep(10);
    }

    static void set(Set<AclBinding> wanted) throws Exception {
        delete(AclBindingFilter.ANY);
        admin.createAcls(wanted).all().get();
        settle();
    }

    static void tryWith(String name, AclBinding... acls) throws Exception {
        set(Set.of(acls));
        tryNow(name);
    }

    static void tryNow(String name) {
        try (var consumer = new KafkaConsumer<>(alice, new StringDeserializer(), new StringDeserializer())) {
            String metadata = outcome(() -> consumer.partitionsFor("orders").get(0));
            TopicPartition partition = new TopicPartition("orders", 0);
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0);
            String fetch = outcome(() -> consumer.poll(Duration.ofSeconds(60)).iterator().next());
            System.out.println(name + ": " + metadata + " " + fetch);
        }
    }

    static void decisions() throws Exception {
        tryWith("30");
        tryWith("31", acl("orders", LITERAL, "User:bob", WRITE, ALLOW));
        tryWith("32", acl("orders", LITERAL, ALICE, READ, DENY), acl("*", LITERAL, "User:*", ALL, ALLOW));
        AclBinding middle = acl("ord", PREFIXED, ALICE, ALL, DENY);
        AclBinding longest = acl("order", PREFIXED, ALICE, READ, DENY);
        tryWith("34 three", acl("o", PREFIXED, ALICE, READ, ALLOW), middle, longest);
        delete(middle.toFilter());
        settle();
        tryNow("34 two");
        tryWith("35 inside", reader("127.0.0.0/8"));
        tryWith("35 outside", reader("10.0.0.0/8"), reader("2001:db8::1"), reader("::1"), reader("localhost"));
    }

    @SafeVarargs
    static <T> T pick(T... values) {
        return values[random.nextInt(values.length)];
    }

    static AclBinding randomAcl() {
        ResourceType type = pick(ResourceType.TOPIC, ResourceType.GROUP, ResourceType.USER);
        return new AclBinding(
            new ResourcePattern(type, pick("*", "a", "ab", "abc", "b", "*b"), pick(LITERAL, PREFIXED)),
            new AccessControlEntry(pick(ALICE, "User:*", "Group:x"), pick("*", "10.0.0.1", "10.0.0.0/8"),
                pick(ALL, READ, DESCRIBE), pick(ALLOW, DENY)));
    }

    static AclBindingFilter randomFilter() {
        AclBinding near = randomAcl();
        AccessControlEntry entry = near.entry();
        return new AclBindingFilter(
            new ResourcePatternFilter(pick(ResourceType.ANY, near.pattern().resourceType()),
                pick(null, "abz", near.pattern().name(), near.pattern().name()),
                pick(PatternType.ANY, PatternType.MATCH, LITERAL, PREFIXED)),
            new AccessControlEntryFilter(pick(null, entry.principal()), pick(null, entry.host()),
                pick(ANY, entry.operation()), pick(AclPermissionType.ANY, entry.permissionType())));
    }

    static void show(String name, Collection<AclBinding> acls) {
        int digest = acls.stream().map(AclBinding::toString).sorted().toList().hashCode();
        System.out.println(name + ": " + acls.size() + " ACLs " + digest);
    }

    static void filters() throws Exception {
        Set<AclBinding> many = new HashSet<>();
        while (many.size() < 500) many.add(randomAcl());
        set(many);
        show("36 all", all());
        for (int round = 0; round < 100; round++) {
            AclBindingFilter filter = randomFilter();
            show("36 describe " + filter, admin.describeAcls(filter).values().get());
        }
        for (int round = 0; round < 6; round++) {
            List<AclBindingFilter> filters = List.of(randomFilter(), randomFilter(), randomFilter(), randomFilter());
            show("36 delete " + filters, admin.deleteAcls(filters).all().get());
        }
        settle();
        show("36 left", all());
    }

    static void badItems() throws Exception {
        List<AclBinding> items = new ArrayList<>();
        for (String host : List.of("*", "", "a b", "10.0.0.0/33", "a/8", "10.1.2.3/8", "::/0", "::ffff:10.0.0.0/104")) {
            items.add(reader(host));
        }
        for (String user : List.of("alice", "", "User:", ":")) items.add(acl("t", LITERAL, user, READ, ALLOW));
        items.add(acl("", PREFIXED, ALICE, READ, ALLOW));
        items.add(new AclBinding(new ResourcePattern(ResourceType.CLUSTER, "x", LITERAL), reader("*").entry()));
        var results = admin.createAcls(items).values();
        for (AclBinding item : items) System.out.println("37 " + item + ": " + outcome(() -> results.get(item).get()));
        settle();
        show("37 left", all());
    }
}
