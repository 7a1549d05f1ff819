"""The measurements of neighbours.sh."""
import argparse
import bisect
import collections
import concurrent.futures
import contextlib
import fcntl
import glob
import itertools
import json
import math
import multiprocessing
import os
import random
import select
import signal
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import threading
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "..", "kafka"))
import bench
import kprobe

PROGRAMS = os.environ.get("KAGAMI_BIN", os.path.join(HERE, "..", "..", "target", "release"))
CLUSTER = os.path.join(HERE, "..", "cluster.sh")
RECORD_BYTES = 100_000
# Records a second of the local topic.
RATE = 1000
UNUSED_BUFFER = bytearray(1 << 20)
NEAR, FAR = "10.77.0.1", "10.77.0.2"


def run(*words, **more):
    done = subprocess.run(list(map(str, words)), capture_output=True, text=True, **more)
    if done.returncode:
        sys.exit(f"{words} failed: {done.stdout}{done.stderr}")
    return done.stdout


class Cluster:
    """One controller and its brokers. The ports begin at `port` above the base."""

    def __init__(self, stack, port, brokers=1, properties=""):
        self.directory = tempfile.mkdtemp(dir=options.work)
        self.pids = []
        stack.callback(self.remove)
        environment = dict(os.environ, KAGAMI_BROKER_PROPS=properties)
        self.address = run(CLUSTER, "up", self.directory, options.port_base + port, brokers, env=environment).strip()
        self.pids = [int(open(file).read()) for file in glob.glob(f"{self.directory}/*/pid")]

    def remove(self):
        # A clean stop would sync thousands of logs that nobody needs.
        self.signal(signal.SIGKILL)
        run(CLUSTER, "down", self.directory, "--wipe")

    def signal(self, number):
        for pid in self.pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    def cpu_seconds(self):
        return sum(map(bench.cpu, self.pids))

    def resident_mib(self):
        return sum(bench.status_kb(pid, "VmRSS") for pid in self.pids) / 1024

    def kagami(self, *words):
        return run(f"{PROGRAMS}/kagami", *words, "--bootstrap-server", self.address, "--timeout", 300)

    def create(self, prefix, partitions):
        """Topics of ten partitions each."""
        names = [f"{prefix}-{number}" for number in range(partitions // 10)]
        with kprobe.first_up(self.address, 300) as connection:
            errors = connection.create_topics([(name, 10, 1, None) for name in names[1:]])
        assert not any(errors.values()), errors
        bench.fresh_topic(self.address, names[0], 10, 1)

    def fill(self, topic, partitions, megabytes):
        bench.fresh_topic(self.address, topic, partitions, 1)
        batch = kprobe.record_batch([os.urandom(RECORD_BYTES)])
        with kprobe.first_up(self.address, 30) as connection:
            for number in range(megabytes * 10**6 // RECORD_BYTES):
                connection.produce(topic, number % partitions, None, batch=batch)

    def mirror(self, name, address, *flags):
        """Mirrors the topics whose names begin with the mirror's name."""
        self.kagami("mirror", "create", "--mirror", name, "--source", address)
        self.kagami("mirror", "add", "--mirror", name, "--topic", f"{name}.*", *flags)

    def described(self, name):
        return json.loads(self.kagami("mirror", "describe", "--mirror", name, "--json"))

    def stored_bytes(self, topic, partitions):
        """Of each partition."""
        logs = (glob.glob(f"{self.directory}/broker-1/data/{topic}-{number}/*.log") for number in range(partitions))
        return [sum(map(os.path.getsize, files)) for files in logs]


def sized(full, smoke):
    return smoke if options.smoke else full


def idle(stack):
    source, here, partitions = Cluster(stack, 0), Cluster(stack, 1), sized(10_000, 200)
    source.create("idle", partitions)
    here.mirror("idle", source.address, "--wait")
    clusters, seconds = (Cluster(stack, 2), here, source), sized(30, 3)
    time.sleep(sized(6, 1))
    before = [cluster.cpu_seconds() for cluster in clusters]
    time.sleep(seconds)
    empty, *shares = [100 * (cluster.cpu_seconds() - begun) / seconds for cluster, begun in zip(clusters, before)]
    print(f"idle: a broker and a controller without topics take {empty:.2f} % of a core")
    for name, share, goal in zip(("here", "at the source"), shares, (5, 1)):
        print(f"idle: {partitions} mirrored partitions {name}: {share - empty:.2f} % more (goal: {goal})")
    for name, cluster in zip(("without topics", f"with {partitions} mirrored partitions"), clusters):
        print(f"idle: a broker and a controller {name} use {cluster.resident_mib():.0f} MiB together")


def memory(stack):
    here, count, partitions = Cluster(stack, 0), sized(10, 2), sized(1_000, 50)
    before = here.resident_mib()
    for number in range(count):
        source = Cluster(stack, 1 + number)
        source.create(f"source{number}", partitions)
        here.mirror(f"source{number}", source.address, "--wait")
    time.sleep(sized(6, 1))
    more = here.resident_mib() - before
    print(f"memory: {count} idle sources with {partitions} partitions each: {more:.0f} MiB more (goal: 200)")


def fetch_and_drop(connection, topic, partition, offset):
    """Costs the source as much as a mirror's fetch. The kernel drops the answer, so the reader costs almost nothing."""
    limits = struct.pack(">iiiibii", -1, 0, 1, 1 << 20, 1, 0, -1)
    wanted = kprobe.A([kprobe.S(topic) + kprobe.A([struct.pack(">iiqqi", partition, -1, offset, -1, 1 << 20)])])
    connection.send(1, 11, limits + wanted + kprobe.A([]) + kprobe.S(""))
    left, = struct.unpack(">i", connection._n(4))
    assert left > RECORD_BYTES, "the source sent no records"
    while left:
        dropped = connection.s.recv_into(UNUSED_BUFFER, left, socket.MSG_TRUNC)
        assert dropped, "the source closed the connection"
        left -= dropped


def p99(latencies):
    return sorted(latencies)[int(0.99 * (len(latencies) - 1))]


def report_change(name, rounds):
    """A round has the latencies of a turn without the mirror's trouble, and of a turn with it.

    The host of a virtual machine stops a core now and then, and one such stop sets the p99 of a whole turn. So the
    figure is the median of the p99 of all half seconds. Rounds drawn at random give its interval.
    """

    def change(rounds):
        without, found = (statistics.median(itertools.chain(*turns)) for turns in zip(*rounds))
        return 100 * (found / without - 1), found, without

    def halves(turn):
        return [p99(turn[first:first + RATE // 2]) for first in range(0, len(turn) - RATE // 4, RATE // 2)]

    by_halves = [tuple(map(halves, turns)) for turns in rounds]
    drawn = sorted(change(random.choices(by_halves, k=len(rounds)))[0] for _ in range(2000))
    percent, found, without = change(by_halves)
    all_without, all_found = (p99(list(itertools.chain(*turns))) for turns in zip(*rounds))
    print(f"{name}: p99 {found:.2f} ms, without {without:.2f} ms: {percent:+.0f} % "
          f"(95 % interval: {drawn[50]:+.0f} to {drawn[-50]:+.0f}; goal: 10); "
          f"p99 of all records together {all_found:.2f} ms, without {all_without:.2f} ms")


def latencies_in_turns(address, seconds, *conditions):
    """One producer and one consumer run while the conditions take turns. Returns the latencies by round and turn."""
    rounds, settling, spans = sized(options.rounds, 1), 0.25, []
    whole = math.ceil(rounds * len(conditions) * (seconds + settling)) + 3
    with tempfile.NamedTemporaryFile("r", dir=options.work) as file:
        load = f"e2e -b {address} -t local -r {RATE} -d {whole} -w 1 -s 1000 -P acks=all -P linger.ms=0 -o {file.name}"
        with concurrent.futures.ThreadPoolExecutor() as pool:
            clients = pool.submit(bench.run_json, [bench.rkperf(), *load.split()], whole + 60)
            time.sleep(3)
            end = time.monotonic()
            for condition in conditions * rounds:
                with condition():
                    end += settling + seconds
                    time.sleep(max(0, end - time.monotonic()))
                    spans.append((end - seconds, end))
            assert clients.result()["measured"] >= clients.result()["expected"], clients.result()
        samples = sorted((int(sent) / 1e9, int(took) / 1e6) for sent, took in map(str.split, file))
    turns = [samples[bisect.bisect(samples, (begin,)):bisect.bisect(samples, (end,))] for begin, end in spans]
    turns = [[took for _, took in turn] for turn in turns]
    return [turns[first:first + len(conditions)] for first in range(0, len(turns), len(conditions))]


def mirror_beside_local_topic(stack):
    source, here = Cluster(stack, 0), Cluster(stack, 1, brokers=3)
    bench.fresh_topic(here.address, "local", 3, 3)
    bench.fresh_topic(source.address, "flood", 3, 1)
    here.mirror("flood", source.address, "--wait")
    return source, here


def hung(stack):
    """The source shares this machine, so its own work and its return change the latency too. In the turn without the
    hang, a cluster that nobody mirrors hangs instead.
    """
    source, here = mirror_beside_local_topic(stack)
    unmirrored = Cluster(stack, 2)

    @contextlib.contextmanager
    def stopped(cluster):
        cluster.signal(signal.SIGSTOP)
        yield
        cluster.signal(signal.SIGCONT)

    turns = (lambda: stopped(unmirrored), lambda: stopped(source))
    rounds = latencies_in_turns(here.address, sized(options.hang_seconds, 1), *turns)
    report_change("hung: the source hangs", rounds)


def flood(stack):
    """The source shares this machine. So the flood is compared with the same writes and reads of a topic that nobody
    mirrors. All work of the copy counts against the mirror, also the replication of the flood to three brokers.

    A third turn adds only what no copy can avoid: it writes the bytes to three files.
    """
    source, here = mirror_beside_local_topic(stack)
    bench.fresh_topic(source.address, "unmirrored", 3, 1)
    batch = kprobe.record_batch([os.urandom(RECORD_BYTES)] * 5)
    bare_files = [stack.enter_context(tempfile.TemporaryFile(buffering=0, dir=options.work)) for _ in range(3)]

    def write(topic, files, ended):
        with kprobe.first_up(source.address, 30) as connection:
            due = time.monotonic()
            while not ended.wait(max(0, due - time.monotonic())):
                partition = random.randrange(3)
                error, offset = connection.produce(topic, partition, None, batch=batch)
                assert not error, f"the source refused the flood with error {error}"
                if topic == "unmirrored":
                    fetch_and_drop(connection, topic, partition, offset)
                for file in files:
                    file.write(batch)
                due += len(batch) / (options.flood_mb * 10**6)

    @contextlib.contextmanager
    def flooded(topic, files=()):
        ended = threading.Event()
        writer = threading.Thread(target=write, args=(topic, files, ended), daemon=True)
        writer.start()
        yield
        assert writer.is_alive(), "the flood has ended early"
        ended.set()
        writer.join()

    turns = (lambda: flooded("unmirrored"), lambda: flooded("flood"), lambda: flooded("unmirrored", bare_files))
    rounds = latencies_in_turns(here.address, sized(2, 1), *turns)
    assert all(row["lag"] is not None and row["lag"] < 100 for row in here.described("flood")), "the mirror fell behind"
    report_change(f"flood: the mirror copies {options.flood_mb} MB/s", [(alone, copied) for alone, copied, _ in rounds])
    report_change("flood: no mirror, but three bare files", [(alone, bare) for alone, _, bare in rounds])


def reflect(tun, one_way_seconds=0.05, loss=0.01, bytes_per_second=5e6, longest_queue_seconds=0.1):
    """The link. Each packet for FAR comes back as a packet from FAR; swapped addresses leave all checksums right."""
    under_way, free_at = collections.deque(), 0
    while True:
        if select.select([tun], [], [], max(0, under_way[0][0] - time.monotonic()) if under_way else None)[0]:
            packet, now = os.read(tun, 2048), time.monotonic()
            if packet[0] >> 4 == 4 and random.random() >= loss and free_at < now + longest_queue_seconds:
                free_at = max(free_at, now) + len(packet) / bytes_per_second
                under_way.append((free_at + one_way_seconds, packet[:12] + packet[16:20] + packet[12:16] + packet[20:]))
        while under_way and under_way[0][0] <= time.monotonic():
            os.write(tun, under_way.popleft()[1])


def open_link(stack):
    TUNSETIFF, IFF_TUN_WITHOUT_HEADER = 0x400454CA, 0x1001
    tun = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(tun, TUNSETIFF, struct.pack("16sH22x", b"lossy", IFF_TUN_WITHOUT_HEADER))
    for line in ("link set lo up", f"address add {NEAR}/24 dev lossy", "link set lossy up txqueuelen 10000"):
        run("ip", *line.split())
    link = multiprocessing.get_context("fork").Process(target=reflect, args=(tun,))
    link.start()
    stack.callback(link.kill)


def rates_of(count_bytes):
    """Bytes a second after a warm-up: of the whole time, then of each third. `count_bytes` gives a list of counters.

    A log grows by one step for each answer, and two fetchers do not keep in step. So each counter has its own time,
    from one of its steps to another. Otherwise an answer that is still on the line would count as lost time.
    """
    pieces, seconds = sized(3, 1), sized(50, 2)
    time.sleep(sized(10, 1))
    begun = time.monotonic()
    older = old = count_bytes()
    steps = [[] for _ in old]
    while time.monotonic() < begun + seconds or min(map(len, steps)) <= pieces:
        assert time.monotonic() < begun + 120, "too little arrives"
        time.sleep(0.02)
        new = count_bytes()
        for found, before, size, after in zip(steps, older, old, new):
            # A size that still grows is in the middle of a write.
            if before < size == after:
                found.append((time.monotonic(), size))
        older, old = old, new

    def rate(first_piece, end_piece):
        ends = [[found[(len(found) - 1) * piece // pieces] for piece in (first_piece, end_piece)] for found in steps]
        return sum((last - first) / (end - begin) for (begin, first), (end, last) in ends)

    return [rate(0, pieces)] + [rate(piece, piece + 1) for piece in range(pieces)]


def with_spread(whole, *pieces):
    return f"{whole / 1e6:.2f} MB/s ({min(pieces) / 1e6:.2f} to {max(pieces) / 1e6:.2f})"


def plain_tcp_rates():
    received = 0

    def send():
        with contextlib.suppress(OSError):
            while True:
                sender.sendall(bytes(1 << 16))

    def receive():
        nonlocal received
        with contextlib.suppress(OSError):
            while piece := receiver.recv(1 << 20):
                received += len(piece)

    with socket.create_server((NEAR, 0)) as server:
        with socket.create_connection((FAR, server.getsockname()[1])) as receiver, server.accept()[0] as sender:
            for work in (send, receive):
                threading.Thread(target=work, daemon=True).start()
            # Whole megabytes make steps, as a log has them.
            return rates_of(lambda: [received - received % 10**6])


def lossy(stack):
    if not options.in_namespace:
        flags = ["--in-namespace", "--work", options.work] + ["--smoke"] * options.smoke
        subprocess.run(["unshare", "--map-root-user", "--net", sys.executable, __file__, *flags, "lossy"], check=True)
        return
    open_link(stack)
    plain, port = plain_tcp_rates(), options.port_base
    listeners = f"listeners=PLAINTEXT://0.0.0.0:{port}\nadvertised.listeners=PLAINTEXT://{FAR}:{port}"
    source = Cluster(stack, 0, properties=listeners)
    partitions, megabytes = 4, sized(440, 120)
    source.fill("far", partitions, megabytes)
    control = open("/proc/sys/net/ipv4/tcp_congestion_control").read().strip()
    print(f"lossy: plain TCP ({control}) on a link of 5 MB/s: {with_spread(*plain)}")
    for fetchers in (1, 2, 4):
        with contextlib.ExitStack() as one_copy:
            here = Cluster(one_copy, fetchers, properties=f"mirror.num.replica.fetchers={fetchers}")
            here.mirror("far", f"{FAR}:{port}")
            rates = rates_of(lambda: here.stored_bytes("far", partitions))
            assert max(here.stored_bytes("far", partitions)) < megabytes * 10**6 / partitions, "the backlog ran out"
            assert not any(row["source_silent"] for row in here.described("far")), "the source counts as silent"
            share = 100 * rates[0] / plain[0]
            print(f"lossy: fetchers: {fetchers}: {with_spread(*rates)}, {share:.1f} % of TCP (goal: 100)")


PARTS = {part.__name__: part for part in (idle, memory, hung, flood, lossy)}
parser = argparse.ArgumentParser(prog="neighbours.sh")
parser.add_argument("--smoke", action="store_true")
parser.add_argument("--work", default=tempfile.gettempdir())
parser.add_argument("--port-base", type=int, default=23600)
parser.add_argument("--flood-mb", type=int, default=30, help="megabytes a second that the flooding source sends")
parser.add_argument("--hang-seconds", type=int, default=3, help="how long the source hangs in a round (%(default)s)")
parser.add_argument("--rounds", type=int, default=30, help="of each latency (%(default)s)")
parser.add_argument("--in-namespace", action="store_true", help=argparse.SUPPRESS)
parser.add_argument("parts", nargs="*", metavar="PART", help=", ".join(PARTS))
options = parser.parse_args()
if set(options.parts) - set(PARTS):
    parser.error(f"the parts are: {', '.join(PARTS)}")
os.makedirs(options.work, exist_ok=True)
sys.stdout.reconfigure(line_buffering=True)
signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
for chosen in options.parts or PARTS:
    with contextlib.ExitStack() as cleanup:
        PARTS[chosen](cleanup)
