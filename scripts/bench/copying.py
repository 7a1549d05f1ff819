"""A backlog goes from Kagami to Kagami, and in turn by a bare TCP copy of the same files."""
import contextlib
import json
import os
import shutil
import time
from concurrent.futures import ThreadPoolExecutor

import bench
from stage import Site, Stage, link, rkperf, run, until, while_running

BARE_COPY = "bare copy"
TOPIC = "backlog"


def copy_bare(stage: Stage, source: Site, round_trip_ms: int) -> dict[str, float | None]:
    folder, back = stage.work / "bare", stage.port + 900
    front = back + 1 if round_trip_ms else back
    folder.mkdir()
    with link(front, back, round_trip_ms) if round_trip_ms else contextlib.nullcontext():
        copied = json.loads(run(bench.program("wire"), "copy", back, front, folder, *source.segments(TOPIC)))
    shutil.rmtree(folder)
    return {"MB/s": copied["MB_s"]}


def warm_memory(stage: Stage, source: Site) -> None:
    """A virtual machine is slow with pages that it has not used lately. So each copy follows a deletion at once."""
    copy_bare(stage, source, 0)


def copy_by_mirror(stage: Stage, source: Site, address: str, links: dict[str, int]) -> dict[str, float | None]:
    total = source.log_bytes(TOPIC)
    with Site(stage, source.build, "berlin", 2) as copy:
        copy.kagami(f"mirror create --source {address}")
        warm_memory(stage, source)
        with ThreadPoolExecutor() as pool:
            adding = pool.submit(copy.kagami, f"mirror add --topic {TOPIC}")
            while_running(adding, "the first record", lambda: copy.log_bytes(TOPIC), 0.005)
            with bench.Meter(source.pids() | copy.pids() | links) as meter:
                began, had = time.monotonic(), copy.log_bytes(TOPIC)
                until("the last record", lambda: copy.log_bytes(TOPIC) >= total, 0.01)
                seconds = time.monotonic() - began
    cpu = sum(used for name, used in meter.r["cpu_s"].items() if name not in links)
    return {"MB/s": (total - had) / seconds / 1e6, "CPU s/GB of both sites": cpu / max(total - had, 1) * 1e9,
            "foreign cores": meter.r["foreign_cores"]}


def copy(stage: Stage, partitions: int, round_trip_ms: int) -> None:
    way = f"round trip of {round_trip_ms} ms" if round_trip_ms else "loopback"
    case = f"{partitions} partition{'s' * (partitions > 1)}, {way}"
    with contextlib.ExitStack() as stack:
        sources = []
        for slot, build in enumerate(stage.builds):
            source = Site(stage, build, f"paris-{slot}", slot)
            front, back = source.behind_link()
            stack.enter_context(source).create(TOPIC, partitions)
            rkperf(f"produce -b {source.bootstrap} -t {TOPIC} -n {stage.sized(2_000_000, 100_000)} -s 1000")
            if round_trip_ms:
                line = stack.enter_context(link(front, back, round_trip_ms))
                sources.append((source, f"127.0.0.1:{front}", {"link": line.pid}))
            else:
                sources.append((source, source.bootstrap, {}))
        os.sync()
        warm_memory(stage, sources[0][0])
        for _ in range(stage.runs):
            stage.record(case, BARE_COPY, copy_bare(stage, sources[0][0], round_trip_ms))
            for source, address, links in sources:
                stage.record(case, source.build.name, copy_by_mirror(stage, source, address, links))
