"""From Kagami to Apache Kafka on this machine.

backlog  The same backlog (lz4, 8 partitions, records of 1 KiB) goes by push, by a tuned MirrorMaker 2, and by that with
         exactly-once. Each mover rests while a backlog is written, and its first backlog does not count. MB/s count
         the records' own bytes, from the first record at Kafka to the last. The mover's CPU is that of Kagami's broker
         plus MirrorMaker's. A stock producer shows what Kafka itself takes.
         Then the mover is killed in the middle of a backlog of transactions. The part counts duplicates at both
         isolation levels, records at another offset, and records that a group reads again or skips.
         Last, the push fills the hole of one aborted transaction with pads.
gain     Writers commit 50 transactions a second to each of 8 partitions, each with a batch of one record. Kafka has
         3 replicas, and is 100 ms away. The push begins with a backlog, and must gain on the writers.
pause    A switchover to Kafka with 1,000 partitions and 100 groups: the pause, as the cluster tells it.
"""
import argparse
import asyncio
import collections
import contextlib
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import bench
import dr
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

PARTITIONS, RECORD_BYTES = 8, 1024
KAFKA = dr.SCRIPTS / "kafka"
TUNED = [
    *(f"A->B.producer.override.{line}" for line in
      ("batch.size=524288", "linger.ms=50", "buffer.memory=134217728", "send.buffer.bytes=-1", "compression.type=lz4")),
    *(f"A->B.source.consumer.{line}" for line in
      ("max.poll.records=10000", "max.partition.fetch.bytes=8388608", "receive.buffer.bytes=-1",
       "isolation.level=read_committed")),
    # A stopped worker stays in its group, and a new worker takes the tasks at once.
    "B.session.timeout.ms=60000", "B.scheduled.rebalance.max.delay.ms=0", "B.offset.flush.interval.ms=5000",
    "A->B.sync.topic.acls.enabled=false",
]
# A producer would report each kill.
QUIET = {"log_level": 0}
EXACTLY_ONCE = ["B.exactly.once.source.support=enabled", "dedicated.mode.enable.internal.rest=true"]


def script(name: str, *words: object, **variables: str) -> None:
    subprocess.run([KAFKA / name, *map(str, words)], check=True, stdout=subprocess.DEVNULL,
                   env=dict(os.environ, **variables))


class Trip:
    """Kafka is paris, and Kagami is berlin."""

    def __init__(self, work: Path, port: int) -> None:
        self.work, self.port = work, port
        self.paris, self.berlin = dr.Site(work, "paris", port, 1), dr.Site(work, "berlin", port + 10, 1)

    def release(self, topic: str, partitions: int = PARTITIONS) -> None:
        """The topic comes from Kafka, and takes writes at Kagami."""
        bench.fresh_topic(self.paris.bootstrap, topic, partitions, -1)
        self.berlin.kagami(f"mirror add --topic {topic} --wait")
        self.berlin.kagami(f"mirror failover --topic {topic}")

    def at_kafka(self, topic: str) -> int:
        return bench.ends(self.paris.bootstrap, topic)

    def lag(self, topic: str) -> int:
        return bench.ends(self.berlin.bootstrap, topic) - self.at_kafka(topic)


@contextlib.contextmanager
def sites(options: argparse.Namespace, brokers: int = 1, properties: str = "") -> Iterator[Trip]:
    with tempfile.TemporaryDirectory() as work:
        trip = Trip(Path(work).resolve(), options.port)
        try:
            script("kafka-up.sh", trip.paris.directory, options.port, brokers,
                   KAFKA_CONTROLLERS="0", KAFKA_PROPS=properties, KAFKA_UP_TIMEOUT="300")
            trip.berlin.start()
            trip.berlin.kagami(f"mirror create --source {trip.paris.bootstrap} --force")
            yield trip
        finally:
            trip.berlin.kill()
            trip.paris.kill()


class Push:
    name = "push"

    def __init__(self, trip: Trip, topic: str) -> None:
        self.trip, self.topic = trip, topic
        self.failback = threading.Thread()
        trip.release(topic)

    def processes(self) -> dict[str, int]:
        return {}

    def go(self) -> None:
        """The first records arrive before the command ends."""
        self.failback = threading.Thread(target=self.fail_back)
        self.failback.start()

    def fail_back(self) -> None:
        try:
            self.trip.paris.kagami(f"mirror failback --from berlin --topic {self.topic} --yes")
        except SystemExit as refusal:
            print(refusal, file=sys.stderr)
            os.kill(os.getpid(), signal.SIGTERM)

    def rest(self) -> None:
        self.failback.join()
        self.trip.paris.kagami("mirror failback --from berlin --cancel")

    def crash(self) -> None:
        self.trip.berlin.kill("broker-1")
        self.trip.berlin.cluster("start", "broker-1")

    def close(self) -> None:
        pass


class MirrorMaker:
    def __init__(self, trip: Trip, topic: str, is_exactly_once: bool) -> None:
        self.trip, self.topic, self.directory = trip, topic, trip.work / topic
        self.name = "MirrorMaker 2" + (", exactly-once" if is_exactly_once else "")
        own_topics = [f"B.{kind}.storage.topic={topic}-{kind}" for kind in ("config", "offset", "status")]
        own = [f"B.group.id={topic}-workers", f"listeners=http://127.0.0.1:{trip.port + 30}", *own_topics]
        self.properties = "\n".join(TUNED + own + (EXACTLY_ONCE if is_exactly_once else []))
        for site in trip.paris, trip.berlin:
            bench.fresh_topic(site.bootstrap, topic, PARTITIONS, 1)
        self.start()
        self.rest()

    def start(self) -> None:
        script("mm2-up.sh", self.directory, self.trip.berlin.bootstrap, self.trip.paris.bootstrap, self.topic,
               MM2_TASKS="2", MM2_HEAP="-Xms2G -Xmx2G", MM2_PROPS=self.properties, MM2_UP_TIMEOUT="300")

    def processes(self) -> dict[str, int]:
        return {"mirror-maker": int((self.directory / "pid").read_text())}

    def signal(self, number: int) -> None:
        os.kill(self.processes()["mirror-maker"], number)

    def go(self) -> None:
        self.signal(signal.SIGCONT)

    def rest(self) -> None:
        # Its offsets are stored by then.
        time.sleep(6)
        self.signal(signal.SIGSTOP)

    def crash(self) -> None:
        self.close()
        self.start()

    def close(self) -> None:
        pid = self.processes()["mirror-maker"]
        self.signal(signal.SIGKILL)
        dr.until("MirrorMaker 2 has ended", lambda: not bench.runs(pid))


Mover = Push | MirrorMaker


def fill(bootstrap: str, topic: str, records: int) -> dict[str, Any]:
    return bench.run_json([bench.rkperf(), "produce", "-b", bootstrap, "-t", topic, "-n", str(records),
                           "-s", str(RECORD_BYTES), "-z", "-X", "acks=all", "-X", "compression.type=lz4"])


def await_end(trip: Trip, topic: str, least: int) -> tuple[float, int, float]:
    """Returns when Kafka's logs first grew and their sum then, and when they last grew. Markers count as growth."""
    seen, first, grew_at, deadline = trip.at_kafka(topic), None, 0.0, time.monotonic() + 900
    while seen < least or time.monotonic() - grew_at < 1:
        if time.monotonic() > deadline:
            sys.exit(f"{topic} has {seen} of {least} offsets at Kafka")
        time.sleep(0.02)
        if (now := trip.at_kafka(topic)) > seen:
            seen, grew_at = now, time.monotonic()
            first = first or (grew_at, seen)
    return *(first or (grew_at, seen)), grew_at


def move_backlog(trip: Trip, mover: Mover, records: int) -> tuple[float, float, float, float, float]:
    fill(trip.berlin.bootstrap, mover.topic, records)
    os.sync()
    end = trip.at_kafka(mover.topic) + records
    ours = {"broker": bench.node_pids(trip.berlin.directory)["broker-1"], **mover.processes()}
    with bench.Meter({**ours, **bench.node_pids(trip.paris.directory)}) as meter:
        mover.go()
        began, had, ended = await_end(trip, mover.topic, end)
    mover.rest()
    cpu, gigabytes = meter.r["cpu_s"], records * RECORD_BYTES / 1e9
    own = sum(cpu[name] for name in ours)
    rate = (end - had) * RECORD_BYTES / 1e6 / (ended - began) if ended > began else float("nan")
    memory = sum(meter.r["rss_peak_MB"][name] for name in ours)
    return rate, own / gigabytes, (sum(cpu.values()) - own) / gigabytes, memory, meter.r["foreign_cores"]


def consumer(bootstrap: str, group: str = "bench",
             isolation: str = "read_committed") -> contextlib.AbstractContextManager[Consumer]:
    return contextlib.closing(Consumer({
        "bootstrap.servers": bootstrap, "group.id": group, "isolation.level": isolation,
        "enable.auto.commit": False, "enable.partition.eof": True,
    }))


def ends(bootstrap: str, topic: str) -> list[int]:
    with consumer(bootstrap) as client:
        return [client.get_watermark_offsets(TopicPartition(topic, index), 30)[1] for index in range(PARTITIONS)]


def read(bootstrap: str, topic: str, starts: list[int],
         isolation: str = "read_committed") -> list[tuple[int, int, int]]:
    """Partition, offset and number of each record from these offsets on."""
    with consumer(bootstrap, isolation=isolation) as client:
        client.assign([TopicPartition(topic, index, offset) for index, offset in enumerate(starts)])
        records = []
        ended: set[int] = set()
        while len(ended) < len(starts):
            for message in client.consume(10_000, 0.2):
                if not message.error():
                    records.append((message.partition(), message.offset(), int(message.key() or -1)))
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    ended.add(message.partition())
                else:
                    sys.exit(f"reading {topic}: {message.error()}")
    return records


def transactional(bootstrap: str, name: str) -> Producer:
    producer = Producer({**QUIET, "bootstrap.servers": bootstrap, "transactional.id": name, "compression.type": "lz4"})
    producer.init_transactions(60)
    return producer


def commit(bootstrap: str, group: str, topic: str, offsets: dict[int, int]) -> None:
    with consumer(bootstrap, group) as client:
        client.commit(offsets=[TopicPartition(topic, *pair) for pair in offsets.items()], asynchronous=False)


def committed(bootstrap: str, group: str, topic: str) -> list[int]:
    with consumer(bootstrap, group) as client:
        return [it.offset for it in client.committed([TopicPartition(topic, i) for i in range(PARTITIONS)], 30)]


def survive_kill(trip: Trip, mover: Mover, records: int) -> None:
    here, there, topic = trip.berlin.bootstrap, trip.paris.bootstrap, mover.topic
    starts_here, starts_there = ends(here, topic), ends(there, topic)
    producer = transactional(here, topic)
    for first in range(0, records, 1000):
        producer.begin_transaction()
        for number in range(first, min(first + 1000, records)):
            producer.produce(topic, os.urandom(RECORD_BYTES), str(number), number % PARTITIONS)
        producer.commit_transaction()
    offset_here = {number: offset for _, offset, number in read(here, topic, starts_here)}
    position = records * 3 // 4 // PARTITIONS * PARTITIONS
    commit(here, topic, topic, {index: offset_here[position + index] for index in range(PARTITIONS)})

    mover.go()
    deadline = time.monotonic() + 300
    while (arrived := trip.at_kafka(topic) - sum(starts_there)) < records // 4 and time.monotonic() < deadline:
        time.sleep(0.005)
    mover.crash()
    dr.until("each record is at Kafka", lambda: len({it[2] for it in read(there, topic, starts_there)}) == records)
    # MirrorMaker 2 translates a group's offsets every 5 s, and may improve them.
    dr.until("the group is at Kafka", lambda: min(committed(there, topic, topic)) >= 0)
    time.sleep(15)
    group = committed(there, topic, topic)
    mover.rest()

    at_kafka = read(there, topic, starts_there)
    twice = [len(found) - records for found in (read(there, topic, starts_there, "read_uncommitted"), at_kafka)]
    moved = len({number for _, offset, number in at_kafka if offset != offset_here[number]})
    to_read = collections.Counter(number for index, offset, number in at_kafka if offset >= group[index])
    earlier = sum(max(0, start - offset) for start, offset in zip(starts_there, group))
    again = earlier + sum(count for number, count in to_read.items() if number < position)
    skipped = sum(number not in to_read for number in range(position, records))
    print(f"  killed at {min(arrived / records, 1):.0%} of {records:,} records: {twice[0]:,} duplicates for "
          f"read_uncommitted, {twice[1]:,} for read_committed, {moved:,} moved offsets; a group reads {again:,} "
          f"records again and skips {skipped:,}", flush=True)


def fill_hole(trip: Trip, push: Mover, pads: int) -> None:
    producer = transactional(trip.berlin.bootstrap, "aborting")
    producer.begin_transaction()
    for number in range(pads):
        producer.produce(push.topic, b"", partition=number % PARTITIONS)
    producer.flush()
    producer.abort_transaction()
    end = trip.at_kafka(push.topic) + pads
    push.go()
    began, had, ended = await_end(trip, push.topic, end)
    push.rest()
    print(f"  {(end - had) / max(ended - began, 0.02):,.0f} pads/s", flush=True)


def backlog(options: argparse.Namespace) -> None:
    records = options.mib * 1024
    with sites(options) as trip:
        bench.fresh_topic(trip.paris.bootstrap, "direct", PARTITIONS, 1)
        rates = [fill(trip.paris.bootstrap, "direct", records)["MB_s"] for _ in range(options.runs + 1)]
        bench.drop_topic(trip.paris.bootstrap, "direct")
        print(f"a stock producer at Kafka: {statistics.median(rates[1:]):.0f} MB/s", flush=True)
        for way in options.movers.split(","):
            mover: Mover = Push(trip, way) if way == "push" else MirrorMaker(trip, way, way == "exactly-once")
            with contextlib.closing(mover):
                runs = [move_backlog(trip, mover, records) for _ in range(options.runs + 1)][1:]
                rate, own, kafka, memory, foreign = map(statistics.median, zip(*runs))
                print(f"{mover.name}, median of {len(runs)} x {options.mib} MiB: {rate:.0f} MB/s, {own:.2f} CPU s/GB "
                      f"and {kafka:.2f} at Kafka, {memory:.0f} MB resident; other processes took {foreign:.2f} cores",
                      flush=True)
                if not options.rates_only:
                    survive_kill(trip, mover, max(records // 4, 4000))
                    if way == "push":
                        fill_hole(trip, mover, min(records // 4, 50_000))
            for site in trip.paris, trip.berlin:
                bench.drop_topic(site.bootstrap, way)


def start_long_line(ports: list[tuple[int, int]], one_way_s: float) -> None:
    """Listens on the first port of each pair, and delivers each byte so much later."""
    def deliver(writer: asyncio.StreamWriter, chunk: bytes) -> None:
        if not writer.is_closing():
            writer.write(chunk)

    async def carry(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        loop = asyncio.get_running_loop()
        with contextlib.suppress(OSError):
            while chunk := await reader.read(1 << 20):
                loop.call_later(one_way_s, deliver, writer, chunk)
        loop.call_later(one_way_s, writer.close)

    async def listen(front: int, back: int) -> None:
        async def connect(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            with contextlib.suppress(OSError), contextlib.closing(writer):
                far_reader, far_writer = await asyncio.open_connection("127.0.0.1", back)
                await asyncio.gather(carry(reader, far_writer), carry(far_reader, writer))
        await (await asyncio.start_server(connect, "127.0.0.1", front)).serve_forever()

    async def serve() -> None:
        await asyncio.gather(*(listen(*pair) for pair in ports))
    threading.Thread(target=asyncio.run, args=[serve()], daemon=True).start()


def write_transactions(bootstrap: str, stop: threading.Event) -> None:
    producer, due = transactional(bootstrap, "steady"), time.monotonic()
    while not stop.wait(max(0, due - time.monotonic())):
        producer.begin_transaction()
        for index in range(PARTITIONS):
            producer.produce("steady", b"x" * 100, partition=index)
        producer.commit_transaction()
        due += 1 / 50


def gain(options: argparse.Namespace) -> None:
    # Node N has the ports that end with N. The brokers of Kafka reach each other without the line.
    far, inner = options.port // 10 + 2, options.port // 10 + 4
    start_long_line([(far * 10 + node, options.port + node - 1) for node in (1, 2, 3)], 0.05)
    own = f"INNER://@HOST@:{inner}@NODE@"
    properties = (f"listeners=PLAINTEXT://@HOST@:@PORT@,CONTROLLER://@HOST@:@CONTROLLER_PORT@,{own}\n"
                  f"advertised.listeners=PLAINTEXT://@HOST@:{far}@NODE@,{own}\ninter.broker.listener.name=INNER\n"
                  "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,INNER:PLAINTEXT")
    stop = threading.Event()
    with sites(options, 3, properties) as trip:
        trip.release("steady")
        writer = threading.Thread(target=write_transactions, args=[trip.berlin.bootstrap, stop], daemon=True)
        writer.start()
        time.sleep(options.seconds)
        trip.paris.kagami("mirror failback --from berlin --yes")
        began, written, lags = time.monotonic(), bench.ends(trip.berlin.bootstrap, "steady"), []
        for _ in range(6):
            lags.append(max(0, trip.lag("steady")))
            time.sleep(options.seconds / 6)
        written = bench.ends(trip.berlin.bootstrap, "steady") - written
        stop.set()
        writer.join()
        print(f"{written / 2 / PARTITIONS / (time.monotonic() - began):.0f} transactions a second and partition; "
              f"offsets that Kafka lacks, every {options.seconds / 6:.0f} s: {', '.join(map(str, lags))}", flush=True)


def pause(options: argparse.Namespace) -> None:
    with sites(options) as trip:
        trip.release("wide", options.partitions)
        producer, pauses = Producer({**QUIET, "bootstrap.servers": trip.berlin.bootstrap}), []
        for run in range(1, options.runs + 1):
            trip.paris.kagami("mirror failback --from berlin --yes --timeout 300")
            for index in range(options.partitions):
                producer.produce("wide", b"x" * 100, partition=index)
            producer.flush()
            for group in range(100):
                offsets = {index: run for index in range(options.partitions) if index % 100 == group}
                commit(trip.berlin.bootstrap, f"group-{group}", "wide", offsets or {0: run})
            pauses.append(trip.paris.kagami("mirror switchover --from berlin --yes --timeout 300")["pause_ms"])
            print(f"run {run}: {pauses[-1]} ms", flush=True)
            if run < options.runs:
                trip.berlin.kagami("mirror switchover --from paris --yes --timeout 300")
        print(f"switchover to Kafka, {options.partitions:,} partitions, 100 groups: pauses of {pauses} ms", flush=True)


def main() -> None:
    parts = {part.__name__: part for part in (backlog, gain, pause)}
    parser = argparse.ArgumentParser("round-trip.sh", description=__doc__,
                                     formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART", help="default: all parts")
    parser.add_argument("--runs", type=int, default=3, help="of each backlog and of the pause (%(default)s)")
    parser.add_argument("--mib", type=int, default=1024, help="of a backlog (%(default)s)")
    parser.add_argument("--movers", default="push,mirror-maker,exactly-once", help="(%(default)s)")
    parser.add_argument("--rates-only", action="store_true", help="backlog leaves out the kill and the pads")
    parser.add_argument("--seconds", type=int, default=30, help="of gain's backlog, and of its watch (%(default)s)")
    parser.add_argument("--partitions", type=int, default=1000, help="of the pause (%(default)s)")
    parser.add_argument("--port", type=int, default=29800, help="the first of 100, a multiple of 10 (%(default)s)")
    options = parser.parse_args()
    if not set(options.parts) <= set(parts):
        parser.error(f"the parts are {', '.join(parts)}")
    # Unwinds, so that the clusters end too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    for name in options.parts or parts:
        parts[name](options)


if __name__ == "__main__":
    main()
