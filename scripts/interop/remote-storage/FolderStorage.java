import java.io.ByteArrayInputStream;
import java.io.FilterInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.server.log.remote.storage.LogSegmentData;
import org.apache.kafka.server.log.remote.storage.RemoteLogSegmentMetadata;
import org.apache.kafka.server.log.remote.storage.RemoteResourceNotFoundException;
import org.apache.kafka.server.log.remote.storage.RemoteStorageException;
import org.apache.kafka.server.log.remote.storage.RemoteStorageManager;

/**
 * Remote storage in a folder. Keys, after rsm.config.: folder, bytes.per.second (shared by all readers, unless
 * rate.for.each.read is true), and delay.ms (before each read). While the folder has a file TOPIC.slow, each read of
 * that topic waits a second longer.
 */
public class FolderStorage implements RemoteStorageManager {
    private static final String LOG = "LOG";
    private static final long SLOW_MS = 1_000;

    private Path folder;
    private long bytesPerSecond;
    private long delayMs;
    private boolean isRateForEachRead;
    private final Line shared = new Line();

    @Override
    public void configure(Map<String, ?> configs) {
        folder = Path.of(configs.get("folder").toString());
        bytesPerSecond = Long.parseLong(configs.get("bytes.per.second").toString());
        delayMs = Long.parseLong(configs.get("delay.ms").toString());
        isRateForEachRead = "true".equals(String.valueOf(configs.get("rate.for.each.read")));
    }

    private Path file(RemoteLogSegmentMetadata segment, Object part) {
        return folder.resolve(segment.remoteLogSegmentId().id() + "." + part);
    }

    private static void copy(Path from, Path to) throws IOException {
        Files.copy(from, to, StandardCopyOption.REPLACE_EXISTING);
    }

    @Override
    public Optional<RemoteLogSegmentMetadata.CustomMetadata> copyLogSegmentData(
            RemoteLogSegmentMetadata segment, LogSegmentData data) throws RemoteStorageException {
        try {
            copy(data.logSegment(), file(segment, LOG));
            copy(data.offsetIndex(), file(segment, IndexType.OFFSET));
            copy(data.timeIndex(), file(segment, IndexType.TIMESTAMP));
            copy(data.producerSnapshotIndex(), file(segment, IndexType.PRODUCER_SNAPSHOT));
            if (data.transactionIndex().isPresent()) {
                copy(data.transactionIndex().get(), file(segment, IndexType.TRANSACTION));
            }
            ByteBuffer epochs = data.leaderEpochIndex().duplicate();
            byte[] bytes = new byte[epochs.remaining()];
            epochs.get(bytes);
            Files.write(file(segment, IndexType.LEADER_EPOCH), bytes);
            return Optional.empty();
        } catch (IOException e) {
            throw new RemoteStorageException(e);
        }
    }

    @Override
    public InputStream fetchLogSegment(RemoteLogSegmentMetadata segment, int start) throws RemoteStorageException {
        boolean isSlow = Files.exists(folder.resolve(segment.topicIdPartition().topic() + ".slow"));
        waitUntil(System.nanoTime() + (delayMs + (isSlow ? SLOW_MS : 0)) * 1_000_000);
        try {
            InputStream in = Files.newInputStream(file(segment, LOG));
            in.skipNBytes(start);
            Line line = isRateForEachRead ? new Line() : shared;
            return new FilterInputStream(in) {
                @Override
                public int read(byte[] buffer, int offset, int length) throws IOException {
                    int count = super.read(buffer, offset, length);
                    waitUntil(line.book(Math.max(count, 0)));
                    return count;
                }
            };
        } catch (IOException e) {
            throw new RemoteStorageException(e);
        }
    }

    /** Kafka's broker reads no further than it needs, so the end does not matter. */
    @Override
    public InputStream fetchLogSegment(RemoteLogSegmentMetadata segment, int start, int end)
            throws RemoteStorageException {
        return fetchLogSegment(segment, start);
    }

    private class Line {
        private long busyUntilNanos = System.nanoTime();

        /** Returns when these bytes have passed. */
        synchronized long book(int bytes) {
            busyUntilNanos = Math.max(busyUntilNanos, System.nanoTime()) + bytes * 1_000_000_000L / bytesPerSecond;
            return busyUntilNanos;
        }
    }

    private static void waitUntil(long nanos) {
        while (nanos > System.nanoTime() && !Thread.currentThread().isInterrupted()) {
            LockSupport.parkNanos(nanos - System.nanoTime());
        }
    }

    @Override
    public InputStream fetchIndex(RemoteLogSegmentMetadata segment, IndexType type) throws RemoteStorageException {
        if (!Files.exists(file(segment, type))) {
            throw new RemoteResourceNotFoundException("no " + type + " index");
        }
        try {
            return new ByteArrayInputStream(Files.readAllBytes(file(segment, type)));
        } catch (IOException e) {
            throw new RemoteStorageException(e);
        }
    }

    @Override
    public void deleteLogSegmentData(RemoteLogSegmentMetadata segment) throws RemoteStorageException {
        try {
            Files.deleteIfExists(file(segment, LOG));
            for (IndexType type : IndexType.values()) {
                Files.deleteIfExists(file(segment, type));
            }
        } catch (IOException e) {
            throw new RemoteStorageException(e);
        }
    }

    @Override
    public void close() {}
}
