import java.io.*;
import java.nio.file.*;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.*;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.runtime.jobgraph.SavepointRestoreSettings;
import org.apache.flink.runtime.minicluster.*;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;

/**
 * A Flink job that copies the topic "flink-in" to "flink-out" exactly once. It restores the newest checkpoint in its
 * directory, and takes checkpoints only on command.
 *
 * <p>Commands on standard input: "read N" answers when this process has read N records. "checkpoint" answers when a
 * checkpoint is complete.
 */
public class FlinkCopy {
    static final AtomicLong read = new AtomicLong();

    public static void main(String[] args) throws Exception {
        Path checkpoints = Files.createDirectories(Path.of(args[1], "checkpoints"));
        var config = Configuration.fromMap(Map.of(
            "execution.checkpointing.dir", checkpoints.toUri().toString(),
            "execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION",
            "restart-strategy.type", "fixed-delay",
            "restart-strategy.fixed-delay.attempts", "1000",
            "rest.bind-address", "127.0.0.1",
            "rest.bind-port", "0"));
        var environment = new StreamExecutionEnvironment(config).setParallelism(1);
        environment.enableCheckpointing(Duration.ofDays(365).toMillis());
        define(environment, args[0]);
        var job = environment.getStreamGraph().getJobGraph();
        newest(checkpoints).ifPresent(path -> job.setSavepointRestoreSettings(SavepointRestoreSettings.forPath(path)));
        var cluster = new MiniCluster(new MiniClusterConfiguration.Builder().setConfiguration(config).build());
        cluster.start();
        cluster.submitJob(job).get();

        var commands = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = commands.readLine()) != null; System.out.println("ok")) {
            if (line.equals("checkpoint")) cluster.triggerCheckpoint(job.getJobID()).get();
            else while (read.get() < Long.parseLong(line.split(" ")[1])) Thread.sleep(50);
        }
        System.exit(0);
    }

    static void define(StreamExecutionEnvironment environment, String bootstrap) {
        var source = KafkaSource.<String>builder()
            .setBootstrapServers(bootstrap)
            .setTopics("flink-in")
            .setGroupId("flink")
            .setValueOnlyDeserializer(new SimpleStringSchema())
            .build();
        var records = KafkaRecordSerializationSchema.<String>builder()
            .setTopic("flink-out")
            .setValueSerializationSchema(new SimpleStringSchema())
            .build();
        var sink = KafkaSink.<String>builder()
            .setBootstrapServers(bootstrap)
            .setRecordSerializer(records)
            .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
            .setTransactionalIdPrefix("flink-sink")
            .setProperty("transaction.timeout.ms", "600000")
            .build();
        environment.fromSource(source, WatermarkStrategy.noWatermarks(), "in")
            .filter(value -> read.incrementAndGet() > 0)
            .sinkTo(sink);
    }

    static Optional<String> newest(Path checkpoints) throws IOException {
        try (var files = Files.walk(checkpoints)) {
            return files.filter(file -> file.endsWith("_metadata"))
                .max(Comparator.comparingLong(file -> file.toFile().lastModified()))
                .map(file -> file.getParent().toUri().toString());
        }
    }
}
