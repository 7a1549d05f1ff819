"""One machine that backs a cluster up to MinIO, and the rebuild from that bucket."""
import contextlib
import json
import os
import shutil
import time
from collections.abc import Iterator
from typing import Any

import bench
import kprobe
from stage import Site, Stage, link, rkperf, run, until
from tiering import BUCKET, DELAY_MS, MIB, RECORD_BYTES, Minio, tiered_site

BACKUP_KEYS = ["log.remote.storage.enable=true", "remote.log.backup.compacted.enable=true"]
DEFAULT_INTERVAL_MS = 300_000


def backup_site(stage: Stage, store_port: int, folder: str, interval_ms: int, brokers: int = 1) -> Site:
    site = tiered_site(stage, store_port, *BACKUP_KEYS, brokers=brokers, evicts=False)
    site.broker_properties += [
        f"remote.log.store.url=s3://{BUCKET}/{folder}", f"remote.log.restore.interval.ms={interval_ms}",
        f"log.remote.upload.deadline.ms={interval_ms}", "group.initial.rebalance.delay.ms=0",
    ]
    return site


@contextlib.contextmanager
def copying(source: Site, backup: Site) -> Iterator[None]:
    with backup:
        backup.kagami(f"mirror create --source {source.bootstrap}")
        backup.kagami("mirror add --topic .* --wait")
        yield


def points(site: Site, topic: str) -> Any:
    return [point for point in site.kagami(f"remote points --topic {topic}")["points"] if point["topic"]]


def await_point(site: Site, topic: str, records: int) -> Any:
    def has_all() -> bool:
        return any(point["topic"]["offsets"] == records for point in points(site, topic))
    until(f"a restore point has {records} records of {topic}", has_all, 1, 400)
    return points(site, topic)[-1]


def consume_one(site: Site) -> int:
    """Returns the record's offset. The consumer is a member of a group, and commits."""
    return int(run("kcat", "-b", site.bootstrap, "-G", "billing", "-X", "auto.offset.reset=earliest",
                   "-q", "-c", 1, "-f", "%o", "long"))


def back_up_history(stage: Stage, store: Minio, folder: str, partitions: int, objects: int) -> str:
    """Returns the owner. Each batch becomes an object, and the one partition of `long` has half of them."""
    backup, topics = backup_site(stage, store.port, folder, 3000), {"long": 1, "wide": partitions - 1}
    backup.broker_properties.append("remote.log.object.bytes=1024")
    batch, records = kprobe.record_batch([bytes(1024)]), objects // 2
    with Site(stage, stage.build, "paris", 0) as paris, kprobe.first_up(paris.bootstrap, 60) as connection:
        for topic, count in topics.items():
            paris.create(topic, count)
            for number in range(records):
                while connection.produce(topic, number % count, [], batch=batch)[0]:
                    time.sleep(0.1)
        consume_one(paris)
        with copying(paris, backup):
            await_point(backup, "wide", records)
            last = await_point(backup, "long", records)
            # The group's offset follows the records.
            until("one more restore point", lambda: points(backup, "long")[-1]["point"] > last["point"], 1)
            return str(last["owner"])


def read_each_partition(site: Site, topic: str, count: int) -> None:
    unread = set(range(count))

    def has_read_all() -> bool:
        for address in site.bootstrap.split(","):
            with kprobe.Conn(address, 60) as connection:
                answers = connection.fetch(topic, dict.fromkeys(unread, 0), 100, 50 * MIB)
            unread.difference_update(index for index, (_, _, records) in answers.items() if records)
        return not unread
    until(f"each partition of {topic} is read", has_read_all)


def time_rebuild(site: Site, store: Minio, owner: str, partitions: int) -> dict[str, float | None]:
    """Of the running site, only the properties files stay."""
    def format_node(node: str, flags: str) -> Any:
        return json.loads(run(site.build.folder / "kagami", "storage", "format", "-o", "json",
                              "--config", site.directory / node / "node.properties", *flags.split()))
    site.kill()
    for data in site.directory.glob("*/data"):
        shutil.rmtree(data)
    os.sync()
    before, began = store.counted(), time.monotonic()
    report = format_node("controller-101", f"--keep 101 --rebuild-from {site.directory}/broker-1/node.properties "
                                           f"--owner={owner} --brokers 1,2,3 --replication-factor 3")
    figures: dict[str, float | None] = {"the command ends, s": time.monotonic() - began}
    for broker in 1, 2, 3:
        format_node(f"broker-{broker}", f"--cluster-id={report['cluster_id']}")
    site.start()
    assert consume_one(site) == 1, "the group has not continued at its offset"
    figures["a consumer has its first record, s"] = time.monotonic() - began
    after, used = store.counted(), sum(map(bench.cpu, site.pids().values()))
    read_each_partition(site, "wide", partitions - 1)
    return figures | {
        "each partition has served a record, s": time.monotonic() - began,
        **{f"{call} requests until the first record": after[call] - before[call] for call in ("GET", "LIST")},
        "processor time of all nodes until then, s": used,
    }


def rebuild(stage: Stage) -> None:
    store, partitions = Minio(stage), stage.sized(1000, 10)
    with link(store.port + 1, store.port, DELAY_MS):
        for system, objects in ("a tenth of the history", 2 * partitions), (stage.build.name, 20 * partitions):
            owner = back_up_history(stage, store, folder := f"of{objects}", partitions, objects)
            for _ in range(stage.runs):
                with backup_site(stage, store.port + 1, folder, DEFAULT_INTERVAL_MS, brokers=3) as site:
                    stage.record(f"{partitions:,} partitions", system, time_rebuild(site, store, owner, partitions))


def memory(stage: Stage) -> None:
    """Each point finds more to upload than `remote.log.memory.bytes` holds, as with the default interval."""
    store, (partitions, rate, interval_s) = Minio(stage), stage.sized((1000, 2000, 30), (10, 100, 2))
    backup = backup_site(stage, store.port + 1, "memory", 1000 * interval_s)
    with Site(stage, stage.build, "paris", 0) as paris, link(store.port + 1, store.port, DELAY_MS):
        paris.create("orders", partitions)
        with copying(paris, backup), bench.Meter(backup.pids()) as meter:
            written = rkperf(f"paced -b {paris.bootstrap} -t orders -p {partitions} -r {rate} -s {RECORD_BYTES} "
                             f"-d {interval_s * 5 // 2}")
            behind = written["records"] - bench.ends(backup.bootstrap, "orders")
            await_point(backup, "orders", written["records"])
    stage.record(f"{partitions:,} partitions", stage.build.name, {
        "peak memory of broker and controller, MiB": sum(meter.r["rss_peak_MB"].values()),
        "MB/s written": written["MB_s"], "lag after the last write, MB": behind * RECORD_BYTES / 1e6,
        "CPU s/GB": sum(meter.r["cpu_s"].values()) / (written["records"] * RECORD_BYTES) * 1e9,
        "PUT requests": store.counted()["PUT"],
    })


def compacted(stage: Stage) -> None:
    """The writer replaces all values in turn. MinIO counts the bytes, including those of the points."""
    store, (keys, turn_s), size = Minio(stage), stage.sized((40_000, 8), (2000, 1)), 1000
    backup = backup_site(stage, store.port, "compacted", 1000)
    backup.broker_properties.append("log.cleaner.backoff.ms=200")
    with Site(stage, stage.build, "paris", 0) as paris:
        paris.create("table", 4, {"cleanup.policy": "compact", "segment.bytes": str(MIB)})

        def write(turns: int) -> float:
            """Returns the bytes that were uploaded for each byte of the values."""
            before = store.counted()["received"]
            rkperf(f"paced -b {paris.bootstrap} -t table -p 4 -k {keys} -r {keys // turn_s} -s {size} "
                   f"-d {turns * turn_s}")
            await_point(backup, "table", bench.ends(paris.bootstrap, "table"))
            return (store.counted()["received"] - before) / (turns * keys * size)
        with copying(paris, backup):
            write(2)
            for _ in range(stage.runs):
                stage.record(f"{keys:,} keys", stage.build.name, {
                    "bytes uploaded for each byte written": write(5),
                    "the log at the end, MB": backup.log_bytes("table") / 1e6,
                })
