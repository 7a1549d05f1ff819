"""From Kagami back to Apache Kafka. Kafka is paris, and Kagami is berlin."""
import contextlib
import os
import struct
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import bench
import kprobe
from kprobe import A, S
from stage import Kafka, Site, Stage, background, link, rkperf, until, while_running

TOPIC, PARTITIONS, RECORD_BYTES = "orders", 8, 1024
TRANSACTIONS_PER_SECOND = 50
FAILBACK = "mirror failback --from berlin --yes"


@contextlib.contextmanager
def released(stage: Stage, paris: Kafka, partitions: int = PARTITIONS) -> Iterator[Site]:
    """The topic has come from Kafka, and takes writes at Kagami."""
    with paris, Site(stage, stage.build, "berlin", 1) as berlin:
        paris.create(TOPIC, partitions)
        berlin.kagami(f"mirror create --source {paris.bootstrap} --force")
        berlin.kagami(f"mirror add --topic {TOPIC} --wait")
        berlin.kagami(f"mirror failover --topic {TOPIC}")
        yield berlin


def ends(site: Site) -> list[int]:
    """Asks each broker directly, and never over a link."""
    found = [0] * PARTITIONS
    for address in site.bootstrap.split(","):
        with kprobe.Conn(address, 30) as connection:
            for index, (error, offset) in connection.list_offsets(TOPIC, range(PARTITIONS)).items():
                found[index] = found[index] if error else offset
    return found


def fill(site: Site, topic: str, records: int) -> float:
    return rkperf(f"produce -b {site.bootstrap} -t {topic} -n {records} -s {RECORD_BYTES} -z "
                  "-X acks=all -X compression.type=lz4")["MB_s"]


def push_backlog(paris: Kafka, berlin: Site, records: int) -> dict[str, float | None]:
    fill(berlin, TOPIC, records)
    os.sync()
    start = sum(ends(paris))
    with bench.Meter(berlin.pids() | paris.pids()) as meter, ThreadPoolExecutor() as pool:
        # The first records arrive before the command ends.
        failback = pool.submit(paris.kagami, f"{FAILBACK} --topic {TOPIC}")
        while_running(failback, "the first record", lambda: sum(ends(paris)) > start, 0.02)
        began, had = time.monotonic(), sum(ends(paris))
        until("the last record", lambda: sum(ends(paris)) >= start + records, 0.02)
        seconds = time.monotonic() - began
    time.sleep(1)  # The push stores how far it has come.
    paris.kagami("mirror failback --from berlin --cancel")
    cpu, gigabytes = meter.r["cpu_s"], records * RECORD_BYTES / 1e9
    return {"MB/s": (start + records - had) * RECORD_BYTES / 1e6 / seconds,
            "CPU s/GB of Kagami's broker": cpu["berlin/broker-1"] / gigabytes,
            "CPU s/GB of Kafka": cpu["paris/node-1"] / gigabytes,
            "peak memory of Kagami's broker, MiB": meter.r["rss_peak_MB"]["berlin/broker-1"],
            "foreign cores": meter.r["foreign_cores"]}


def push(stage: Stage) -> None:
    """The first backlog of each kind warms up."""
    paris, records, case = Kafka(stage, stage.build, "paris", 0), stage.sized(512, 32) * 1024, "lz4, 8 partitions"
    with released(stage, paris) as berlin:
        # Without peers too, because this warms Kafka up.
        paris.create("direct", PARTITIONS)
        for rate in [fill(paris, "direct", records) for _ in range(stage.runs + 1)][1:]:
            stage.record(case, "librdkafka", {"MB/s": rate})
        bench.drop_topic(paris.bootstrap, "direct")
        for figures in [push_backlog(paris, berlin, records) for _ in range(stage.runs + 1)][1:]:
            stage.record(case, stage.build.name, figures)


def watch_push(paris: Kafka, berlin: Site, limit_s: int) -> dict[str, float | None]:
    """The push has caught up if Kafka lacks less than two seconds of writes, for five seconds in a row."""
    began, written_before = time.monotonic(), sum(ends(berlin))
    flowing = caught_up = None
    lags: list[tuple[float, int]] = []
    while (now := time.monotonic() - began) < limit_s and (caught_up is None or now < caught_up + 5):
        at_kafka, written = ends(paris), sum(ends(berlin))
        lags.append((now, written - sum(at_kafka)))
        offsets_per_second = (written - written_before) / (time.monotonic() - began)
        if flowing is None and all(at_kafka):
            flowing = now
        caught_up = (caught_up or now) if now > 1 and lags[-1][1] < 2 * offsets_per_second else None
        time.sleep(0.25)
    print("  offsets that Kafka lacks, every 5 s:", *(lag for _, lag in lags[::20]))
    return {"transactions a second": offsets_per_second / 2 / PARTITIONS,
            "until Kafka has records of each partition, s": flowing, "until the push has caught up, s": caught_up,
            "offsets that Kafka lacks at first": lags[0][1], "at most": max(lag for _, lag in lags),
            "at the end": lags[-1][1]}


def push_transactions(stage: Stage) -> None:
    """Each transaction has one record for each partition. The push begins with a backlog."""
    for _ in range(stage.runs):
        paris = Kafka(stage, stage.build, "paris", 0, stage.sized(3, 1))
        # Node N has the ports that end with N. The brokers of Kafka reach each other without the link.
        far, inner = paris.port // 10 + 2, f"INNER://@HOST@:{paris.port // 10 + 4}@NODE@"
        paris.properties = [
            f"listeners=PLAINTEXT://@HOST@:@PORT@,CONTROLLER://@HOST@:@CONTROLLER_PORT@,{inner}",
            f"advertised.listeners=PLAINTEXT://@HOST@:{far}@NODE@,{inner}", "inter.broker.listener.name=INNER",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,INNER:PLAINTEXT",
        ]
        with contextlib.ExitStack() as stack:
            for index in range(paris.brokers):
                stack.enter_context(link(far * 10 + index + 1, paris.port + index, 100))
            berlin = stack.enter_context(released(stage, paris))
            load = (f"transactions -b {berlin.bootstrap} -t {TOPIC} -p {PARTITIONS} -r {TRANSACTIONS_PER_SECOND} "
                    "-d 3600 -s 100 -X compression.type=lz4 -X socket.nagle.disable=true")
            writer = stack.enter_context(background(bench.rkperf(), *load.split()))
            time.sleep(stage.sized(10, 2))
            paris.kagami(FAILBACK)
            figures = watch_push(paris, berlin, stage.sized(90, 8))
            assert writer.poll() is None, "the writer has ended"
            stage.record(f"8 partitions, replication factor {paris.brokers}, 100 ms", stage.build.name, figures)


def write(connection: kprobe.Conn, partition: int) -> bool:
    return not connection.produce(TOPIC, partition, [b"x" * 100])[0]


def commit(connection: kprobe.Conn, number: int, partitions: range, offset: int) -> bool:
    group = f"group-{number}"
    connection.call(10, 1, S(group) + b"\0")  # FindCoordinator creates the topic of the offsets.
    offsets = A([struct.pack(">iqi", index, offset, -1) + S("") for index in partitions])
    answer = connection.call(8, 7, S(group) + struct.pack(">i", -1) + S("") + S(None) + A([S(TOPIC) + offsets]))
    answer.take("i")
    [(_, results)] = answer.array(lambda: (answer.string(), answer.array(lambda: answer.take("ih"))))
    return not any(error for _, error in results)


def pause(stage: Stage) -> None:
    """The pause of the switchover to Kafka, as the cluster reports it."""
    paris, (partitions, groups) = Kafka(stage, stage.build, "paris", 0), stage.sized((1000, 100), (10, 2))
    with released(stage, paris, partitions) as berlin:
        for run in range(stage.runs):
            if run:
                berlin.kagami("mirror switchover --from paris --yes")
            paris.kagami(FAILBACK)
            with kprobe.Conn(berlin.bootstrap, 30) as connection:
                for index in range(partitions):
                    until("a write", partial(write, connection, index))
                for group in range(groups):
                    until("a commit", partial(commit, connection, group, range(group, partitions, groups), run + 1))
            stage.record(f"{partitions:,} partitions, {groups} groups", stage.build.name,
                         {"pause, ms": paris.kagami("mirror switchover --from berlin --yes")["pause_ms"]})
