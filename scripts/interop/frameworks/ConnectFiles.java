import java.io.*;
import java.util.*;
import org.apache.kafka.connect.cli.ConnectDistributed;
import org.apache.kafka.connect.runtime.Herder;
import org.apache.kafka.connect.runtime.rest.entities.ConnectorInfo;
import org.apache.kafka.connect.util.FutureCallback;

/**
 * A distributed Connect worker. The line "create" on standard input makes two connectors: the file "in" goes exactly
 * once to the topic "connect-lines", and that topic goes to the file "out". The line "delete NAME" deletes one.
 */
public class ConnectFiles {
    public static void main(String[] args) throws Exception {
        var config = new HashMap<>(Map.of(
            "bootstrap.servers", args[0],
            "group.id", "workers",
            "listeners", "http://127.0.0.1:0",
            "plugin.discovery", "service_load",
            "exactly.once.source.support", "enabled",
            "offset.flush.interval.ms", "500",
            "offset.storage.partitions", "1",
            "status.storage.partitions", "1",
            "key.converter", "org.apache.kafka.connect.storage.StringConverter",
            "value.converter", "org.apache.kafka.connect.storage.StringConverter"));
        for (String store : List.of("config", "offset", "status")) {
            config.put(store + ".storage.topic", "workers-" + store);
            config.put(store + ".storage.replication.factor", "1");
        }
        var security = new Properties();
        var file = new File(args[1], "client.properties");
        if (file.exists()) {
            try (var input = new FileReader(file)) {
                security.load(input);
            }
        }
        for (String key : security.stringPropertyNames()) {
            for (String client : List.of("", "producer.", "consumer.", "admin.")) {
                config.put(client + key, security.getProperty(key));
            }
        }
        Herder herder = new ConnectDistributed().startConnect(config).herder();
        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = commands.readLine()) != null; ) {
            if (line.startsWith("delete ")) {
                var deleted = new FutureCallback<Herder.Created<ConnectorInfo>>();
                herder.deleteConnectorConfig(line.substring("delete ".length()), deleted);
                deleted.get();
            } else {
                create(herder, "FileStreamSource", args[1] + "/in", "topic");
                create(herder, "FileStreamSink", args[1] + "/out", "topics");
            }
            System.out.println("ok");
        }
        System.exit(0);
    }

    static void create(Herder herder, String name, String file, String topicKey) throws Exception {
        var config = Map.of("name", name, "connector.class", name, "file", file, topicKey, "connect-lines");
        var created = new FutureCallback<Herder.Created<ConnectorInfo>>();
        herder.putConnectorConfig(name, config, true, created);
        created.get();
    }
}
