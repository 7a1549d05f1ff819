"""A backlog goes from Kagami to Kagami, and in turn by a bare TCP copy of the same files."""
import contextlib
import json
import os
import shutil
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import bench
from profiles import profiled
from stage import Site, Stage, link, rkperf, run, until, while_running

BARE_COPY = "bare copy"
TOPIC = "backlog"


def copy_bare(stage: Stage, source: Site, round_trip_ms: int) -> dict[str, float | None]:
    """Leaves its files for `free_pages`."""
    folder, back = stage.work / "bare", stage.port + 900
    front = back + 1 if round_trip_ms else back
    folder.mkdir()
    with link(front, back, round_trip_ms) if round_trip_ms else contextlib.nullcontext():
        copied = json.loads(run(bench.program("wire"), "copy", back, front, folder, *source.segments(TOPIC)))
    return {"MB/s": copied["MB_s"]}


def free_pages(stage: Stage) -> None:
    """A virtual machine returns free pages to its host within seconds, and is slow when it needs them again. So each
    copy follows a deletion at once."""
    shutil.rmtree(stage.work / "bare")


def copy_by_mirror(stage: Stage, source: Site, address: str, links: dict[str, int],
                   round_trip_ms: int) -> dict[str, float | None]:
    total = source.log_bytes(TOPIC)
    with Site(stage, source.build, "berlin", 2) as copy:
        copy.kagami(f"mirror create --source {address}")
        copy_bare(stage, source, 0)
        with profiled(stage, "copy", copy, source), ThreadPoolExecutor() as pool:
            if not links:
                free_pages(stage)
            adding = pool.submit(copy.kagami, f"mirror add --topic {TOPIC}")
            while_running(adding, "the first record", lambda: copy.log_bytes(TOPIC), 0.005)
            if links:
                # The first record takes many round trips. So the deletion comes only now, while the link stands still.
                os.kill(links["link"], signal.SIGSTOP)
                free_pages(stage)
                os.kill(links["link"], signal.SIGCONT)
            with bench.Meter(source.pids() | copy.pids() | links) as meter:
                began, had = time.monotonic(), copy.log_bytes(TOPIC)
                until("the last record", lambda: copy.log_bytes(TOPIC) >= total, 0.01)
                # What was on the link has served its delay of half a round trip during the stop.
                seconds = time.monotonic() - began + round_trip_ms / 2000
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
        copy_bare(stage, sources[0][0], 0)
        free_pages(stage)
        for _ in range(stage.runs):
            stage.record(case, BARE_COPY, copy_bare(stage, sources[0][0], round_trip_ms))
            free_pages(stage)
            for source, address, links in sources:
                stage.record(case, source.build.name, copy_by_mirror(stage, source, address, links, round_trip_ms))
