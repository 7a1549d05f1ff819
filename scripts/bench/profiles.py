"""With --profile, `perf` samples a measurement, and the nodes' log lines of that time are kept."""
import contextlib
import os
import re
import signal
import subprocess
from collections import Counter, defaultdict
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path

from stage import Site, Stage, run

SAMPLES_PER_SECOND = 1000
SAMPLE = re.compile(r"^ *(.+?) +(\d+) +([0-9a-f]+) (.+)$", re.MULTILINE)
FIRST_KERNEL_ADDRESS = 1 << 63


@contextlib.contextmanager
def sampling(data: Path, pids: list[int]) -> Iterator[None]:
    words = ["perf", "record", "--quiet", "--event=cpu-clock", f"--freq={SAMPLES_PER_SECOND}", "--no-buildid",
             "--no-bpf-event", "--delay=-1", "--control=fd:0,1", f"--output={data}",
             f"--pid={','.join(map(str, pids))}"]
    with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as perf:
        try:
            print("enable", file=perf.stdin, flush=True)
            if not perf.stdout or not perf.stdout.readline():
                raise RuntimeError("perf cannot record. Check the sysctl kernel.perf_event_paranoid")
            yield
        finally:
            perf.send_signal(signal.SIGINT)
            perf.wait()


def shares(data: Path, nodes: dict[int, str]) -> str:
    tables: dict[str, Counter[str]] = defaultdict(Counter)
    for thread, pid, address, symbol in SAMPLE.findall(run("perf", "script", "-i", data, "-F", "comm,pid,ip,sym")):
        node = nodes.get(int(pid), "command")
        space = "kernel" if int(address, 16) >= FIRST_KERNEL_ADDRESS else "user"
        tables["processes"][node] += 1
        tables["threads"][f"{node}  {thread}  {space}"] += 1
        tables[f"symbols of {node.rstrip('-0123456789')}"][f"{space:<6}  {symbol}"] += 1
    lines = []
    for title, table in tables.items():
        lines.append(f"# {title}: {table.total() / SAMPLES_PER_SECOND:.2f} s of processor time")
        lines += [f"{count / table.total():6.1%}  {name}" for name, count in table.most_common(150)]
    return "\n".join([*lines, ""])


def mark(text: str) -> str:
    """A line that sorts among those of the nodes."""
    return f"{datetime.now(UTC):%FT%T.%fZ} {text}"


@contextlib.contextmanager
def profiled(stage: Stage, case: str, *sites: Site) -> Iterator[None]:
    if not stage.has_profiles:
        yield
        return
    nodes = {pid: node for site in sites for node, pid in site.pids().items()} | {os.getpid(): "script"}
    data = stage.work / "perf.data"
    with sampling(data, list(nodes)):
        sizes = {log: log.stat().st_size for site in sites for log in site.directory.glob("*/server.log")}
        lines = [mark("the measurement begins")]
        yield
        lines.append(mark("the measurement ends"))
    for log, size in sizes.items():
        node = log.parent.relative_to(stage.work)
        lines += [line.replace(" ", f" {node} ", 1)
                  for line in log.read_bytes()[size:].decode(errors="replace").splitlines()]
    name = re.sub(r"\W+", "-", f"{stage.results.stem} {case} {sites[0].build.name}".replace(",", ""))
    stage.results.with_name(f"{name}.profile").write_text(shares(data, nodes))
    stage.results.with_name(f"{name}.log").write_text("\n".join([*sorted(lines), ""]))
