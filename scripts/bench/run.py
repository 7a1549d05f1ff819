#!/usr/bin/env python3
"""Reproduces the figures of docs/reference/benchmarks.md. README.md beside this file tells how."""
import argparse
import contextlib
import ctypes
import io
import os
import resource
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Literal

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parent.parent / "kafka"))
import backup
import backup_command
import backup_peer
import bench
import copying
import dr
import fetching
import instructions
import moving_leader
import outage
import restore
import restore_forms
import results
import round_trip
import scripted
import synchronous
import tiering
import verbs
import witness
from stage import KAGAMI, OTHER_BUILD, SCRIPTS, Build, Stage

PROGRAMS = ["kagami", "kagami-broker", "kagami-controller"]
PR_SET_CHILD_SUBREAPER = 36


@dataclass(frozen=True)
class Part:
    name: str
    seconds: int
    runs: int
    title: str
    measure: Callable[[Stage], None]
    goal: str = ""
    # With --beside: the builds take turns run by run, or each has its own set-up, or the other build is left out.
    builds: Literal["in turn", "each", "one"] = "each"
    # Whether docs/reference/benchmarks.md shows a peer, if the part has one.
    shows_peer: bool = True
    needs_scenarios: bool = False


def outage_part(name: str, seconds: int, runs: int, title: str, shape: outage.Shape, goal: str = "") -> Part:
    return Part(name, seconds, runs, title, partial(outage.measure, shape=shape), goal, "in turn")


def verbs_parts(name: str, seconds: int, shape: verbs.Shape) -> list[Part]:
    size = f"with {shape.partitions:,} partitions" + f", {shape.round_trip_ms} ms away" * bool(shape.round_trip_ms)
    return [
        Part(f"verbs-{name}", seconds, 1, f"Each verb, route and page {size}", partial(verbs.measure, shape=shape)),
        Part(f"store-{name}", seconds // 2, 1, f"The verbs of a backup {size}",
             partial(verbs.measure_backup, shape=shape)),
    ]


GROUPS = {
    "outage": [
        outage_part("outage-1000", 45, 3, "An outage with 1,000 partitions and 20 writers",
                    outage.Shape(partitions=1000), "a failover in 0.3 s"),
        outage_part("outage-10000", 150, 3, "An outage with 10,000 partitions and 20 writers", outage.Shape(),
                    "a failover in 1.5 s"),
        outage_part("outage-clients", 150, 3, "An outage with 10,000 partitions and 300 writers",
                    outage.Shape(writers=300)),
        outage_part("outage-50000", 120, 1, "An outage with 50,000 partitions on one broker, and 20 writers",
                    outage.Shape(partitions=50_000, topic_size=1000, controllers=1, brokers=1),
                    "adding in 10 s, and a failover in 3 s"),
    ],
    "factors": [outage_part(f"factor-{name}", 50, 1, f"As outage-10000, but with {difference}", shape)
                for name, (difference, shape) in outage.FACTORS.items()],
    "witness": [
        Part("witness-killed", 180, 3, "A site of a pair with a witness is killed, with 1,000 partitions",
             partial(witness.measure, fault=signal.SIGKILL),
             "writes 7 s after the loss of production, and 3 s after that of the standby", "one"),
        Part("witness-frozen", 100, 1, "The same with a frozen site, which refuses no connection",
             partial(witness.measure, fault=signal.SIGSTOP), builds="one"),
    ],
    "limits": [
        Part("copy-distant", 45, 3, "One partition over a distant link, beside a bare copy",
             partial(copying.copy, partitions=1, round_trip_ms=100), "0.8 of the bare copy", "in turn"),
        Part("copy-loopback", 45, 3, "Eight partitions on loopback, beside a bare copy",
             partial(copying.copy, partitions=8, round_trip_ms=0), "0.85 of the bare copy", "in turn"),
        Part("strict-write", 25, 1, "The wait of a strict write", synchronous.strict_write,
             "1.15 round trips more, and 1.5 at p99", "in turn"),
        Part("partitions-10000", 55, 1, "10,000 partitions on three brokers, of which one is dead at the failover",
             partial(dr.many_partitions, count=10_000, brokers=3, idle_seconds=10), "a failover in 1.5 s"),
        Part("partitions-50000", 150, 1, "50,000 partitions on one broker",
             partial(dr.many_partitions, count=50_000, brokers=1, idle_seconds=30),
             "adding in 10 s, an idle copy with 5 % of a core, and a failover in 3 s"),
        Part("push-transactions", 80, 1, "The push of small transactions to a distant Kafka",
             round_trip.push_transactions, "it catches up with 50 transactions a second"),
    ],
    "tiering": [
        Part("tier-read", 80, 1, "Cold reads from a slow store, beside Kafka", tiering.cold_read,
             "3 times Kafka's rate for 1 partition, and 1.5 times for 50", "one"),
        Part("tier-minio", 50, 1, "Upload and cold read on MinIO, beside curl", tiering.on_minio,
             "0.7 of curl's rates, and at most 20 PUT and 300 GET requests for each GiB", "one"),
        Part("tier-produce", 50, 3, "Producers while the store hangs", tiering.produce_while_hanging,
             "at most 1.2 times the p99 without tiering", "one"),
        Part("tier-failover", 50, 3, "A failover while the store hangs", tiering.failover_without_store,
             "at most 1.2 times as long as without tiering", "one"),
        Part("tier-history", 50, 3, "Cold readers, a new replica and a restore, with ten times the history",
             tiering.history, "memory within 512 MiB, and at most 1.5 times as long as with a tenth", "one"),
    ],
    "backup": [
        Part("backup-peer", 330, 3, "A backup and a restore, beside OSO kafka-backup", backup_peer.measure,
             "a backup at twice its rate with lz4, at 1.25 times uncompressed, and as fast with 50 topics; a restore "
             "at 1.5 times; at most 1.1 times its bytes, and 1.5 times with lz4", "in turn"),
        Part("backup-large", 400, 1, "The two large backups with ten times the records",
             partial(backup_peer.measure_backups, records=5_120_000, round_trip_ms=0), "as in backup-peer",
             "in turn"),
        Part("backup-distant", 120, 3, f"The two large backups with the store {tiering.DELAY_MS} ms away",
             partial(backup_peer.measure_backups, records=512_000, round_trip_ms=tiering.DELAY_MS),
             "as in backup-peer", "in turn"),
        Part("backup-command", 300, 3, "The first copy of `kagami backup run`, and the idle process",
             backup_command.measure,
             "600 MiB during the first copy, and 100 MiB when idle; a key costs at most 15 % of the time", "one"),
        Part("backup-rebuild", 150, 1, "A rebuild of 1,000 partitions from a slow store, with ten times the history",
             backup.rebuild, "the first record in 30 s, and at most 1.5 times as long as with a tenth", "one"),
        Part("backup-memory", 110, 1, "One machine that backs up 1,000 partitions at 20 MB/s", backup.memory,
             "1 GiB of memory", "one"),
        Part("backup-compacted", 65, 1, "The uploads of a compacted topic", backup.compacted,
             "3 bytes for each byte written", "one"),
        Part("backup-restore", 480, 3, "A restore into Kafka, beside a producer", restore.measure,
             "0.8 of the producer's rate, and 1 GiB of memory that does not grow with the history", "one"),
        Part("restore-forms", 300, 3, "A distant restore of small batches, many objects and many topics",
             restore_forms.measure, "at most twice the time of the best form, and 1 GiB of memory", "one"),
    ],
    "operation": [
        Part("first-copy", 230, 3, "The first copy from Kafka, beside MirrorMaker 2 and a bare copy",
             partial(scripted.first_copy, compression="none"), "0.8 of the bare copy"),
        Part("first-copy-zstd", 220, 3, "The same with zstd", partial(scripted.first_copy, compression="zstd")),
        Part("lag", 65, 1, "The lag of a copy of Kafka", scripted.lag, shows_peer=False),
        Part("distance", 45, 3, "Eight partitions over a distant link",
             partial(copying.copy, partitions=8, round_trip_ms=100), "0.8 of the bare copy", "in turn"),
        Part("idle", 55, 1, "10,000 idle partitions", dr.idle),
        Part("failover", 35, 3, "Failovers of 1 and 1,000 partitions, with one of three brokers dead", dr.failover),
        Part("switchover", 20, 5, "The pause of a switchover", dr.switchover, "a pause below 1 s"),
        Part("failback", 45, 1, "A failback", dr.failback),
        Part("push", 50, 3, "The push of a backlog to Kafka", round_trip.push),
        Part("kafka-pause", 60, 3, "The pause of a switchover to Kafka", round_trip.pause),
        Part("synchronous", 90, 1, "Synchronous mirroring over 200 ms", synchronous.synchronous, builds="in turn"),
        Part("broker", 115, 3, "One broker with and without TLS, beside Kafka", scripted.broker),
        Part("consumers", 60, 3, "One broker serves consumers that are not the limit, beside Kafka", fetching.measure,
             "0.8 of Kafka's rate", "in turn"),
        Part("replicas", 65, 3, "Three brokers with three replicas", scripted.replicas, shows_peer=False),
        Part("lost-controller", 30, 3, "The recovery from a killed controller",
             partial(scripted.lost_node, faults=["controller"]), "a new topic after 0.35 s", shows_peer=False),
        Part("lost-broker", 100, 3, "The recovery from a killed or frozen broker",
             partial(scripted.lost_node, faults=["broker", "pause"]), shows_peer=False),
        Part("moving-leader", 120, 3, "A lost broker while the quorum's leadership moves every 2 s",
             moving_leader.measure, "writes 3 s after a crash, and a failover within 10 s", "in turn"),
        Part("instructions", 120, 1, "The instructions of the nodes for fixed work", instructions.count),
    ],
    "verbs": [
        *verbs_parts("15", 60, verbs.Shape(15)),
        *verbs_parts("1000", 120, verbs.Shape(1000)),
        *verbs_parts("10000", 400, verbs.Shape(10_000)),
        *verbs_parts("15-far", 90, verbs.Shape(15, 50)),
        *verbs_parts("1000-far", 200, verbs.Shape(1000, 50)),
        *verbs_parts("10000-far", 500, verbs.Shape(10_000, 50)),
        Part("verbs-goals", 50, 1, "Three verbs with 10,000 partitions",
             partial(verbs.measure, shape=verbs.Shape(10_000, is_brief=True)),
             "`create` in 4 s, `verify` in 3 s, and `switchover` in 5 s"),
        Part("quiet-night", 30, 1, "`backup run --once` with 3,000 partitions",
             partial(verbs.measure_backup, shape=verbs.Shape(3000, is_brief=True)), "2 s without new records"),
    ],
    "scenarios": [
        Part("clients", 55, 1, "How soon running clients work again",
             partial(scripted.clients, scenario="clients-times"), needs_scenarios=True),
        Part("clients-defaults", 120, 1, "The same with the clients' default settings",
             partial(scripted.clients, scenario="clients-defaults"), needs_scenarios=True),
        Part("commands", 120, 1, "How fast and how exact the command and the console are",
             partial(scripted.times, scenarios=["status-times", "console"]), needs_scenarios=True),
        Part("secured", 120, 1, "10,000 TLS clients, 10,000 silent connections, and a secured quorum",
             partial(scripted.times, scenarios=["tls-storm", "tls-silence", "security-quorum"]), needs_scenarios=True),
        Part("rolling-upgrade", 300, 1, "The lag while two clusters leave the last release", scripted.rolling_upgrade,
             builds="one", needs_scenarios=True),
        Part("returning-kafka", 60, 1, "How long a fenced Kafka accepts writes", scripted.returning_kafka,
             needs_scenarios=True),
        Part("sick-nodes", 150, 1, "A failover with a sick node", scripted.sick_nodes, builds="one",
             needs_scenarios=True),
    ],
}
PARTS = {part.name: part for group in GROUPS.values() for part in group}
GROUPS["lost-node"] = [PARTS["lost-controller"], PARTS["lost-broker"]]
# What docs/reference/benchmarks.md shows, in its order. The other parts serve whoever works on Kagami's speed.
GROUPS["page"] = [PARTS[name] for name in (
    "first-copy", "first-copy-zstd", "lag", "copy-loopback", "copy-distant", "idle", "partitions-50000", "outage-1000",
    "outage-10000", "witness-killed", "witness-frozen", "switchover", "failback", "clients", "push", "kafka-pause",
    "strict-write", "synchronous", "tier-read", "tier-minio", "backup-rebuild", "backup-memory", "backup-restore",
    "restore-forms", "backup-command", "backup-peer", "backup-large", "backup-distant", "broker", "consumers",
    "replicas", "lost-controller", "lost-broker",
)]


def parse_options() -> argparse.Namespace:
    listing = ["Groups and parts, with their estimated seconds on 2 cores for one build, and their runs:"]
    for name, group in GROUPS.items():
        listing.append(f"\n{name:<20}{sum(part.seconds for part in group):4} s")
        listing += [f"  {part.name:<18}{part.seconds:4} s  {part.runs}  {part.title}" for part in group]
    parser = argparse.ArgumentParser(description=__doc__, epilog="\n".join(listing),
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="PART", help="a part or a group (default: all)")
    parser.add_argument("--runs", type=int, metavar="N", help="of each measurement (default: see below)")
    parser.add_argument("--beside", type=Path, metavar="OLD_BIN", help="also measure the programs in this folder")
    parser.add_argument("--peers", choices=["none", "page", "all"], default="page",
                        help="where to measure Kafka, MirrorMaker 2 and curl too (default: as the manual does)")
    parser.add_argument("--small", action="store_true", help="tiny sizes and one run: only shows that the parts work")
    parser.add_argument("--restore-mb", type=int, default=4000, metavar="MB",
                        help="the size of the topic in backup-restore (default: %(default)s)")
    parser.add_argument("--profile", action="store_true", help="sample the outages and the copies with perf")
    parser.add_argument("--keep", action="store_true", help="do not delete the data and the logs of the clusters")
    parser.add_argument("--out", type=Path, metavar="FOLDER", help="(default: target/bench, or target/bench-small)")
    parser.add_argument("--port", type=int, default=21000, help="the first of 1,000 free ports (default: %(default)s)")
    parser.add_argument("--report", action="store_true", help="measure nothing, and write the tables and the chart")
    options = parser.parse_args()
    if unknown := set(options.names) - set(PARTS) - set(GROUPS):
        parser.error(f"there is no part or group {', '.join(sorted(unknown))}. --help lists them")
    if options.runs is not None and options.runs < 1:
        parser.error("--runs must be at least 1")
    if options.restore_mb < 100:
        parser.error("--restore-mb must be at least 100")
    if options.profile and not shutil.which("perf"):
        parser.error("--profile needs the program perf")
    if options.port % 10 or not 1024 < options.port < 64_000:
        parser.error("--port must be a multiple of 10 between 1024 and 64000")
    return options


def prepare(parts: list[Part], beside: Path | None) -> list[Build]:
    given = os.environ.get("KAGAMI_BIN")
    if not given:
        cargo = ["cargo", "build", "--locked", "--target-dir", "target"]
        programs = [f"--bin={name}" for name in PROGRAMS]
        subprocess.run([*cargo, "--profile", "dist", *programs], cwd=SCRIPTS.parent, check=True)
        if any(part.needs_scenarios for part in parts) and not os.environ.get("KAGAMI_DEBUG_BIN"):
            subprocess.run([*cargo, "--workspace"], cwd=SCRIPTS.parent, check=True)
    builds = [Build(KAGAMI, Path(given or SCRIPTS.parent / "target/dist").resolve())]
    builds += [Build(OTHER_BUILD, beside.resolve())] if beside else []
    for program in (build.folder / name for build in builds for name in PROGRAMS):
        if not os.access(program, os.X_OK):
            sys.exit(f"run.py: there is no program {program}")
    bench.rkperf()
    bench.program("wire")
    bench.program("writers")
    return builds


def end_children() -> None:
    """The servers detach themselves, and so become children of this process."""
    def children() -> list[int]:
        found = []
        for status in Path("/proc").glob("[0-9]*/stat"):
            with contextlib.suppress(OSError, IndexError):
                if int(status.read_text().rsplit(")", 1)[1].split()[1]) == os.getpid():
                    found.append(int(status.parent.name))
        return found
    while left := children():
        for pid in left:
            os.kill(pid, signal.SIGKILL)
        for pid in left:
            os.waitpid(pid, 0)


def measure_in_child(part: Part, stage: Stage, limit_s: int) -> None:
    def time_out(*_: object) -> None:
        traceback.print_stack()
        print(f"{part.name} has not ended within {limit_s} s", file=sys.stderr)
        os._exit(1)
    try:
        signal.signal(signal.SIGALRM, time_out)
        signal.alarm(limit_s)
        os.environ["TMPDIR"] = str(stage.work)
        part.measure(stage)
        os._exit(0)
    except BaseException:  # noqa: BLE001 The child must never return into the code of its parent.
        traceback.print_exc()
    finally:
        os._exit(1)


def has_measured(part: Part, stage: Stage) -> bool:
    """In a process of its own. Whatever happens, no server of the part is left, and without --keep no file."""
    work = Path(tempfile.mkdtemp(prefix="kagami-bench-")).resolve()
    limit_s = 120 + 4 * part.seconds * len(stage.builds) * max(stage.runs, part.runs) // part.runs
    try:
        if not (child := os.fork()):
            measure_in_child(part, replace(stage, work=work), limit_s)
        while (ended := os.wait())[0] != child:
            pass
        if ended[1]:
            logs = [f"==> {log.relative_to(work)}\n{log.read_text(errors='replace')[-20_000:]}"
                    for pattern in ("*/server.log", "*/*/server.log") for log in work.glob(pattern)]
            with stage.results.with_suffix(".failed.log").open("a") as file:
                file.write("\n".join(logs))
        return not ended[1]
    finally:
        end_children()
        if stage.keeps_data:
            print(f"  The data is in {work}.")
        else:
            shutil.rmtree(work)
        os.sync()


def run_part(part: Part, builds: list[Build], options: argparse.Namespace, out: Path) -> tuple[bool, str]:
    file, began, (_, withheld_before) = out / f"{part.name}.jsonl", time.monotonic(), bench.machine()
    print(f"== {part.name}: {part.title}")
    file.unlink(missing_ok=True)
    file.with_suffix(".failed.log").unlink(missing_ok=True)
    has_peers = options.peers == "all" or options.peers == "page" and part.shows_peer
    runs = options.runs or (1 if options.small else part.runs)
    set_ups = {"in turn": [builds], "each": [[build] for build in builds], "one": [builds[:1]]}[part.builds]
    outcomes = [
        has_measured(part, Stage(chosen, runs, options.small, has_peers and not number, options.port, out, file,
                                 options.profile, options.keep, options.restore_mb))
        for number, chosen in enumerate(set_ups)
    ]
    is_good, seconds = all(outcomes), time.monotonic() - began
    withheld = 100 * (bench.machine()[1] - withheld_before) / seconds / (os.cpu_count() or 1)
    return is_good, (f"{part.name:<18}{'ok' if is_good else 'FAILED':<7}{seconds:4.0f} s, "
                     f"the host withheld {withheld:.0f} % of the processor time")


def report(out: Path) -> None:
    """Of all results in the folder, also those of earlier commands."""
    sections = []
    for part in PARTS.values():
        if rows := results.read(out / f"{part.name}.jsonl"):
            goal = f" Goal: {part.goal}." if part.goal else ""
            failed = " **The part failed, so runs are missing.**" * (out / f"{part.name}.failed.log").exists()
            sections.append(f"### {part.title}\n\n{results.table(rows)}\n`run.py {part.name}`.{goal}{failed}\n")
    (out / "tables.md").write_text("\n".join(sections))
    (out / "chart.svg").unlink(missing_ok=True)
    if chart := results.chart(out):
        (out / "chart.svg").write_text(chart)


def main() -> int:
    options = parse_options()
    out = (options.out or SCRIPTS.parent / "target" / ("bench-small" if options.small else "bench")).resolve()
    out.mkdir(parents=True, exist_ok=True)
    parts = [] if options.report else [part for name in options.names or PARTS
                                       for part in GROUPS.get(name) or [PARTS[name]]]
    builds = prepare(parts, options.beside) if parts else []

    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(line_buffering=True)
    os.environ["PYTHONDONTWRITEBYTECODE"] = "1"
    most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    stop_signals = signal.SIGINT, signal.SIGTERM, signal.SIGHUP

    def stop(number: int, _: object) -> None:
        # A second signal must not interrupt the cleaning.
        for each in stop_signals:
            signal.signal(each, signal.SIG_IGN)
        sys.exit(128 + number)
    for number in stop_signals:
        signal.signal(number, stop)

    outcomes = []
    try:
        for part in parts:
            outcomes.append(run_part(part, builds, options, out))
    finally:
        report(out)
        print("", *(line for _, line in outcomes), f"The results are in {out}.", sep="\n")
    return 0 if all(is_good for is_good, _ in outcomes) else 1


if __name__ == "__main__":
    sys.exit(main())
