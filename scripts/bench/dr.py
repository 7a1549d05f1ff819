"""Times of disaster recovery between two clusters on this machine. Each cluster has one controller.

failover    The source is killed, and one of the copy's three brokers is dead. A Java producer is already trying to
            write to the first, the middle and the last partition. Times count from the start of the command's process.
            The command reports when the last partition was writable (took_ms, which lacks the start of the process),
            and ends when it has the failover's report. With --brokers 1, the copy has one living broker.
failback    Both sites have written since the failover. Measures the command, which ends when all partitions are
            MIRRORING, and compares the copied bytes with the bytes that only the new source has.
switchover  A Java producer writes 2,000 records/s to 12 partitions. The pause lasts from its last acknowledgement at
            the old source to the first acknowledgement at the new source.

With fewer than 100 runs, p99 is the slowest run. No run is left out as a warm-up. The host of a virtual machine can
stop a core for longer than a failover takes, so each failover also shows the CPU time that the host has withheld.
"""
import argparse
import contextlib
import json
import math
import os
import select
import signal
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

SCRIPTS = Path(__file__).resolve().parent.parent
KAGAMI = Path(os.environ.get("KAGAMI_BIN", SCRIPTS.parent / "target/release")) / "kagami"
sys.path.insert(0, str(SCRIPTS / "kafka"))
import bench
import kprobe

LARGEST_TOPIC = 1000


def until(what, is_so):
    deadline = time.time() + 120
    while not is_so():
        if time.time() > deadline:
            sys.exit(f"not within 120 s: {what}")
        time.sleep(0.1)


class Site:
    def __init__(self, work, name, port, brokers):
        self.directory, self.name, self.port, self.brokers = work / name, name, port, range(1, brokers + 1)
        self.bootstrap = ",".join(f"127.0.0.1:{port + index}" for index in range(brokers))
        (work / f"{name}.properties").write_text(f"bootstrap.servers={self.bootstrap}\n")

    def cluster(self, verb, *words):
        command = [SCRIPTS / "cluster.sh", verb, self.directory, *map(str, words)]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)

    def start(self):
        self.cluster("up", self.port, len(self.brokers), 1)

    def kill(self, nodes="*"):
        """Unlike cluster.sh, this does not wait until init has collected each process."""
        for file in self.directory.glob(f"{nodes}/pid"):
            with contextlib.suppress(ProcessLookupError):
                process = os.pidfd_open(int(file.read_text()))
                signal.pidfd_send_signal(process, signal.SIGKILL)
                select.select([process], [], [])
                os.close(process)
            file.unlink()

    def kagami(self, line):
        environment = dict(os.environ, KAGAMI_CLUSTERS=str(self.directory.parent))
        command = [KAGAMI, *line.split(), "--cluster", self.name, "--mirror", "dr", "-o", "json"]
        done = subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        if done.returncode:
            sys.exit(f"kagami {line}: exit code {done.returncode}: {done.stdout[-2000:]}{done.stderr[-2000:]}")
        return json.loads(done.stdout)

    def await_isr(self, size):
        """Waits until each partition has a leader and so many replicas in sync."""
        def is_so():
            with kprobe.first_up(self.bootstrap, 30) as connection:
                topics = connection.metadata(None)["topics"].values()
            return all(it["leader"] >= 0 and len(it["isr"]) == size for topic in topics for it in topic["partitions"])
        until(f"{self.name} has {size} replicas in sync", is_so)

    def await_copy(self):
        until(f"{self.name} has no lag", lambda: all(row["lag"] == 0 for row in self.kagami("mirror describe")))

    def log_bytes(self):
        return sum(path.stat().st_size for path in self.directory.glob("broker-1/data/orders*/*.log"))

    def serve_metrics_from_next_start(self):
        for id in self.brokers:
            with open(self.directory / f"broker-{id}/node.properties", "a") as properties:
                properties.write(f"metrics.listener=127.0.0.1:{self.port + 10 + id}\n")

    def copied_bytes(self):
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        lines = (line for id in self.brokers for line in direct.open(f"http://127.0.0.1:{self.port + 10 + id}/metrics"))
        return sum(float(line.split()[-1]) for line in lines if line.startswith(b"kagami_mirror_fetched_bytes_total"))


@contextlib.contextmanager
def sites(options, source_brokers, copy_brokers=3):
    with tempfile.TemporaryDirectory() as work:
        paris = Site(Path(work), "paris", options.port, source_brokers)
        berlin = Site(Path(work), "berlin", options.port + 5, copy_brokers)
        try:
            paris.start()
            berlin.start()
            berlin.kagami(f"mirror create --source {paris.bootstrap}")
            yield paris, berlin
        finally:
            paris.kill()
            berlin.kill()


class Java:
    """One JVM for all runs: scripts/interop/Recovery.java."""

    def __init__(self):
        self.log = tempfile.TemporaryFile()
        self.process = subprocess.Popen([SCRIPTS / "interop/java.sh", "Recovery"], text=True,
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.log)

    def ask(self, *words):
        """Returns the times of the answer, in seconds."""
        print(*words, file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline()
        if not answer.startswith("ok"):
            self.log.seek(0)
            sys.exit(f"the Java producer, {words[0]}: {answer}{self.log.read()[-2000:].decode(errors='replace')}")
        return [int(word) / 1e6 for word in answer.split()[1:]]


def mirror_topic(java, paris, berlin, topic, partitions, records=1, size=100):
    bench.fresh_topic(paris.bootstrap, topic, partitions, len(paris.brokers))
    java.ask("fill", paris.bootstrap, topic, records, size)
    berlin.kagami(f"mirror add --topic {topic} --wait")


def report(title, names, runs):
    print(f"{title}, {len(runs)} runs")
    for name, seconds in zip(names, zip(*runs)):
        p99 = sorted(seconds)[math.ceil(0.99 * len(seconds)) - 1]
        print(f"  {name}: median {statistics.median(seconds) * 1000:.0f} ms, p99 {p99 * 1000:.0f} ms", flush=True)


def failover(options, java):
    with sites(options, source_brokers=1, copy_brokers=options.brokers) as (paris, berlin):
        partitions = []
        for size in sorted(map(int, options.sizes.split(","))):
            berlin.await_isr(options.brokers)
            while len(partitions) < size:
                topic, count = f"orders{len(partitions):05}", min(size - len(partitions), LARGEST_TOPIC)
                mirror_topic(java, paris, berlin, topic, count)
                partitions += [f"{topic}:{index}" for index in range(count)]
            if options.brokers == 3:
                berlin.kill("broker-3")
            probed = {partitions[0], partitions[size // 2], partitions[-1]}
            runs = [fail_over_once(java, paris, berlin, probed) for _ in range(options.runs)]
            names = ["first acknowledged write", "a write to each probed partition", "the last partition is writable",
                     "the command ends with its report"]
            report(f"failover of {size} partitions", names, runs)
            each = " ".join(f"{last * 1000:.0f} ({stolen * 1000:.0f})" for *_, last, _, stolen in runs)
            print(f"  each run (and CPU time that the host withheld), ms: {each}", flush=True)
            if options.brokers == 3:
                berlin.cluster("start", "broker-3")


def fail_over_once(java, paris, berlin, probed):
    berlin.await_isr(min(2, len(berlin.brokers)))
    berlin.await_copy()
    paris.kill()
    java.ask("try", berlin.bootstrap, *probed)
    _, stolen_before = bench.machine()
    began = time.time()
    writable = berlin.kagami("mirror failover --all")["took_ms"] / 1000
    ended = time.time()
    _, stolen = bench.machine()
    opened = java.ask("opened")
    paris.start()
    paris.await_isr(1)
    berlin.kagami("mirror failover --all --undo --yes")
    return min(opened) - began, max(opened) - began, writable, ended - began, stolen - stolen_before


def failback(options, java):
    with sites(options, source_brokers=3) as (paris, berlin):
        mirror_topic(java, paris, berlin, "orders", options.partitions, records=100, size=1000)
        berlin.await_copy()
        shared = paris.log_bytes()
        berlin.kagami("mirror failover --all")
        java.ask("fill", paris.bootstrap, "orders", 1, 1000)
        paris.kill()
        java.ask("fill", berlin.bootstrap, "orders", 10, 1000)
        paris.serve_metrics_from_next_start()
        paris.start()
        paris.await_isr(3)
        began = time.time()
        paris.kagami("mirror failback --from berlin --yes")
        mirroring = time.time() - began
        paris.await_copy()
        complete = time.time() - began
        paris.kagami("mirror verify")
        print(f"failback of {options.partitions} partitions, each with a record to save and truncate, 1 run\n"
              f"  MIRRORING after {mirroring:.2f} s, no lag after {complete:.2f} s\n"
              f"  copied {paris.copied_bytes() / 1e6:.2f} MB; the difference was "
              f"{(berlin.log_bytes() - shared) / 1e6:.2f} MB, and both sites shared {shared / 1e6:.1f} MB", flush=True)


def switchover(options, java):
    with sites(options, source_brokers=3) as (old, new):
        mirror_topic(java, old, new, "orders", 12)
        runs = []
        for _ in range(options.runs):
            java.ask("steady", old.bootstrap, "orders", 2000)
            java.ask("try", new.bootstrap, "orders:0", "orders:1", "orders:2")
            time.sleep(1.5)
            began = time.time()
            new.kagami(f"mirror switchover --from {old.name}")
            ended = time.time()
            opened, [last] = java.ask("opened"), java.ask("stop")
            runs.append((min(opened) - last, max(opened) - last, ended - began))
            old, new = new, old
        report("switchover under 2,000 records/s", ["pause", "pause until 3 partitions took writes", "command"], runs)


def main():
    parts = {part.__name__: part for part in (failover, failback, switchover)}
    parser = argparse.ArgumentParser("dr.sh", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("parts", nargs="*", metavar="PART", help="default: all parts")
    parser.add_argument("--runs", type=int, default=20, help="of each failover and of the switchover (%(default)s)")
    parser.add_argument("--sizes", default="1,1000,10000", help="partitions of the failovers (%(default)s)")
    parser.add_argument("--brokers", type=int, choices=(1, 3), default=3, help="of the copy in a failover (%(default)s)")
    parser.add_argument("--partitions", type=int, default=1000, help="of the failback (%(default)s)")
    parser.add_argument("--port", type=int, default=29600, help="the first of 100 free ports (%(default)s)")
    options = parser.parse_args()
    if not set(options.parts) <= set(parts):
        parser.error(f"the parts are {', '.join(parts)}")
    # Unwinds, so that the clusters end too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    java = Java()
    try:
        for name in options.parts or parts:
            parts[name](options, java)
    finally:
        java.process.kill()


if __name__ == "__main__":
    main()
