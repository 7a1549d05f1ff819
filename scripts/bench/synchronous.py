"""What it costs to wait for the copy. Each site has one broker, and only the mirror crosses the link."""
import contextlib
import subprocess
import time
from collections.abc import Iterator

import bench
from stage import Build, Site, Stage, background, link, rkperf, until

MIRRORED, NEIGHBOUR = "mirrored", "neighbour"
MODES = {"off": "asynchronous", "strict": "strict"}


@contextlib.contextmanager
def sites(stage: Stage, build: Build, mode: str,
          round_trip_ms: int) -> Iterator[tuple[Site, Site, subprocess.Popen[str]]]:
    paris, berlin = Site(stage, build, "paris", 0), Site(stage, build, "berlin", 1)
    front, back = paris.behind_link()
    with paris, berlin, link(front, back, round_trip_ms) as line:
        for topic in MIRRORED, NEIGHBOUR:
            paris.create(topic, 1)
        berlin.kagami(f"mirror create --source 127.0.0.1:{front} --topic {MIRRORED} --config mirror.sync.mode={mode}")
        berlin.kagami("status --wait")
        wanted = "in_sync" if mode == "strict" else "off"
        until("the copy is in sync", lambda: berlin.kagami("status --wait")["mirrors"][0]["sync"]["state"] == wanted)
        yield paris, berlin, line


def steady(site: Site, topic: str, producers: int, rate: int, seconds: int) -> str:
    """The arguments of rkperf for requests with one record each."""
    return (f"steady -b {site.bootstrap} -t {topic} -p {producers} -r {rate} -d {seconds} -w 1 -s 1000 "
            "-X linger.ms=0 -X socket.nagle.disable=true")


def record_waits(stage: Stage, build: Build, case: str, by_mode: dict[str, dict[str, float]],
                 round_trip_ms: int) -> None:
    for mode, name in MODES.items():
        stage.record(f"{case}, {name}", build.name, {f"{what}, ms": ms for what, ms in by_mode[mode].items()})
    stage.record(f"{case}, strict", build.name, {
        f"{what}, round trips more": (ms - by_mode["off"][what]) / round_trip_ms
        for what, ms in by_mode["strict"].items()
    })


def latencies(line: str) -> dict[str, float]:
    found = rkperf(line)["lat_ms"]
    return {"median": found["p50"], "p99": found["p99"]}


def strict_write(stage: Stage) -> None:
    for build in stage.builds * stage.runs:
        by_mode = {}
        for mode, seconds in ("off", 3), ("strict", 8):
            with sites(stage, build, mode, 100) as (paris, _, _):
                by_mode[mode] = latencies(steady(paris, MIRRORED, 20, 200, stage.sized(seconds, 1)))
        record_waits(stage, build, "20 producers, 100 ms", by_mode, 100)


def one_producer(paris: Site, berlin: Site, seconds: int) -> dict[str, float | None]:
    """It offers five requests of 1 MB for each round trip."""
    with bench.Meter(paris.pids() | berlin.pids()) as meter:
        sent = rkperf(f"steady -b {paris.bootstrap} -t {MIRRORED} -r 2500 -d {seconds} -w 0 -s 10000 "
                      "-X linger.ms=40 -X max.in.flight=5 -X socket.nagle.disable=true")
        until("the copy has caught up", lambda: berlin.log_bytes(MIRRORED) >= paris.log_bytes(MIRRORED))
    cpu = sum(used for name, used in meter.r["cpu_s"].items() if "broker" in name)
    return {"MB/s": sent["MB_s"], "CPU s/GB of both brokers": cpu / (sent["records"] * 10_000 / 1e9)}


def synchronous(stage: Stage) -> None:
    seconds, producers = stage.sized((5, 200), (1, 10))
    for build in stage.builds * stage.runs:
        writes, transactions = {}, {}
        for mode, name in MODES.items():
            with sites(stage, build, mode, 200) as (paris, berlin, line):
                writes[mode] = latencies(steady(paris, MIRRORED, producers, 5 * producers, seconds))
                stage.record(f"one producer that offers 25 MB/s, {name}", build.name,
                             one_producer(paris, berlin, seconds))
                commits = latencies(f"transactions -b {paris.bootstrap} -t {MIRRORED} -g -r 1 -d {2 * seconds} "
                                    "-X linger.ms=0 -X socket.nagle.disable=true")
                transactions[mode] = {"median": commits["median"]}
                berlin.kagami("mirror alter --config mirror.sync.timeout.ms=1000")
                berlin.kagami("status --wait")
                line.kill()
                with background(bench.rkperf(), *steady(paris, MIRRORED, 1, 10, 600).split(), "-X", "log_level=0"):
                    time.sleep(2)
                    beside = latencies(steady(paris, NEIGHBOUR, producers, 5 * producers, seconds))
                stage.record(f"a topic that is not mirrored, while the link is down, {name}", build.name,
                             {"p99, ms": beside["p99"]})
        record_waits(stage, build, f"{5 * producers:,} records/s", writes, 200)
        record_waits(stage, build, "a transaction with one record and one group offset", transactions, 200)
