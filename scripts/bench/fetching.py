"""How fast one broker serves consumers that cost almost nothing: they read each batch's header, and the kernel
discards the rest."""
import contextlib
import socket
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any

import bench
import kprobe
from stage import Kafka, Site, Stage, rkperf

TOPIC, PARTITIONS, CONSUMERS = "backlog", 8, 4
FETCH, FETCH_VERSION = 1, 4
# A Java consumer has these limits by default.
ANSWER_BYTES, PARTITION_BYTES = 50 << 20, 1 << 20
# From the base offset to the last offset delta. The length does not count the first 12 bytes.
BATCH_HEAD, UNCOUNTED_BYTES = "qi11xi", 12


class Consumer:
    """Reads its partitions again and again, with one request in flight."""

    def __init__(self, address: str, partitions: range) -> None:
        self.connection = kprobe.Conn(address, 30)
        # With a timeout the socket would not block, and MSG_WAITALL would have no effect.
        self.connection.s.settimeout(None)
        self.offsets = dict.fromkeys(partitions, 0)
        self.unused = bytearray(ANSWER_BYTES)

    def take(self, layout: str) -> tuple[Any, ...]:
        return struct.unpack(f">{layout}", self.connection.s.recv(struct.calcsize(f">{layout}"), socket.MSG_WAITALL))

    def discard(self, size: int) -> None:
        if size and self.connection.s.recv_into(self.unused, size, socket.MSG_WAITALL | socket.MSG_TRUNC) != size:
            raise ConnectionError("the broker has closed the connection")

    def read_partition(self) -> int:
        """Returns the bytes of the whole batches. Kafka may end with a part of one."""
        partition, error, end, _, aborted, left = self.take("ihqqii")
        if error or aborted > 0:
            raise RuntimeError(f"partition {partition}: error {error}, {aborted} aborted transactions")
        whole, head = 0, struct.calcsize(f">{BATCH_HEAD}")
        while left >= head:
            base_offset, length, last_delta = self.take(BATCH_HEAD)
            size = length + UNCOUNTED_BYTES
            if size > left:
                left -= head
                break
            self.discard(size - head)
            whole, left = whole + size, left - size
            self.offsets[partition] = (base_offset + last_delta + 1) % end
        self.discard(left)
        return whole

    def read_until(self, deadline: float) -> int:
        total = 0
        while time.monotonic() < deadline:
            wanted = [struct.pack(">iqi", index, offset, PARTITION_BYTES) for index, offset in self.offsets.items()]
            limits = struct.pack(">iiiib", -1, 500, 1, ANSWER_BYTES, 0)
            self.connection.send(FETCH, FETCH_VERSION, limits + kprobe.A([kprobe.S(TOPIC) + kprobe.A(wanted)]))
            # The size, the correlation id, the throttle time, and one topic with its name come first.
            [partitions] = self.take(f"{18 + len(TOPIC)}xi")
            total += sum(self.read_partition() for _ in range(partitions))
        return total


def read(site: Site, seconds: float) -> dict[str, float | None]:
    consumers = [Consumer(site.bootstrap, range(first, PARTITIONS, CONSUMERS)) for first in range(CONSUMERS)]
    with ThreadPoolExecutor(CONSUMERS) as pool, bench.Meter(site.pids()) as meter:
        began = time.monotonic()
        gigabytes = sum(pool.map(partial(Consumer.read_until, deadline=began + seconds), consumers)) / 1e9
        took = time.monotonic() - began
    for consumer in consumers:
        consumer.connection.close()
    return {"MB/s": 1000 * gigabytes / took, "CPU s/GB": sum(meter.r["cpu_s"].values()) / gigabytes,
            "CPU s/GB of the consumers": meter.r["generator_cpu_s"] / gigabytes,
            "foreign cores": meter.r["foreign_cores"]}


def measure(stage: Stage) -> None:
    sites = {build.name: Site(stage, build, f"kagami-{slot}", slot) for slot, build in enumerate(stage.builds)}
    if stage.has_peers:
        sites["Kafka"] = Kafka(stage, stage.build, "kafka", len(sites))
    with contextlib.ExitStack() as stack:
        for site in sites.values():
            stack.enter_context(site).create(TOPIC, PARTITIONS)
            # Without the sticky partitioner, each partition gets records.
            rkperf(f"produce -b {site.bootstrap} -t {TOPIC} -n {stage.sized(500_000, 20_000)} -s 1024 "
                   "-X sticky.partitioning.linger.ms=0")
            read(site, stage.sized(10 if isinstance(site, Kafka) else 2, 0.2))
        for _ in range(stage.runs):
            for name, site in sites.items():
                stage.record(f"{CONSUMERS} consumers that discard the records", name, read(site, stage.sized(3, 0.5)))
