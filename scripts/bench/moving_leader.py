"""A lost broker, while an operator moves the quorum's leadership every two seconds."""
import contextlib
import itertools
import os
import signal
import subprocess
import threading
import time
from collections.abc import Iterator

import dr
import kprobe
import outage
from stage import Site, Stage, until

STAY_S = 2
SHAPE = outage.Shape(partitions=30)


@contextlib.contextmanager
def moving(site: Site) -> Iterator[None]:
    stop, nodes = threading.Event(), site.kagami("quorum describe")["nodes"]
    voters = [node["node"] for node in nodes if node["role"] != "observer"]
    moves: list[int] = []

    def move() -> None:
        for voter in itertools.cycle(voters):
            due = time.monotonic() + STAY_S
            with contextlib.suppress(subprocess.TimeoutExpired):
                line = f"quorum transfer-leader --node-id {voter} --bootstrap-server 127.0.0.1:{site.port}"
                done = subprocess.run([site.build.folder / "kagami", *line.split()], capture_output=True,
                                      timeout=STAY_S, check=False)
                moves.extend([voter] if done.returncode == 0 else [])
            if stop.wait(max(0, due - time.monotonic())):
                return

    mover = threading.Thread(target=move)
    mover.start()
    try:
        until("the leadership moves", lambda: len(moves) >= 2)
        yield
    finally:
        stop.set()
        mover.join()


def write_to_all(site: Site, topics: list[str], batch: bytes) -> None:
    """Through the first two brokers, of which each accepts the partitions that it leads."""
    missing = {topic: list(range(SHAPE.topic_size)) for topic in topics}

    def is_written() -> bool:
        for port in (site.port, site.port + 1):
            with kprobe.first_up(f"127.0.0.1:{port}", 60) as connection:
                if outage.write_missing(connection, missing, batch):
                    return True
        return False
    until("each partition has acknowledged a record", is_written, 0.02, 60)


def measure(stage: Stage) -> None:
    batch = kprobe.record_batch([bytes(100)])
    for _, build in itertools.product(range(stage.runs), stage.builds):
        with Site(stage, build, "berlin", 1, 3, 3) as berlin:
            berlin.create("orders", SHAPE.topic_size)
            with moving(berlin):
                berlin.kill("broker-3")
                began = time.monotonic()
                write_to_all(berlin, ["orders"], batch)
                stage.record("a broker is killed", build.name, {"until it works again, s": time.monotonic() - began})
        with Site(stage, build, "paris", 0) as paris, Site(stage, build, "berlin", 1, 3, 3) as berlin:
            topics = outage.fill(paris, SHAPE, batch)
            berlin.kagami(f"mirror create --source {paris.bootstrap}")
            dr.add(berlin)
            berlin.await_isr(3)
            with moving(berlin):
                paris.kill()
                os.kill(berlin.pids()["berlin/broker-3"], signal.SIGSTOP)
                began = time.monotonic()
                berlin.kagami("mirror failover --all")
                write_to_all(berlin, topics, batch)
                stage.record("a failover beside a frozen broker", build.name,
                             {"until it works again, s": time.monotonic() - began})
