"""A failover as in a real outage: many small topics, a broker that has only just died, and clients that retry."""
import json
import os
import struct
import time
from dataclasses import dataclass, replace
from functools import partial

import bench
import dr
import kprobe
from profiles import profiled
from stage import Build, Site, Stage, background, until

PRODUCE = 0
PARTITIONS_PER_REQUEST = 1000
# A new active controller waits longer for a silent broker. So does 0.7.0 for a broker that refuses connections.
SETTLED_AFTER_S = 10


@dataclass(frozen=True)
class Shape:
    partitions: int = 10_000
    topic_size: int = 10
    controllers: int = 3
    brokers: int = 3
    # Whether the copy has moved the partitions of its dead broker before the command begins.
    has_recovered: bool = False
    writers: int = 20
    reconnects: bool = True
    asks_for_all_topics: bool = False


# Each differs from the default shape in one way, except the last.
FACTORS = {
    "controller": ("one controller", Shape(controllers=1)),
    "topics": ("topics of 1,000 partitions", Shape(topic_size=1000)),
    "broker": ("a broker that died earlier", Shape(has_recovered=True)),
    "writers": ("3 writers that stay connected", Shape(writers=3, reconnects=False)),
    "metadata": ("writers that ask for all topics", Shape(asks_for_all_topics=True)),
    "mild": ("one controller, large topics, an earlier death and 3 writers",
             Shape(controllers=1, topic_size=1000, has_recovered=True, writers=3, reconnects=False)),
}


def write_missing(connection: kprobe.Conn, missing: dict[str, list[int]], batch: bytes) -> bool:
    """One request for all partitions. Those that refuse the batch stay in `missing`."""
    topics = [kprobe.S(topic) + kprobe.A([struct.pack(">ii", index, len(batch)) + batch for index in indexes])
              for topic, indexes in missing.items() if indexes]
    answer = connection.call(PRODUCE, 7, kprobe.S(None) + struct.pack(">hi", -1, 60_000) + kprobe.A(topics))
    for topic, partitions in answer.array(lambda: (answer.string(), answer.array(lambda: answer.take("ihqqq")))):
        missing[topic] = [index for index, error, *_ in partitions if error]
    return not any(missing.values())


def fill(source: Site, shape: Shape, batch: bytes) -> list[str]:
    """Gives each partition one record, and returns the topics."""
    topics = [f"orders{number:05}" for number in range(shape.partitions // shape.topic_size)]
    step = PARTITIONS_PER_REQUEST // shape.topic_size
    with kprobe.first_up(source.bootstrap, 300) as connection:
        for first in range(0, len(topics), step):
            missing = {topic: list(range(shape.topic_size)) for topic in topics[first:first + step]}
            errors = connection.create_topics([(topic, shape.topic_size, 1, None) for topic in missing])
            assert not any(errors.values()), errors
            until("each partition has a record", partial(write_missing, connection, missing, batch), 0.02)
    return topics


def settle(stage: Stage, copy: Site, replicas: int) -> None:
    copy.await_isr(replicas)
    os.sync()
    time.sleep(stage.sized(2, 0))


def writers_command(stage: Stage, shape: Shape, copy: Site, topics: list[str], batch: bytes) -> list[object]:
    """The writers are spread evenly, from the first partition of the first topic to the last of the last."""
    file = stage.work / "batch"
    file.write_bytes(batch)
    places = [divmod(number * (shape.partitions - 1) // max(shape.writers - 1, 1), shape.topic_size)
              for number in range(shape.writers)]
    return [bench.program("writers"), copy.port, copy.brokers, "reconnect" if shape.reconnects else "stay",
            "all" if shape.asks_for_all_topics else "own", file, *(f"{topics[at]}:{index}" for at, index in places)]


def fail_over(stage: Stage, case: str, paris: Site, berlin: Site, command: list[object]) -> None:
    with background(*command) as writers:
        if not writers.stdout or not writers.stdout.readline():
            raise RuntimeError("the writers have not started")
        with profiled(stage, case, berlin):
            paris.kill()
            berlin.kill("broker-3")
            with bench.Meter(berlin.pids() | {"writers": writers.pid}) as meter:
                began = time.monotonic()
                writable = berlin.kagami("mirror failover --all")["took_ms"] / 1000
                ended = time.monotonic()
                succeeded = json.loads(writers.stdout.readline())
    assert min(succeeded) > began, "the copy accepted a write before the failover"
    stage.record(case, berlin.build.name, {
        "the command has ended and each writer has succeeded, s": max(ended, *succeeded) - began,
        "the last partition is writable, s": writable,
        "each writer has succeeded, s": max(succeeded) - began,
        "the command ends with its report, s": ended - began,
        **{f"CPU s of the {kind}s": sum(used for name, used in meter.r["cpu_s"].items() if kind in name)
           for kind in ("broker", "controller", "writer")},
        "CPU s of the command": meter.r["generator_cpu_s"],
        "foreign cores": meter.r["foreign_cores"],
    })


def measure_once(stage: Stage, build: Build, shape: Shape) -> None:
    """With new clusters, because a broker that returns leads nothing, and its second death would cost less."""
    batch, adding = kprobe.record_batch([bytes(100)]), f"adding {shape.partitions:,}"
    paris = Site(stage, build, "paris", 0)
    with paris, Site(stage, build, "berlin", 1, shape.brokers, shape.controllers) as berlin:
        settled = time.monotonic() + stage.sized(SETTLED_AFTER_S, 0)
        topics = fill(paris, shape, batch)
        berlin.kagami(f"mirror create --source {paris.bootstrap}")
        os.sync()
        with profiled(stage, adding, berlin, paris):
            stage.record(adding, build.name, {"until all records are copied, s": dr.add(berlin)})
        settle(stage, berlin, shape.brokers)
        time.sleep(max(0, settled - time.monotonic()))
        if shape.has_recovered:
            berlin.kill("broker-3")
            settle(stage, berlin, shape.brokers - 1)
        fail_over(stage, f"failover of {shape.partitions:,}", paris, berlin,
                  writers_command(stage, shape, berlin, topics, batch))


def measure(stage: Stage, shape: Shape) -> None:
    shape = stage.sized(shape, replace(shape, partitions=100, topic_size=min(shape.topic_size, 100)))
    for _ in range(stage.runs):
        for build in stage.builds:
            measure_once(stage, build, shape)
