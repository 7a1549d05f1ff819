"""What all parts share: their settings, their results, and the clusters and programs that they start."""
import contextlib
import http.client
import json
import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self, TypeVar

import bench
import kprobe

SCRIPTS = Path(__file__).resolve().parent.parent
KAGAMI, OTHER_BUILD = "Kagami", "other build"
Size = TypeVar("Size")


@dataclass(frozen=True)
class Build:
    name: str
    folder: Path


@dataclass(frozen=True)
class Stage:
    builds: list[Build]
    runs: int
    is_small: bool
    has_peers: bool
    port: int
    work: Path
    results: Path
    has_profiles: bool
    keeps_data: bool
    restore_mb: int

    @property
    def build(self) -> Build:
        return self.builds[0]

    def sized(self, full: Size, small: Size) -> Size:
        return small if self.is_small else full

    def record(self, case: str, system: str, figures: dict[str, float | None]) -> None:
        """One run. None stands for something that did not happen while the part watched."""
        line = json.dumps({"part": self.results.stem, "case": case, "system": system, "figures": figures,
                           "small": self.is_small, "time": time.strftime("%FT%TZ", time.gmtime())})
        with self.results.open("a") as results:
            print(line, file=results)
        print(f"  {case}, {system}:", ", ".join(f"{name} = {shown(value)}" for name, value in figures.items()))


def shown(value: float | None) -> str:
    """With three digits, and without an exponent."""
    if value is None:
        return "never"
    return f"{value:,.0f}" if abs(value) >= 99.95 else f"{float(f'{value:.3g}'):f}".rstrip("0").rstrip(".")


def until(what: str, is_so: Callable[[], object], pause_s: float = 0.1, limit_s: float = 180) -> None:
    deadline = time.monotonic() + limit_s
    while not is_so():
        if time.monotonic() > deadline:
            raise TimeoutError(f"not within {limit_s} s: {what}")
        time.sleep(pause_s)


def while_running(command: Future[Any], what: str, is_so: Callable[[], object], pause_s: float) -> None:
    """As `until`, but a failure of the command ends the wait."""
    def check() -> object:
        if command.done():
            command.result()
        return is_so()
    until(what, check, pause_s)


def run(*words: object, **variables: object) -> str:
    environment = os.environ | {name: str(value) for name, value in variables.items()}
    done = subprocess.run(list(map(str, words)), env=environment, capture_output=True, text=True, check=False)
    if done.returncode:
        line = " ".join(map(str, words))
        raise RuntimeError(f"{line}: exit code {done.returncode}: {done.stdout[-2000:]}{done.stderr[-2000:]}")
    return done.stdout


@contextlib.contextmanager
def background(*words: object) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen(list(map(str, words)), stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def rkperf(line: str) -> Any:
    return json.loads(run(bench.rkperf(), *line.split()))


@contextlib.contextmanager
def link(front: int, back: int, round_trip_ms: float, bytes_per_second: int = 0) -> Iterator[subprocess.Popen[str]]:
    with background(bench.program("wire"), "link", front, back, round_trip_ms / 2, bytes_per_second) as process:
        if not process.stdout or not process.stdout.readline():
            raise RuntimeError(f"the link cannot listen on port {front}")
        yield process


class Site:
    """A cluster of Kagami. Each slot has 100 ports. `with` starts it, and deletes it at the end."""

    def __init__(self, stage: Stage, build: Build, name: str, slot: int, brokers: int = 1, controllers: int = 1) -> None:
        self.build, self.name, self.brokers, self.controllers = build, name, brokers, controllers
        self.directory, self.port = stage.work / name, stage.port + 100 * slot
        self.bootstrap = ",".join(f"127.0.0.1:{self.port + index}" for index in range(brokers))
        self.keeps_data = stage.keeps_data
        self.properties: list[str] = []
        self.broker_properties: list[str] = []
        (stage.work / f"{name}.properties").write_text(f"bootstrap.servers={self.bootstrap}\n")

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, error: object, *_: object) -> None:
        self.kill()
        # After an error, run.py shows the logs first.
        if error:
            return
        if self.keeps_data:
            self.directory.rename(tempfile.mkdtemp(prefix=f"{self.name}-", dir=self.directory.parent))
        else:
            shutil.rmtree(self.directory)

    def cluster(self, verb: str, *words: object) -> None:
        run(SCRIPTS / "cluster.sh", verb, self.directory, *words, KAGAMI_BIN=self.build.folder,
            KAGAMI_PROPS="\n".join(self.properties), KAGAMI_BROKER_PROPS="\n".join(self.broker_properties))

    def start(self) -> None:
        self.cluster("up", self.port, self.brokers, self.controllers)

    def pids(self) -> dict[str, int]:
        return {f"{self.name}/{node}": pid for node, pid in bench.node_pids(self.directory).items()}

    def kill(self, nodes: str = "*") -> None:
        """Unlike cluster.sh, this does not wait until init has collected each process."""
        for file in self.directory.glob(f"{nodes}/pid"):
            pid = int(file.read_text())
            with contextlib.suppress(ProcessLookupError, FileNotFoundError):
                os.kill(pid, signal.SIGKILL)
                # Some builds of Python have no pidfd_open. The sockets are closed when only a zombie's thread is left.
                while not {"State:\tZ (zombie)", "Threads:\t1"} <= set(
                        Path(f"/proc/{pid}/status").read_text().splitlines()):
                    time.sleep(0.0005)
            file.unlink()

    def behind_link(self) -> tuple[int, int]:
        """Gives the only broker a second listener for a mirror. Returns the front and the back of the link to it."""
        front, back, near = self.port + 21, self.port + 20, f"PLAINTEXT://{self.bootstrap}"
        self.broker_properties += [
            f"listeners={near},FAR://127.0.0.1:{back}", f"advertised.listeners={near},FAR://127.0.0.1:{front}",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,FAR:PLAINTEXT,CONTROLLER:PLAINTEXT",
        ]
        return front, back

    def serve_metrics(self) -> None:
        """From the next start of each broker on."""
        for index in range(self.brokers):
            with open(self.directory / f"broker-{index + 1}/node.properties", "a") as properties:
                properties.write(f"metrics.listener=127.0.0.1:{self.port + 10 + index}\n")

    def metric(self, name: str) -> float:
        """The sum of all brokers."""
        return sum(metric(self.port + 10 + index, "/metrics", name) for index in range(self.brokers))

    def kagami(self, line: str) -> Any:
        mirror = ["--mirror", "dr"] if line.startswith("mirror") else []
        return json.loads(run(self.build.folder / "kagami", *line.split(), *mirror, "--cluster", self.name,
                              "--timeout", 600, "-o", "json", KAGAMI_CLUSTERS=self.directory.parent))

    def create(self, topic: str, partitions: int, configs: dict[str, str] | None = None) -> None:
        bench.fresh_topic(self.bootstrap, topic, partitions, self.brokers, configs)

    def await_isr(self, size: int) -> None:
        """Waits until each partition has a leader and so many replicas in sync."""
        def is_so() -> bool:
            with kprobe.first_up(self.bootstrap, 60) as connection:
                topics = connection.metadata(None)["topics"].values()
            return all(it["leader"] >= 0 and len(it["isr"]) == size for topic in topics for it in topic["partitions"])
        until(f"{self.name} has {size} replicas in sync", is_so)

    def await_copy(self) -> None:
        until(f"{self.name} has no lag", lambda: all(row["lag"] == 0 for row in self.kagami("mirror describe")))

    def segments(self, topic: str) -> list[Path]:
        """Of the first broker."""
        return sorted(self.directory.glob(f"*-1/data/{topic}-*/*.log"))

    def log_bytes(self, topic: str) -> int:
        total = 0
        for segment in self.segments(topic):
            with contextlib.suppress(FileNotFoundError):
                total += segment.stat().st_size
        return total


class Kafka(Site):
    """Apache Kafka. Each broker is a controller too."""

    def start(self) -> None:
        run(SCRIPTS / "kafka/kafka-up.sh", self.directory, self.port, self.brokers,
            KAFKA_CONTROLLERS=0, KAFKA_PROPS="\n".join(self.properties), KAFKA_UP_TIMEOUT=300)


def page_of(port: int, path: str) -> list[str]:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
        connection.request("GET", path)
        return connection.getresponse().read().decode().splitlines()


def series(page: list[str], name: str) -> list[float]:
    """The values of a page of metrics whose lines begin with this name."""
    return [float(line.split()[-1]) for line in page if line.startswith(name)]


def metric(port: int, path: str, name: str) -> float:
    values = series(page_of(port, path), name)
    if not values:
        raise LookupError(f"port {port} has no metric {name}")
    return sum(values)
