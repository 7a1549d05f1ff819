"""Callgrind counts the instructions of the nodes for fixed work. That compares two builds on a busy machine too."""
import contextlib
import re
import shlex
import shutil
import time
from collections.abc import Iterator
from functools import partial

import kprobe
from stage import Build, Site, Stage, rkperf, run, until

TOPIC, PARTITIONS = "backlog", 8
REMOVE_TOPICS_FROM_MIRROR = 12792
# Nobody reads the call graph, so callgrind keeps as little of it as it can.
CALLGRIND = ("valgrind --quiet --tool=callgrind --instr-atstart=no --separate-recs=1 --demangle=no "
             "--callgrind-out-file=callgrind.out")
# A slow node must not time out, and rare periodic work must not fall into one run and miss the next.
PROPERTIES = ["quorum.election.timeout.ms=2000", "quorum.heartbeat.interval.ms=500", *(f"{key}=600000" for key in (
    "broker.session.timeout.ms", "log.initial.task.delay.ms", "mirror.metadata.refresh.interval.ms",
    "replica.high.watermark.checkpoint.interval.ms", "log.flush.offset.checkpoint.interval.ms",
    "log.flush.start.offset.checkpoint.interval.ms"))]
# Each request has one full batch, however slow the broker is.
PRODUCER = "-X batch.num.messages=16 -X linger.ms=5000 -X sticky.partitioning.linger.ms=0 -X max.in.flight=1"
CONSUMER = "-X max.partition.fetch.bytes=65536"


def under_callgrind(stage: Stage) -> Build:
    """A folder of scripts that cluster.sh takes for the programs."""
    if not shutil.which("valgrind"):
        raise RuntimeError("valgrind is missing. scripts/setup.sh installs it")
    folder = stage.work / "callgrind"
    folder.mkdir()
    (folder / "kagami").symlink_to(stage.build.folder / "kagami")
    for name in "kagami-broker", "kagami-controller":
        (folder / name).write_text(f'#!/bin/sh\nexec {CALLGRIND} {shlex.quote(str(stage.build.folder / name))} "$@"\n')
        (folder / name).chmod(0o755)
    return Build(stage.build.name, folder)


def tell(site: Site, *command: str) -> None:
    for pid in site.pids().values():
        run("vgdb", f"--pid={pid}", *command)


class CountedSite(Site):
    def start(self) -> None:
        self.properties = PROPERTIES
        super().start()
        # Only once, because valgrind translates all code again after each switch.
        tell(self, "instrumentation", "on")


def take_count(sites: tuple[Site, ...]) -> float:
    """The millions of instructions of all nodes since the last count."""
    total = 0
    for site in sites:
        tell(site, "dump")
        for node in site.pids():
            [dump] = (site.directory.parent / node).glob("callgrind.out.*")
            [found] = re.findall(rb"^totals: (\d+)$", dump.read_bytes(), re.MULTILINE)
            total += int(found)
            dump.unlink()
    return total / 1e6


@contextlib.contextmanager
def counted(stage: Stage, case: str, *sites: Site) -> Iterator[None]:
    """Heartbeats grow with the time that the work takes. So their rate is measured first, and they are subtracted."""
    time.sleep(stage.sized(3, 0))
    take_count(sites)
    idle_since = time.monotonic()
    time.sleep(stage.sized(5, 1))
    idle_count, began = take_count(sites), time.monotonic()
    yield
    total = take_count(sites)
    idle = idle_count * (time.monotonic() - began) / (began - idle_since)
    stage.record(case, stage.build.name, {"instructions, millions": total - idle, "subtracted as idle, millions": idle})


def write_to_each(site: Site, topic: str, partitions: int) -> None:
    with kprobe.first_up(site.bootstrap, 120) as connection:
        def is_written(index: int) -> bool:
            return connection.produce(topic, index, [b"order"], timeout_ms=100_000)[0] == 0
        for index in range(partitions):
            until(f"{site.name} accepts a record", partial(is_written, index), pause_s=0.5)


def fail_over(site: Site, topic: str) -> None:
    """Without `kagami mirror failover`, which asks for the state of all partitions as often as time permits."""
    no_tags, no_topic_id, one_element = b"\0", bytes(16), b"\2"
    mirror, name = (bytes([len(text) + 1]) + text.encode() for text in ("dr", topic))
    request = no_tags + mirror + one_element + no_topic_id + name + no_tags + no_tags
    with kprobe.first_up(site.bootstrap, 120) as connection:
        *_, error = connection.call(REMOVE_TOPICS_FROM_MIRROR, 0, request).take("bi16sh")
    assert not error, f"the failover was refused with error code {error}"


def count(stage: Stage) -> None:
    build, records, partitions = under_callgrind(stage), stage.sized(200_000, 5000), stage.sized(500, 10)
    for _ in range(stage.runs):
        with CountedSite(stage, build, "paris", 0) as paris:
            paris.create(TOPIC, PARTITIONS)
            backlog = f"-b {paris.bootstrap} -t {TOPIC} -n {records}"
            with counted(stage, f"produce {records:,} records", paris):
                assert rkperf(f"produce {backlog} -s 1000 {PRODUCER}")["records"] == records
            with counted(stage, "consume them", paris):
                assert rkperf(f"read {backlog} -d 300 {CONSUMER}")["records"] == records
            with CountedSite(stage, build, "berlin", 1) as berlin:
                berlin.kagami(f"mirror create --source {paris.bootstrap}")
                with counted(stage, "copy them, both sites", paris, berlin):
                    berlin.kagami(f"mirror add --topic {TOPIC}")
                    until("the last record", lambda: berlin.log_bytes(TOPIC) >= paris.log_bytes(TOPIC))
                paris.create("orders", partitions)
                write_to_each(paris, "orders", partitions)
                berlin.kagami("mirror add --topic orders --wait")
                with counted(stage, f"failover of {partitions:,} partitions", berlin):
                    fail_over(berlin, "orders")
                    write_to_each(berlin, "orders", partitions)
