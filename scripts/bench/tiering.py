"""Object storage: Kagami on MinIO, beside Kafka with the tests' folder plug-in, and beside curl."""
import contextlib
import hashlib
import os
import selectors
import signal
import socket
import struct
import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import bench
import dr
import kprobe
from kprobe import A, S
from stage import SCRIPTS, Kafka, Site, Stage, link, metric, page_of, rkperf, run, series, until
from synchronous import latencies, steady

USER, SECRET, BUCKET = "kagami", "kagami-secret", "tier"
DELAY_MS, BYTES_PER_SECOND = 50, 15_000_000
RECORD_BYTES, MIB, GIB = 10_000, 1 << 20, 1 << 30
TIERED, EVICTING = {"remote.storage.enable": "true"}, {"local.retention.ms": "1"}
PROMPT_RETENTION = ["log.initial.task.delay.ms=0", "log.retention.check.interval.ms=500"]
WITHOUT_TIERING = "no tiering"
CURLS = 4


class Minio:
    """run.py ends it."""

    def __init__(self, stage: Stage) -> None:
        self.port, folder = stage.port + 900, stage.work / "minio"
        folder.mkdir()
        settings = {"ROOT_USER": USER, "ROOT_PASSWORD": SECRET, "PROMETHEUS_AUTH_TYPE": "public",
                    "UPDATE": "off", "BROWSER": "off", "CALLHOME_ENABLE": "off"}
        self.process = subprocess.Popen(
            [run(SCRIPTS / "minio.sh").strip() + "/minio", "server", "--quiet", "--address", f"127.0.0.1:{self.port}",
             "--certs-dir", "certs", "store"],
            cwd=folder, env=os.environ | {f"MINIO_{name}": value for name, value in settings.items()},
            stdout=(folder / "server.log").open("w"), stderr=subprocess.STDOUT, start_new_session=True)
        self.url = f"http://127.0.0.1:{self.port}/{BUCKET}"
        # A starting MinIO answers with Retry-After, for which curl's own retries would wait a minute.
        until("MinIO has the bucket", self.has_created_bucket, limit_s=60)

    def has_created_bucket(self) -> bool:
        with contextlib.suppress(RuntimeError):
            self.curl("--request", "PUT", self.url)
            return True
        return False

    def curl(self, *words: object, body_hash: str = "UNSIGNED-PAYLOAD") -> None:
        run("curl", "--silent", "--show-error", "--fail", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3",
            "--user", f"{USER}:{SECRET}", "--header", f"x-amz-content-sha256:{body_hash}", *words)

    def counted(self) -> dict[str, float]:
        """MinIO leaves out what is 0."""
        page = page_of(self.port, "/minio/metrics/v3/api/requests")
        names = {"PUT": 'total{name="PutObject"', "GET": 'total{name="GetObject"', "LIST": 'total{name="ListObjects',
                 "PUT under way": 'inflight_total{name="PutObject"', "received": "traffic_received_bytes"}
        return {what: sum(series(page, f"minio_api_requests_{name}")) for what, name in names.items()}

    def upload_rate(self, before: dict[str, float], size: int) -> float:
        """MB/s, from the start of the first PUT until so many bytes are stored."""
        def has(least: int, is_under_way: bool) -> bool:
            now = self.counted()
            has_arrived = now["received"] - before["received"] >= least
            return has_arrived or now["PUT under way"] > 0 if is_under_way else has_arrived and not now["PUT under way"]
        until("the first upload", lambda: has(MIB, True), 0.01)
        began = time.monotonic()
        # The slack allows for rounding in the metrics.
        until("the last upload", lambda: has(size - MIB, False), 0.03)
        return size / (time.monotonic() - began) / 1e6

    @contextlib.contextmanager
    def hanging(self) -> Iterator[None]:
        self.process.send_signal(signal.SIGSTOP)
        yield
        self.process.send_signal(signal.SIGCONT)


def tiered_site(stage: Stage, store_port: int, *properties: str, brokers: int = 1, evicts: bool = True) -> Site:
    site = Site(stage, stage.build, "tiered", 1, brokers)
    site.properties = ["remote.log.storage.system.enable=true", *properties]
    site.broker_properties = [
        f"remote.log.store.url=s3://{BUCKET}/bench", f"remote.log.store.endpoint=http://127.0.0.1:{store_port}",
        f"remote.log.store.access.key.id={USER}", f"remote.log.store.secret.access.key={SECRET}",
        "log.remote.upload.deadline.ms=1000", *(PROMPT_RETENTION if evicts else []),
    ]
    return site


def tiered_kafka(stage: Stage) -> Kafka:
    kafka, folder = Kafka(stage, stage.build, "kafka", 0), stage.work / "folder"
    folder.mkdir()
    kafka.properties = [
        "remote.log.storage.system.enable=true", "remote.log.storage.manager.class.name=FolderStorage",
        f"remote.log.storage.manager.class.path={run(SCRIPTS / 'interop/remote-storage.sh').strip()}",
        f"rsm.config.folder={folder}", f"rsm.config.delay.ms={DELAY_MS}",
        f"rsm.config.bytes.per.second={BYTES_PER_SECOND}", "rsm.config.rate.for.each.read=true",
        "remote.log.metadata.manager.listener.name=PLAINTEXT", "remote.log.manager.task.interval.ms=500",
        *(f"rlmm.config.remote.log.metadata.topic.{key}=1"
          for key in ("replication.factor", "min.isr", "num.partitions")),
        f"log.segment.bytes={64 * MIB}", *PROMPT_RETENTION,
    ]
    return kafka


def fill(site: Site, topic: str, records: int) -> int:
    """Returns the bytes of the log. Tiering is turned on afterwards, so that the objects are full."""
    rkperf(f"produce -b {site.bootstrap} -t {topic} -n {records} -s {RECORD_BYTES} -X batch.size=131072 "
           "-X linger.ms=100 -X sticky.partitioning.linger.ms=0 -X queue.buffering.max.kbytes=65536")
    return site.log_bytes(topic)


def configure(site: Site, topic: str, configs: dict[str, str]) -> None:
    changes = A([S(key) + b"\0" + S(value) for key, value in configs.items()])
    with kprobe.first_up(site.bootstrap, 30) as connection:
        answer = connection.call(44, 0, A([b"\x02" + S(topic) + changes]) + b"\0")  # IncrementalAlterConfigs
    if answer.take("iih")[2]:
        raise RuntimeError(f"{site.name} refuses {configs}: {answer.string()}")


def await_eviction(site: Site, topic: str, size: int) -> None:
    until(f"{site.name} has evicted {topic}", lambda: site.log_bytes(topic) < size / 100, limit_s=120)


def empty_caches(site: Site, topic: str, records: int) -> None:
    """Restarts the first broker. Kafka needs none of this, because it keeps no remote records."""
    site.cluster("stop", "broker-1")
    site.cluster("start", "broker-1")

    def serves() -> bool:
        with contextlib.suppress(OSError):
            return bench.ends(site.bootstrap, topic) == records
        return False
    until(f"{site.name} serves {topic} again", serves)


def read(site: Site, topic: str, records: int, limit_s: int) -> Any:
    return rkperf(f"read -b {site.bootstrap} -t {topic} -n {records} -d {limit_s}")


def cold_read(stage: Stage) -> None:
    """A read ends after 8 s. Only reads have a limited rate, so that the set-up is short."""
    store, topics = Minio(stage), stage.sized({1: 50_000, 50: 100_000}, {1: 1_000, 5: 1_000})
    sites: dict[str, Site] = {"Kafka": tiered_kafka(stage)} if stage.has_peers else {}
    sites[stage.build.name] = tiered_site(stage, store.port + 1)
    with contextlib.ExitStack() as stack:
        stack.enter_context(link(store.port + 1, store.port, DELAY_MS, BYTES_PER_SECOND))
        sizes = {}
        for site in sites.values():
            stack.enter_context(site)
            for partitions, records in topics.items():
                site.create(topic := f"of{partitions}", partitions)
                sizes[site, topic] = fill(site, topic, records)
                configure(site, topic, TIERED | EVICTING)
        for (site, topic), size in sizes.items():
            await_eviction(site, topic, size)
        os.sync()
        for partitions, records in list(topics.items()) * stage.runs:
            for system, site in sites.items():
                if isinstance(site, Kafka):
                    read(site, f"of{partitions}", records, 2)  # Warms the JVM up.
                else:
                    empty_caches(site, f"of{partitions}", records)
                found = read(site, f"of{partitions}", records, stage.sized(8, 2))
                stage.record(f"{partitions} partition{'s' * (partitions > 1)}", system,
                             {"MB/s": found["MB_s"], "until the first record, ms": found["first_ms"]})


def transfer_by_curl(stage: Stage, store: Minio, folder: str, size: int) -> None:
    file = stage.work / "object"
    file.write_bytes(body := os.urandom(size // stage.sized(16, CURLS)))
    os.sync()
    shares = [[f"{store.url}/{folder}/{curl}-{number}" for number in range(stage.sized(16 // CURLS, 1))]
              for curl in range(CURLS)]

    def transfer(flag: str, path: object, urls: list[str]) -> None:
        store.curl(*(word for url in urls for word in (flag, path, url)))

    def upload_signed(urls: list[str]) -> None:
        for url in urls:
            store.curl("--upload-file", file, f"{url}-signed", body_hash=hashlib.sha256(body).hexdigest())
    with ThreadPoolExecutor(CURLS) as pool:
        before = store.counted()
        uploads = [pool.submit(transfer, "--upload-file", file, urls) for urls in shares]
        stage.record("upload", f"{CURLS} curl", {"MB/s": store.upload_rate(before, size)})
        for upload in uploads:
            upload.result()
        began = time.monotonic()
        list(pool.map(lambda urls: transfer("--output", os.devnull, urls), shares))
        stage.record("cold read", f"{CURLS} curl", {"MB/s": size / (time.monotonic() - began) / 1e6})
        os.sync()
        before = store.counted()
        uploads = [pool.submit(upload_signed, urls) for urls in shares]
        stage.record("upload", f"{CURLS} curl with SHA-256", {"MB/s": store.upload_rate(before, size)})
        for upload in uploads:
            upload.result()


def record_transfer(stage: Stage, case: str, rate: float, size: int, meter: Any, requests: dict[str, float]) -> None:
    stage.record(case, stage.build.name, {
        "MB/s": rate, **{f"{call} requests for each GiB": count * GIB / size for call, count in requests.items()},
        "CPU s/GB of the broker": meter.r["cpu_s"]["tiered/broker-1"] / size * 1e9,
        "peak memory of the broker, MiB": meter.r["rss_peak_MB"]["tiered/broker-1"],
    })


def on_minio(stage: Stage) -> None:
    """Kagami has one partition for each curl. MinIO counts the requests."""
    store, wanted = Minio(stage), stage.sized(GIB, 64 * MIB)
    for number in range(stage.runs):
        if stage.has_peers:
            transfer_by_curl(stage, store, f"curl-{number}", wanted)
        with tiered_site(stage, store.port) as site:
            # The first tiered topic makes the cluster write its owner.
            site.create("first", 1, TIERED | EVICTING)
            fill(site, "first", 10)
            await_eviction(site, "first", 10 * RECORD_BYTES)
            site.create("history", CURLS)
            # A little less than four full objects for each partition, as each curl sends.
            size = fill(site, "history", records := wanted * 98 // 100 // RECORD_BYTES)
            os.sync()
            before = store.counted()
            with bench.Meter(site.pids()) as meter:
                configure(site, "history", TIERED)
                rate = store.upload_rate(before, size)
            record_transfer(stage, "upload", rate, size, meter, {"PUT": store.counted()["PUT"] - before["PUT"]})
            configure(site, "history", EVICTING)
            await_eviction(site, "history", size)
            empty_caches(site, "history", records)
            os.sync()
            before = store.counted()
            with bench.Meter(site.pids()) as meter:
                found = read(site, "history", records, 60)
            after = store.counted()
            record_transfer(stage, "cold read", found["MB_s"], size * found["records"] // records, meter,
                            {call: after[call] - before[call] for call in ("GET", "LIST")})


def produce_while_hanging(stage: Stage) -> None:
    store, seconds = Minio(stage), stage.sized(4, 1)
    with Site(stage, stage.build, "plain", 0) as plain, tiered_site(stage, store.port) as tiered:
        plain.create("orders", 1)
        tiered.create("orders", 1, TIERED | EVICTING)
        for _ in range(stage.runs):
            for system, site in (WITHOUT_TIERING, plain), (stage.build.name, tiered):
                if site is tiered:
                    await_eviction(site, "orders", fill(site, "orders", 100) or 1)
                with store.hanging():
                    found = latencies(steady(site, "orders", 4, 2000, seconds))
                stage.record("2,000 records/s", system, {f"{what}, ms": ms for what, ms in found.items()})
            await_eviction(tiered, "orders", MIB)


def failover_without_store(stage: Stage) -> None:
    """Two copies of one source, which check their retention equally often. The store hangs during both failovers."""
    store, java, count = Minio(stage), dr.Producers(stage), stage.sized(1000, 10)
    copies = {WITHOUT_TIERING: Site(stage, stage.build, "plain", 2),
              stage.build.name: tiered_site(stage, store.port, "log.remote.storage.enable=true", evicts=False)}
    with Site(stage, stage.build, "paris", 0) as paris, contextlib.ExitStack() as stack:
        dr.fill(java, paris, count)
        for copy in copies.values():
            stack.enter_context(copy).kagami(f"mirror create --source {paris.bootstrap}")
            dr.add(copy)
        until("each partition has an object", lambda: store.counted()["PUT"] > count)
        for number in range(stage.runs):
            if number:
                paris.start()
                paris.await_isr(1)
                for copy in copies.values():
                    copy.kagami("mirror failover --all --undo --yes")
                    copy.await_copy()
            # The uploads are committed, and the checkpoints written.
            time.sleep(stage.sized(6, 2))
            paris.kill()
            with store.hanging():
                for system, copy in list(copies.items())[::-1 if number % 2 else 1]:
                    took_ms = copy.kagami("mirror failover --all")["took_ms"]
                    stage.record(f"{count:,} partitions", system, {"the last partition is writable, ms": took_ms})


def read_everywhere(site: Site, topic: str, records: int, count: int, seconds: int) -> Iterator[list[int]]:
    """Each reader begins at another offset, and drops its answers unread. Yields their bytes five times a second."""
    received, answers, left = [0] * count, [0] * count, [0] * count
    readers, unused = selectors.DefaultSelector(), bytearray(MIB)

    def ask(number: int, connection: kprobe.Conn) -> None:
        offset = (number * records // count + received[number] // RECORD_BYTES) % records
        wanted = A([S(topic) + A([struct.pack(">iiqqi", 0, -1, offset, -1, MIB)])])
        connection.send(1, 11, struct.pack(">iiiibii", -1, 500, 1, MIB, 0, 0, -1) + wanted + A([]) + S(""))
    with contextlib.ExitStack() as stack:
        for number in range(count):
            connection = stack.enter_context(kprobe.first_up(site.bootstrap, 30))
            readers.register(connection.s, selectors.EVENT_READ, (number, connection))
            ask(number, connection)
        for _ in range(5 * seconds):
            pause_ends = time.monotonic() + 0.2
            while time.monotonic() < pause_ends:
                for key, _ in readers.select(0.05):
                    number, connection = key.data
                    if not left[number]:
                        left[number] = answers[number] = int.from_bytes(connection._n(4), "big")
                    dropped = connection.s.recv_into(unused, min(left[number], MIB), socket.MSG_TRUNC)
                    assert dropped, "the broker has closed a reader's connection"
                    left[number] -= dropped
                    if not left[number]:
                        received[number] += answers[number] if answers[number] > RECORD_BYTES else 0
                        ask(number, connection)
            yield received


def memory_of_readers(stage: Stage, site: Site, topic: str, records: int) -> dict[str, float | None]:
    site.serve_metrics()
    empty_caches(site, topic, records)
    broker, gauge = site.pids()["tiered/broker-1"], [0.0]
    idle_mib = bench.status_kb(broker, "VmRSS") / 1024
    with bench.Meter({"broker": broker}) as meter:
        for received in read_everywhere(site, topic, records, *stage.sized((1000, 8), (20, 1))):
            gauge.append(metric(site.port + 10, "/metrics", "kagami_remote_memory_bytes"))
    return {"memory of the broker before, MiB": idle_mib, "its peak, MiB": meter.r["rss_peak_MB"]["broker"],
            "peak of kagami_remote_memory_bytes, MiB": max(gauge) / MIB,
            "readers that got records": sum(map(bool, received)), "MB/s": sum(received) / meter.r["wall_s"] / 1e6}


def first_partition(site: Site, topic: str) -> Any:
    with kprobe.first_up(site.bootstrap, 30) as connection:
        return next(iter(connection.metadata([topic])["topics"][topic]["partitions"]), None)


def reassign(site: Site, topic: str, brokers: list[int]) -> float:
    """Returns the seconds until exactly these brokers are in sync."""
    replicas = bytes([len(brokers) + 1]) + struct.pack(f">{len(brokers)}i", *brokers)
    topics = b"\x02" + bytes([len(topic) + 1]) + topic.encode() + b"\x02" + struct.pack(">i", 0) + replicas + b"\0\0"
    began = time.monotonic()
    with kprobe.first_up(site.bootstrap, 30) as connection:
        connection.call(45, 0, b"\0" + struct.pack(">i", 30_000) + topics + b"\0")  # AlterPartitionReassignments
    until(f"{brokers} are in sync", lambda: sorted(first_partition(site, topic)["isr"]) == brokers, 0.003, 60)
    return time.monotonic() - began


def restore(site: Site, topic: str, name: str, records: int) -> float:
    """Returns the seconds until a consumer has the first records."""
    def is_readable() -> bool:
        partition = first_partition(site, name)
        if not partition or partition["leader"] < 0:
            return False
        with kprobe.Conn(site.bootstrap.split(",")[partition["leader"] - 1], 30) as connection:
            return bool(connection.fetch(name, {0: 0})[0][2])
    began = time.monotonic()
    site.kagami(f"topic restore --topic {topic} --as {name} --yes")
    until(f"{name} is readable", is_readable, 0.003, 60)
    seconds = time.monotonic() - began
    assert bench.ends(site.bootstrap, name) == records, f"{name} lacks records"
    return seconds


def history(stage: Stage) -> None:
    """Objects have 8 MiB, so that a history of 2 GB has many of them."""
    store, most, topic = Minio(stage), stage.sized(200_000, 5_000), "history"
    for system, records in ("a tenth of the history", most // 10), (stage.build.name, most):
        with tiered_site(stage, store.port, f"remote.log.object.bytes={8 * MIB}", "remote.log.restore.interval.ms=1000",
                         brokers=2) as site:
            bench.fresh_topic(site.bootstrap, topic, 1, 1)
            reassign(site, topic, [1])
            size = fill(site, topic, records)
            configure(site, topic, TIERED | EVICTING)
            await_eviction(site, topic, size)
            os.sync()
            stage.record("cold readers", system, memory_of_readers(stage, site, topic, records))
            for _ in range(stage.runs):
                stage.record("a new replica", system, {"until it is in sync, ms": 1000 * reassign(site, topic, [1, 2])})
                reassign(site, topic, [1])
                time.sleep(0.5)
            # The restore of a deleted topic takes the newest point that has it.
            bench.drop_topic(site.bootstrap, topic)
            until("the topic is gone", lambda: not first_partition(site, topic))
            time.sleep(0.5)
            for number in range(stage.runs):
                took = restore(site, topic, f"restored{number}", records)
                stage.record("a restore", system, {"until it is readable, ms": 1000 * took})
