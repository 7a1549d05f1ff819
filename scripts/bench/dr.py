"""Many partitions, and the changes of sides between two clusters of Kagami. A Java producer watches them."""
import contextlib
import os
import subprocess
import time
from collections.abc import Iterator

import bench
import kprobe
from stage import SCRIPTS, Site, Stage

LARGEST_TOPIC = 1000


@contextlib.contextmanager
def sites(stage: Stage, source_brokers: int, copy_brokers: int) -> Iterator[tuple[Site, Site]]:
    paris = Site(stage, stage.build, "paris", 0, source_brokers)
    with paris, Site(stage, stage.build, "berlin", 1, copy_brokers) as berlin:
        berlin.kagami(f"mirror create --source {paris.bootstrap}")
        yield paris, berlin


class Producers:
    """One process for many runs: scripts/interop/Recovery.java, or another that takes its lines. run.py ends it."""

    def __init__(self, stage: Stage, runner: str = "java.sh", program: str = "Recovery") -> None:
        self.log = stage.work / f"{program}.log"
        self.process = subprocess.Popen([SCRIPTS / "interop" / runner, program], text=True,
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.log.open("w"))

    def ask(self, *words: object) -> list[float]:
        """Returns the times of the answer, in seconds."""
        print(*words, file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline() if self.process.stdout else ""
        if not answer.startswith("ok"):
            raise RuntimeError(f"{self.log.stem}, {words[0]}: {answer}{self.log.read_text()[-2000:]}")
        return [int(word) / 1e6 for word in answer.split()[1:]]


def fill(java: Producers, site: Site, count: int, records: int = 1, size: int = 100) -> list[str]:
    """Returns the partitions as TOPIC:INDEX."""
    topics = {f"orders{first:05}": min(count - first, LARGEST_TOPIC) for first in range(0, count, LARGEST_TOPIC)}
    for topic, partitions in topics.items():
        site.create(topic, partitions)
        java.ask("fill", site.bootstrap, topic, records, size)
    return [f"{topic}:{index}" for topic, partitions in topics.items() for index in range(partitions)]


def add(copy: Site) -> float:
    """Returns the seconds until the copy has all records."""
    began = time.monotonic()
    copy.kagami("mirror add --topic orders.* --wait")
    return time.monotonic() - began


def record_idle(stage: Stage, cases: dict[str, Site], seconds: int) -> None:
    os.sync()
    time.sleep(stage.sized(6, 1))
    with bench.Meter({name: pid for site in cases.values() for name, pid in site.pids().items()}) as meter:
        time.sleep(stage.sized(seconds, 1))
    for case, site in cases.items():
        figures: dict[str, float | None] = {}
        for kind, name in ("broker", "broker" if site.brokers == 1 else "all brokers"), ("controller", "controller"):
            used = sum(meter.r["cpu_s"][node] for node in site.pids() if kind in node)
            figures[f"{name}, % of a core"] = 100 * used / meter.r["wall_s"]
        figures["memory of all nodes, MiB"] = sum(bench.status_kb(pid, "VmRSS") for pid in site.pids().values()) / 1024
        stage.record(case, stage.build.name, figures)


def idle(stage: Stage) -> None:
    count = stage.sized(10_000, 100)
    with sites(stage, 1, 1) as (paris, berlin), Site(stage, stage.build, "empty", 2) as empty:
        with kprobe.first_up(paris.bootstrap, 300) as connection:
            errors = connection.create_topics([(f"orders{number}", 10, 1, None) for number in range(1, count // 10)])
        assert not any(errors.values()), errors
        paris.create("orders0", 10)
        add(berlin)
        cases = {"without topics": empty, f"the copy of {count:,} idle partitions": berlin, "their source": paris}
        for _ in range(stage.runs):
            record_idle(stage, cases, 30)


def fail_over(stage: Stage, java: Producers, paris: Site, berlin: Site, partitions: list[str]) -> None:
    """The source is killed. The producer already tries to write to the first, the middle and the last partition."""
    berlin.await_isr(berlin.brokers)
    if berlin.brokers == 3:
        berlin.kill("broker-3")
    for run in range(stage.runs):
        if run:
            paris.start()
            paris.await_isr(1)
            berlin.kagami("mirror failover --all --undo --yes")
        berlin.await_isr(min(2, berlin.brokers))
        berlin.await_copy()
        paris.kill()
        java.ask("try", berlin.bootstrap, *{partitions[0], partitions[len(partitions) // 2], partitions[-1]})
        _, withheld_before = bench.machine()
        with bench.Meter(berlin.pids()) as meter:
            began = time.time()
            writable = berlin.kagami("mirror failover --all")["took_ms"] / 1000
            ended = time.time()
        _, withheld = bench.machine()
        stage.record(f"failover of {len(partitions):,}", stage.build.name, {
            "the last partition is writable, s": writable,
            "a producer has written to the probed partitions, s": max(java.ask("opened")) - began,
            "the command ends with its report, s": ended - began,
            "processor time of all nodes, s": sum(meter.r["cpu_s"].values()),
            "processor time that the host withheld, s": withheld - withheld_before,
        })


def failover(stage: Stage) -> None:
    java = Producers(stage)
    for count in stage.sized([1, 1000], [1]):
        with sites(stage, 1, 3) as (paris, berlin):
            partitions = fill(java, paris, count)
            add(berlin)
            fail_over(stage, java, paris, berlin, partitions)


def many_partitions(stage: Stage, count: int, brokers: int, idle_seconds: int) -> None:
    java, count = Producers(stage), stage.sized(count, count // 500)
    with sites(stage, 1, brokers) as (paris, berlin):
        partitions = fill(java, paris, count)
        os.sync()
        stage.record(f"adding {count:,}", stage.build.name, {"until all records are copied, s": add(berlin)})
        record_idle(stage, {"the idle copy": berlin, "the idle source": paris}, idle_seconds)
        fail_over(stage, java, paris, berlin, partitions)


def failback(stage: Stage) -> None:
    """Both sites have written since the failover, so each partition has a record to save and truncate."""
    java, count, topic = Producers(stage), stage.sized(LARGEST_TOPIC, 10), "orders00000"
    for _ in range(stage.runs):
        with sites(stage, 3, 3) as (paris, berlin):
            fill(java, paris, count, records=100, size=1000)
            add(berlin)
            berlin.await_copy()
            shared = paris.log_bytes(topic)
            berlin.kagami("mirror failover --all")
            java.ask("fill", paris.bootstrap, topic, 1, 1000)
            paris.kill()
            java.ask("fill", berlin.bootstrap, topic, 10, 1000)
            paris.serve_metrics()
            paris.start()
            paris.await_isr(3)
            began = time.monotonic()
            paris.kagami("mirror failback --from berlin --yes")
            ended = time.monotonic()
            paris.await_copy()
            caught_up = time.monotonic()
            paris.kagami("mirror verify")
            stage.record(f"{count:,} partitions", stage.build.name, {
                "the command ends, s": ended - began, "the copy has caught up, s": caught_up - began,
                "fetched, MB": paris.metric("kagami_mirror_fetched_bytes_total") / 1e6,
                "new, MB": (berlin.log_bytes(topic) - shared) / 1e6, "shared, MB": shared / 1e6,
            })


def switchover(stage: Stage) -> None:
    """The pause lasts from the last acknowledgement at the old source to the first at the new one."""
    java = Producers(stage)
    with sites(stage, 3, 3) as (old, new):
        partitions = fill(java, old, 12)
        add(new)
        for _ in range(stage.runs):
            java.ask("steady", old.bootstrap, "orders00000", 2000)
            java.ask("try", new.bootstrap, *partitions[:3])
            time.sleep(1.5)
            began = time.time()
            new.kagami(f"mirror switchover --from {old.name}")
            ended = time.time()
            opened, [last] = java.ask("opened"), java.ask("stop")
            stage.record("2,000 records/s to 12 partitions", stage.build.name,
                         {"pause, ms": (min(opened) - last) * 1000, "the whole command, s": ended - began})
            old, new = new, old
