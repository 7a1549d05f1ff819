#!/usr/bin/env python3
"""Writes tests/releases/COMMIT: a release's data directories, bucket, interface and chart values. Needs kcat and curl.

The cluster berlin copies the cluster paris. From metadata level 5 on, the folder `armed` has a second pair with a
witness, and `standby.tar.gz` has what `kagami standby render` wrote. From level 6 on, the folder `restore` has an
interrupted `kagami restore`. From level 7 on, the folder `backup-run` has the directory and the store of that command.
tests/it/releases opens all this with today's programs.
"""

import argparse
import io
import json
import os
import re
import shutil
import socket
import struct
import subprocess
import tarfile
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

TREE = Path(__file__).resolve().parent.parent
RELEASES = TREE / "tests" / "releases"
PROGRAMS = ["kagami", "kagami-broker", "kagami-controller"]
SNAPSHOT_ENTRIES = 10_000
TOPIC_RESOURCE = 2
BROKER_RESOURCE = 4
GROUP_RESOURCE = 32
API_PORT = 8101
OPERATION = "0123456789abcdef0123456789abcdef"
# tests/src/group_offset.rs expects this text in each commit.
COMMIT_METADATA = "a client's note"
# They run in this order against berlin. An early release records those whose verb it has.
COMMANDS = [
    "mirror add --mirror dr --topic spare --wait",
    "status --wait",
    "topic list",
    "topic describe",
    "topic create --topic fresh",
    "topic delete --topic fresh",
    "quorum describe",
    "quorum upgrade --dry-run",
    "mirror list",
    "mirror describe",
    "mirror history",
    "mirror verify --mirror dr --topic orders",
    "mirror alter --mirror dr --config request.timeout.ms=25000",
    "mirror pause --mirror dr",
    "mirror resume --mirror dr",
    "mirror failover --mirror dr --topic spare --yes",
    # Otherwise the failover lists reasons why the copy is not ready in one run, and none in the next.
    "status --wait",
    "mirror failover --mirror dr --topic orders",
    "mirror create --mirror second --source {paris}",
    "mirror delete --mirror second",
]
# From metadata level 3 on, these run after the others.
LEVEL_3_COMMANDS = [
    "mirror failover --mirror dr --topic orders --undo --yes",
    "status --wait",
    "group list --mirror dr --from {paris}",
    "group describe billing --mirror dr --from {paris}",
    "mirror drill --mirror dr --topic orders --for 1s --yes",
    "status --wait",
    "mirror failover --mirror strict --all --dry-run",
    "mirror switchover --mirror strict --from {paris}",
]
# From level 4 on, these run first.
LEVEL_4_COMMANDS = [
    "status --wait",
    "remote points",
    "remote points --topic erased",
    "topic restore --topic erased --as returned --dry-run",
    "topic restore --topic erased --as returned --yes",
    "group restore --point {point} --topic erased --as returned --dry-run",
    "group restore --point {point} --topic erased --as returned --yes",
    "broker list",
    "broker balance --dry-run",
    "user list",
    "user describe --user shop",
    "user delete --user shop",
    "quota list",
    "quota describe --user shop",
    "quota set --user shop --config consumer_byte_rate=2097152",
    "quota delete --user shop",
    "mirror failover --mirror late --all --fence-source --dry-run",
]
# From level 5 on, these run before those of level 4.
LEVEL_5_COMMANDS = [
    "status --wait",
    "remote points --topic prices",
    "topic restore --topic prices --as prices-returned --dry-run",
    "mirror failover --mirror late --all --detach --dry-run",
]
# From level 6 on, these run before those of level 5.
LEVEL_6_COMMANDS = [
    "status --wait",
    "remote points --topic events",
    "remote points --topic stock",
    "topic alter --topic archive --config retention.ms=1 --dry-run",
    "mirror failover --source {paris} --all --dry-run",
]
# tests/it/releases/restore.rs expects these records. `kagami restore` reads about 4 MiB before its throttle waits.
LARGE_VALUES = [f"{number:03}{'.' * 50_000}" for number in range(300)]
LEVEL_5_PAGES = ["/v1/mirrors/dr/drill"]
STANDBY_FILE = """name = "berlin"

[nodes]
controllers = ["{host}"]
brokers = ["{host}"]

[source]
name = "paris"
admin = "kafka-admin.properties"
allow = ["copy", "fence"]

[mirrors.dr]
source = "paris"
topics = ["orders.*"]
"""
LEVEL_4_PAGES = ["/v1/remote/points", "/v1/history", "/v1/mirrors/dr/reports", "/v1/mirrors/dr/partitions"]
PAGES = ["/v1/status", "/v1/mirrors", "/v1/mirrors/dr", f"/v1/operations/{OPERATION}"]


def run(*command: str | Path, stdin: str = "") -> str:
    return subprocess.run(command, input=stdin, stdout=subprocess.PIPE, text=True, check=True, timeout=120).stdout


def kafka_string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


def http(url: str, body: object = None) -> str:
    """Waits until the node answers without an error."""
    deadline = time.monotonic() + 60
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, {"Content-Type": "application/json"})
    direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    while True:
        try:
            with direct.open(request, timeout=30) as answer:
                return str(answer.read().decode())
        except OSError:
            if time.monotonic() > deadline:
                raise
            time.sleep(0.1)


def until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        if time.monotonic() > deadline:
            raise RuntimeError(f"waited in vain until {what}")
        time.sleep(0.2)


class Bucket:
    """In MinIO, with the bucket's name and the prefix of tests/src/s3."""

    USER, SECRET = "kagami", "only-for-this-fixture"

    def __init__(self, folder: Path, host: str) -> None:
        self.folder, self.address = folder, f"{host}:9000"

    def store(self, prefix: str) -> list[str]:
        return [
            f"{prefix}.store.url=s3://tier/kagami/",
            f"{prefix}.store.endpoint=http://{self.address}",
            f"{prefix}.store.access.key.id={self.USER}",
            f"{prefix}.store.secret.access.key={self.SECRET}",
        ]

    def properties(self) -> list[str]:
        return [
            "remote.log.storage.system.enable=true",
            *self.store("remote.log"),
            "remote.log.restore.interval.ms=3000",
            "log.remote.upload.deadline.ms=500",
            "log.retention.check.interval.ms=500",
        ]

    def request(self, method: str, key: str = "") -> bytes:
        command = "curl --silent --fail --noproxy * --retry 60 --retry-delay 1 --retry-all-errors"
        command += " --aws-sigv4 aws:amz:us-east-1:s3 --header x-amz-content-sha256:UNSIGNED-PAYLOAD"
        command += f" --user {self.USER}:{self.SECRET} --request {method} http://{self.address}/tier/{key}"
        return subprocess.check_output(command.split(), timeout=120)

    @contextmanager
    def running(self) -> Iterator[None]:
        self.folder.mkdir()
        program = run(TREE / "scripts/minio.sh").strip() + "/minio"
        command = [program, "server", "--quiet", "--address", self.address, "--certs-dir", "certs", "store"]
        settings = {"ROOT_USER": self.USER, "ROOT_PASSWORD": self.SECRET, "UPDATE": "off", "BROWSER": "off"}
        variables = {"HOME": str(self.folder)} | {f"MINIO_{name}": value for name, value in settings.items()}
        with subprocess.Popen(command, cwd=self.folder, env=variables) as process:
            try:
                self.request("PUT")
                yield
            finally:
                process.kill()

    def save(self, file: Path) -> None:
        listing = self.request("GET").decode()
        if "<IsTruncated>false" not in listing:
            raise RuntimeError("the bucket has more objects than one listing shows")
        with tarfile.open(file, "w:gz") as archive:
            for key in re.findall(r"<Key>kagami/(.*?)</Key>", listing):
                content, entry = self.request("GET", f"kagami/{key}"), tarfile.TarInfo(key)
                entry.size, entry.mtime = len(content), int(time.time())
                archive.addfile(entry, io.BytesIO(content))


class Cluster:
    """One broker and its controllers, with the node ids and ports of tests/src/cluster.rs."""

    def __init__(self, programs: Path, folder: Path, host: str, controllers: int, level: int, keys: list[str]) -> None:
        self.programs, self.folder, self.host = programs, folder, host
        self.bootstrap = f"{host}:9092"
        self.nodes = [*range(101, 101 + controllers), 1]
        voters = ",".join(f"{101 + index}@{host}:{9290 + index}" for index in range(controllers))
        self.cluster_id = cluster_id = run(programs / "kagami", "storage", "random-uuid").strip()
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        for node in self.nodes:
            (folder / str(node)).mkdir(parents=True)
            lines = [
                f"node.id={node}",
                f"log.dirs={folder / str(node)}",
                f"controller.quorum.voters={voters}",
                f"metrics.listener={self.metrics_address(node)}",
                "mirror.state.topic.num.partitions=3",
                "mirror.state.topic.replication.factor=1",
                "mirror.state.topic.min.isr=1",
                "offsets.topic.num.partitions=3",
                "offsets.topic.replication.factor=1",
                "transaction.state.log.num.partitions=3",
                "transaction.state.log.replication.factor=1",
                "transaction.state.log.min.isr=1",
                *keys,
            ]
            if level >= 3 and node == 101:
                lines.append(f"admin.listener={host}:{API_PORT}")
            if node == 1:
                lines.append(f"listeners=PLAINTEXT://{self.bootstrap}")
            else:
                lines += [f"listeners=CONTROLLER://{host}:{9089 + node}", f"quorum.listener={host}:{9189 + node}"]
            config = folder / f"{node}.properties"
            config.write_text("\n".join(lines) + "\n")
            run(programs / "kagami", "storage", "format", "--config", config, "--cluster-id", cluster_id)

    def metrics_address(self, node: int) -> str:
        return f"{self.host}:{9391 if node == 1 else 9339 + node}"

    def page(self, node: int, path: str) -> str:
        return http(f"http://{self.metrics_address(node)}{path}")

    def api(self, path: str, body: object = None) -> Any:
        return json.loads(http(f"http://{self.host}:{API_PORT}{path}", body))

    @contextmanager
    def running(self) -> Iterator[None]:
        try:
            for node in self.nodes:
                program = self.programs / ("kagami-broker" if node == 1 else "kagami-controller")
                command = [str(program), "--config", str(self.folder / f"{node}.properties")]
                self.processes[node] = subprocess.Popen(command, env={"RUST_LOG": "error"})
            for node in self.nodes:
                self.page(node, "/readyz")
            yield
        finally:
            for process in reversed(self.processes.values()):
                process.terminate()
                process.wait()

    def save(self, folder: Path) -> None:
        with tarfile.open(folder / f"{self.folder.name}.tar.gz", "w:gz") as archive:
            for node in self.nodes:
                archive.add(self.folder / str(node), str(node))

    def add_bootstrap_listener(self, first: "Cluster") -> None:
        """As tests/src/bootstrap_listeners.rs does. The later line of a key counts."""
        apps, boot = f"APPS://{self.host}:9901", f"BOOT://{self.host}:9921"
        with (self.folder / "1.properties").open("a") as config:
            print(f"listeners=PLAINTEXT://{self.bootstrap},{apps},{boot}", file=config)
            print("listener.security.protocol.map=PLAINTEXT:PLAINTEXT,APPS:PLAINTEXT,BOOT:PLAINTEXT", file=config)
            print("mirror.bootstrap.listeners=BOOT:APPS:dr", file=config)
            print(f"mirror.bootstrap.first.cluster.id={first.cluster_id}", file=config)

    def kagami(self, line: str) -> str:
        return run(self.programs / "kagami", *line.split(), "--bootstrap-server", self.bootstrap)

    def create(self, topic: str, flags: str = "") -> None:
        # The records must outlive any retention.
        self.kagami(f"topic create --topic {topic} --config retention.ms=-1 {flags}")

    def produce(self, topic: str, *values: str, setting: str = "enable.idempotence=true") -> None:
        command = f"kcat -P -b {self.bootstrap} -t {topic} -p 0 -K : -X {setting}"
        run(*command.split(), stdin="".join(f"{value}:{value}\n" for value in values))

    def produce_lines(self, topic: str, partition: int, lines: list[str], flags: str) -> None:
        run(*f"kcat -P -b {self.bootstrap} -t {topic} -p {partition} {flags}".split(), stdin="\n".join(lines) + "\n")

    def delete_records(self, topic: str, below: int) -> None:
        """One DeleteRecords, for partition 0."""
        body = struct.pack(">i", 1) + kafka_string(topic) + struct.pack(">iiqi", 1, 0, below, 30_000)
        self.ask(21, 0, body, lambda answer: answer.endswith(struct.pack(">qh", below, 0)))

    def await_point(self, topic: str, is_wanted: Callable[[dict[str, Any]], object]) -> None:
        """The condition gets what a restore point has of the topic."""
        def is_there() -> bool:
            points = json.loads(self.kagami(f"remote points --topic {topic} --json"))["points"]
            return any(is_wanted(point["topic"]) for point in points if point.get("topic"))

        until(f"a restore point has {topic} as wanted", is_there)

    def await_records(self, topic: str, count: int) -> None:
        run(*f"kcat -C -q -b {self.bootstrap} -t {topic} -p 0 -o beginning -c {count}".split())

    def ask(self, api_key: int, version: int, body: bytes, is_wanted: Callable[[bytes], bool]) -> None:
        """Repeats a request until its answer is as wanted."""
        request = struct.pack(">hhih", api_key, version, 0, -1) + body
        deadline = time.monotonic() + 60
        with socket.create_connection((self.host, 9092), timeout=60) as line, line.makefile("rb") as answers:
            while True:
                line.sendall(struct.pack(">i", len(request)) + request)
                answer = answers.read(int.from_bytes(answers.read(4), "big"))
                if is_wanted(answer):
                    return
                if time.monotonic() > deadline:
                    raise RuntimeError(f"{self.bootstrap} answers API {api_key} with {answer!r}")
                time.sleep(0.1)

    def commit(self, group: str, topic: str, offset: int) -> None:
        """FindCoordinator creates the offsets topic. Then one OffsetCommit, for partition 0."""
        self.ask(10, 0, kafka_string(group), lambda answer: answer[4:6] == b"\0\0")
        body = kafka_string(group) + struct.pack(">ihqi", -1, 0, -1, 1) + kafka_string(topic)
        body += struct.pack(">iiq", 1, 0, offset) + kafka_string(COMMIT_METADATA)
        self.ask(8, 2, body, lambda answer: answer.endswith(b"\0\0"))

    def await_commit(self, group: str, topic: str, offset: int) -> None:
        body = kafka_string(group) + struct.pack(">i", 1) + kafka_string(topic) + struct.pack(">ii", 1, 0)
        self.ask(9, 1, body, lambda answer: struct.pack(">q", offset) + kafka_string(COMMIT_METADATA) in answer)

    def set_config(self, resource: int, name: str, key: str, values: list[str]) -> None:
        """One IncrementalAlterConfigs for each value."""
        with socket.create_connection((self.host, 9092), timeout=60) as line, line.makefile("rb") as answers:
            for value in values:
                request = struct.pack(">hhihib", 44, 0, 0, -1, 1, resource) + kafka_string(name)
                request += struct.pack(">i", 1) + kafka_string(key) + b"\0" + kafka_string(value) + b"\0"
                line.sendall(struct.pack(">i", len(request)) + request)
                answer = answers.read(int.from_bytes(answers.read(4), "big"))
                if answer[12:14] != b"\0\0":
                    raise RuntimeError(f"{key}={value} was refused: {answer!r}")


def fill_level_3(paris: Cluster, berlin: Cluster) -> None:
    """A start point, a strict hold with its journal, writer epochs, stored operations and copied group offsets."""
    for topic in ["clicks", "ledger", "moved"]:
        paris.create(topic)
        paris.produce(topic, "a", "b")
    source = f"--source {paris.bootstrap}"
    berlin.kagami(f"mirror create --mirror late {source} --topic clicks --config mirror.start.offset=latest")
    berlin.kagami(f"mirror create --mirror moving {source} --topic moved")
    berlin.kagami(f"mirror create --mirror strict {source} --config mirror.sync.mode=strict")
    berlin.api("/v1/mirrors/strict/operations", {"id": OPERATION, "kind": "add", "topics": ["ledger"]})
    added = berlin.api(f"/v1/operations/{OPERATION}?wait_ms=10000")
    if added["state"] != "done":
        raise RuntimeError(f"the operation has not ended well: {added}")
    berlin.kagami("status --wait")
    berlin.await_records("ledger", 2)
    paris.produce("clicks", "later")
    berlin.await_records("clicks", 1)
    paris.produce("ledger", "booked", setting="transactional.id=teller")
    berlin.await_records("ledger", 3)
    berlin.kagami(f"mirror switchover --mirror moving --from {paris.bootstrap}")
    berlin.produce("moved", "after")
    paris.await_records("moved", 3)
    berlin.commit("search", "local", 2)
    paris.commit("billing", "orders", 1)
    berlin.await_commit("billing", "orders", 1)


def fill_level_4(paris: Cluster, berlin: Cluster) -> None:
    """A tiered topic and a tiered copy whose records are only in the bucket, a deleted topic, a user and a quota."""
    def points() -> int:
        return len(json.loads(berlin.kagami("remote points --json"))["points"])

    def is_evicted(topic: str) -> bool:
        return [file.stem for file in berlin.folder.glob(f"1/{topic}-0/*.log")] == [f"{2:020}"]

    for cluster, topic in [(berlin, "archive"), (berlin, "erased"), (paris, "history")]:
        cluster.create(topic)
        cluster.produce(topic, "a", "b")
    berlin.kagami(f"mirror create --mirror tiered --source {paris.bootstrap} --topic history")
    berlin.kagami("status --wait")
    berlin.await_records("history", 2)
    tiered = ["archive", "erased", "history"]
    for topic in tiered:
        berlin.set_config(TOPIC_RESOURCE, topic, "remote.storage.enable", ["true"])
        berlin.set_config(TOPIC_RESOURCE, topic, "local.retention.ms", ["1"])
    berlin.commit("audit", "erased", 1)
    until("the records have left the disk", lambda: all(map(is_evicted, tiered)))
    # The next point may have begun before the commit.
    enough = points() + 2
    until("a restore point has the topics", lambda: points() >= enough)
    berlin.kagami("topic delete --topic erased")
    password = berlin.folder / "password"
    password.write_text("only-for-this-fixture")
    berlin.kagami(f"user create --user shop --password-file {password}")
    berlin.kagami("quota set --user shop --config producer_byte_rate=1048576")


def fill_level_5(paris: Cluster, berlin: Cluster) -> None:
    """A compacted topic and a compacted copy, whose chains are in a restore point."""
    for cluster, topic in [(berlin, "prices"), (paris, "schemas")]:
        cluster.create(topic, "--config cleanup.policy=compact")
        cluster.produce(topic, "a", "b")
    berlin.kagami(f"mirror create --mirror compacted --source {paris.bootstrap} --topic schemas")
    for topic in ["prices", "schemas"]:
        berlin.await_point(topic, lambda saved: saved.get("offsets") == 2)


def fill_level_6(paris: Cluster, berlin: Cluster) -> None:
    """A copy that DeleteRecords has wiped, a topic that tombstones have wiped, and the copied config of a group."""
    values = [str(number) for number in range(10)]
    paris.set_config(GROUP_RESOURCE, "billing", "consumer.session.timeout.ms", ["50000"])
    paris.create("events")
    paris.produce("events", *values)
    berlin.create("stock", "--config cleanup.policy=compact")
    berlin.produce("stock", *values)
    source = f"--source {paris.bootstrap} --topic events"
    berlin.kagami(f"mirror create --mirror wiped {source} --config mirror.settings.exclude=message.max.bytes")
    berlin.kagami("status --wait")
    berlin.await_records("events", len(values))
    berlin.set_config(TOPIC_RESOURCE, "events", "remote.storage.enable", ["true"])
    for topic in ["events", "stock"]:
        berlin.await_point(topic, lambda saved: saved.get("offsets") == len(values))
    paris.delete_records("events", len(values))
    berlin.produce_lines("stock", 0, [f"{value}:" for value in values], "-K : -Z")
    for topic in ["events", "stock"]:
        berlin.await_point(topic, lambda saved: saved.get("last_whole"))


def fill_backup(backup: Cluster) -> None:
    """Both logs have gaps where transactions end, and that of `orders` does not begin at 0."""
    transactional = "transactional.id=shop"
    backup.create("orders", "--partitions 2 --config remote.storage.enable=true")
    backup.produce("orders", "deleted-1", "deleted-2")
    backup.produce("orders", "first", setting=transactional)
    backup.produce_lines("orders", 0, LARGE_VALUES, "-X batch.num.messages=5")
    backup.produce("orders", "last")
    backup.produce_lines("orders", 1, ["a", "b"], "")
    backup.delete_records("orders", 2)
    backup.create("prices", "--config cleanup.policy=compact")
    backup.produce("prices", "a", setting=transactional)
    backup.produce("prices", "b", "c")
    backup.commit("billing", "orders", 250)
    backup.commit("billing", "prices", 3)
    # The next point may have begun before the commits.
    enough = len(json.loads(backup.kagami("remote points --json"))["points"]) + 2
    until("a point has the offsets", lambda: len(json.loads(backup.kagami("remote points --json"))["points"]) >= enough)
    backup.await_point("orders", lambda saved: saved.get("offsets") == len(LARGE_VALUES) + 5)
    backup.await_point("prices", lambda saved: saved.get("offsets") == 4)


def save_interrupted_restore(programs: Path, scratch: Path, network: str, level: int, target: Path) -> dict[str, Any]:
    """A restore is killed in the middle of one partition. Afterwards the bucket gets a newer point.

    The cluster paris stands for Apache Kafka, so that the test needs no Java.
    """
    bucket = Bucket(scratch / "restore-bucket", f"{network}.10")
    keys = [*bucket.properties(), "remote.log.backup.compacted.enable=true"]
    backup = Cluster(programs, scratch / "restore/backup", f"{network}.9", 1, level, keys)
    paris = Cluster(programs, scratch / "restore/paris", f"{network}.8", 1, level, [])
    home = scratch / "restore/home"
    home.mkdir()
    (home / "store.properties").write_text("\n".join(bucket.store("remote.log")) + "\n")
    (home / "paris.properties").write_text(f"bootstrap.servers={paris.bootstrap}\n")
    line = "restore --from store.properties --to paris.properties --same-offsets --yes --json"
    command = [str(programs / "kagami"), *line.split()]
    variables = {"HOME": str(home), "AWS_EC2_METADATA_DISABLED": "true"}

    def has_begun() -> bool:
        return "prices" in paris.kagami("topic list")

    target.mkdir(exist_ok=True)
    with bucket.running():
        with backup.running(), paris.running():
            fill_backup(backup)
            # A release build has no fault points, so the throttle slows the command. All partitions share it.
            with subprocess.Popen([*command, "--throttle", "500kB"], cwd=home, env=variables) as process:
                try:
                    until("the restore has created the topics", has_begun)
                    paris.await_records("prices", 3)
                    paris.await_records("orders", 10)
                finally:
                    process.kill()
            arrived = run(*f"kcat -C -q -e -b {paris.bootstrap} -t orders -p 0 -f %o,".split()).count(",")
            if arrived > len(LARGE_VALUES):
                raise RuntimeError("the throttle has not held the restore")
            backup.produce("prices", "too late")
            backup.await_point("prices", lambda saved: saved.get("offsets") == 5)
        paris.save(target)
        bucket.save(target / "bucket.tar.gz")
        with tarfile.open(target / "home.tar.gz", "w:gz") as archive:
            archive.add(home / ".local", ".local")
        with paris.running():
            output = subprocess.check_output(command, cwd=home, env=variables, timeout=120)
    return {"paris": paris.host, "command": {"line": line, "fields": sorted(set(fields(json.loads(output), "")))}}


def save_backup_run(programs: Path, scratch: Path, network: str, level: int, target: Path) -> str:
    """Two nights with `--keep`. Between them, `prices` is wiped, `gone` is deleted, and `logs` is created again.

    The cluster paris stands for Apache Kafka. Returns its host.
    """
    bucket = Bucket(scratch / "run-bucket", f"{network}.12")
    paris = Cluster(programs, scratch / "run/paris", f"{network}.11", 1, level, [])
    store, values = scratch / "run/store.properties", [str(number) for number in range(10)]
    store.write_text("\n".join(bucket.store("remote.log")) + "\n")
    line = f"backup run --from {paris.bootstrap} --to {store} --directory {scratch}/run/data --keep 36500d --once"

    target.mkdir(exist_ok=True)
    with bucket.running():
        with paris.running():
            paris.create("prices", "--config cleanup.policy=compact")
            for topic in ["orders", "gone", "logs"]:
                paris.create(topic)
            for topic in ["orders", "gone", "logs", "prices"]:
                paris.produce(topic, *values)
                paris.commit("billing", topic, 4)
            run(programs / "kagami", *line.split())
            paris.produce_lines("prices", 0, [f"{value}:" for value in values], "-K : -Z")
            for topic in ["gone", "logs"]:
                paris.kagami(f"topic delete --topic {topic}")
            paris.create("logs")
            paris.produce("logs", "new")
            run(programs / "kagami", *line.split())
        paris.save(target)
        bucket.save(target / "bucket.tar.gz")
    with tarfile.open(target / "directory.tar.gz", "w:gz") as archive:
        archive.add(scratch / "run/data", "data")
    return paris.host


def save_armed_pair(programs: Path, scratch: Path, network: str, level: int, target: Path) -> dict[str, str]:
    """The source has won one term at the witness, and the standby is armed again for the next."""
    witness = Bucket(scratch / "witness", f"{network}.6")
    paris = Cluster(programs, scratch / "armed/paris", f"{network}.4", 1, level, witness.store("witness"))
    berlin = Cluster(programs, scratch / "armed/berlin", f"{network}.5", 1, level, witness.store("witness"))
    for cluster in [paris, berlin]:
        cluster.add_bootstrap_listener(first=paris)

    def is_armed() -> bool:
        return bool(berlin.api("/v1/status")["mirrors"][0]["sync"]["automatic_failover"]["armed"])

    target.mkdir(exist_ok=True)
    with witness.running(), paris.running():
        with berlin.running():
            paris.create("orders")
            paris.produce("orders", "a", "b")
            keys = ["mirror.sync.mode=strict", "mirror.sync.timeout.ms=4000", "mirror.automatic.failover=on"]
            source = f"--source {paris.bootstrap} --topic orders"
            berlin.kagami(f"mirror create --mirror dr {source} --config {' --config '.join(keys)}")
            until("the standby is armed", is_armed)
        # This write waits until paris has won the term.
        paris.produce("orders", "alone")
        with berlin.running():
            berlin.kagami("status --wait --timeout 110")
            until("the standby is armed again", is_armed)
            paris.produce("orders", "armed")
            # Both sites end at once, so that neither has time to ask the witness.
            for process in [*paris.processes.values(), *berlin.processes.values()]:
                process.kill()
        witness.save(target / "bucket.tar.gz")
    for cluster in [paris, berlin]:
        cluster.save(target)
    return {"paris": paris.host, "berlin": berlin.host, "first_cluster_id": paris.cluster_id}


def save_standby_folder(programs: Path, folder: Path, host: str, file: Path) -> None:
    """An operator's directory after `kagami standby render`. Its keys are only for this fixture."""
    folder.mkdir()
    (folder / "berlin.toml").write_text(STANDBY_FILE.format(host=host))
    command = [str(programs / "kagami"), "standby", "render", "berlin.toml"]
    subprocess.run(command, cwd=folder, env=os.environ | {"KAGAMI_CLUSTERS": "clusters"}, check=True, timeout=120)
    with tarfile.open(file, "w:gz") as archive:
        archive.add(folder, ".")


def fill(paris: Cluster, berlin: Cluster, level: int) -> None:
    def fail_over(topic: str) -> None:
        berlin.kagami(f"mirror add --mirror dr --topic {topic} --wait")
        berlin.await_records(topic, 2)
        berlin.kagami(f"mirror failover --mirror dr --topic {topic} --yes")
        berlin.produce(topic, "after")

    for topic in ["orders", "payments", "refunds", "spare"]:
        paris.create(topic, "--partitions 2")
        paris.produce(topic, "a", "b")
    berlin.create("local", "--config cleanup.policy=compact")
    berlin.produce("local", "a", "b")
    for cluster in [paris, berlin]:
        cluster.set_config(BROKER_RESOURCE, "", "message.max.bytes", ["2000000"])
        for topic in ["deleted-1", "deleted-2"]:
            cluster.create(topic)
            cluster.kagami(f"topic delete --topic {topic}")
    berlin.kagami(f"mirror create --mirror dr --source {paris.bootstrap}")
    berlin.kagami("mirror add --mirror dr --topic orders --wait")
    berlin.await_records("orders", 2)
    # One failover is in the snapshot of berlin's controller, and the other is only in its log.
    fail_over("payments")
    if level >= 3:
        fill_level_3(paris, berlin)
    # The last point with the deleted topic of level 4 must have the compacted topics too.
    if level >= 5:
        fill_level_5(paris, berlin)
    if level >= 6:
        fill_level_6(paris, berlin)
    if level >= 4:
        fill_level_4(paris, berlin)
    if level >= 5:
        berlin.kagami("topic delete --topic prices")
    berlin.set_config(TOPIC_RESOURCE, "local", "flush.ms", ["8000", "9000"] * (SNAPSHOT_ENTRIES // 2))
    fail_over("refunds")


def flags(programs: Path, words: list[str]) -> Iterator[tuple[str, str]]:
    text = run(programs / words[0], *words[1:], "--help")
    found = re.findall(r"^ {2,6}(?:(-\w), )?(--[\w-]+)", text, re.MULTILINE)
    yield " ".join(words), " ".join(sorted({flag for pair in found for flag in pair if flag}))
    # The verbs of `mirror` stand below several headings.
    verbs = text.partition("Usage:")[2].partition("Options:\n")[0] if "<COMMAND>" in text else ""
    for verb in re.findall(r"^  ([a-z][\w-]*)", verbs, re.MULTILINE):
        if verb != "help":
            yield from flags(programs, [*words, verb])


def fields(value: object, path: str) -> Iterator[str]:
    """Each path, with the type of its value. A null has any type."""
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from fields(inner, f"{path}.{key}")
    elif isinstance(value, list) and value:
        for inner in value:
            yield from fields(inner, f"{path}[]")
    else:
        yield path + {bool: ":bool", str: ":text", int: ":number", float: ":number"}.get(type(value), "")


def interface(programs: Path, paris: Cluster, berlin: Cluster, level: int) -> dict[str, object]:
    known = {verb: names for line in PROGRAMS for verb, names in flags(programs, line.split())}
    commands, point = [], None
    added = {6: LEVEL_6_COMMANDS, 5: LEVEL_5_COMMANDS, 4: LEVEL_4_COMMANDS}
    first = [line for since, lines in added.items() if level >= since for line in lines]
    for line in first + COMMANDS + (LEVEL_3_COMMANDS if level >= 3 else []):
        if level >= 3 or f"kagami {line.partition(' --')[0]}" in known:
            full = line.format(paris=paris.bootstrap, point=point) + " --json"
            output = json.loads(berlin.kagami(full))
            point = output["restore"]["point"] if line.startswith("topic restore") else point
            commands.append({"line": full, "fields": sorted(set(fields(output, "")))})
    pages = {node: berlin.page(node, "/metrics") for node in berlin.nodes}
    metrics = {node: sorted(re.findall(r"# TYPE (.*)", page)) for node, page in pages.items()}
    found = {"paris": paris.host, "berlin": berlin.host, "level": level}
    found |= {"flags": known, "commands": commands, "metrics": metrics}
    if level >= 3:
        paths = berlin.api("/v1/openapi.json")["paths"]
        found["routes"] = sorted(f"{method} {path}" for path, methods in paths.items() for method in methods)
        asked = PAGES + (LEVEL_4_PAGES if level >= 4 else []) + (LEVEL_5_PAGES if level >= 5 else [])
        found["pages"] = [{"line": path, "fields": sorted(set(fields(berlin.api(path), "")))} for path in asked]
    return found


def released_file(commit: str, path: str) -> str:
    return run("git", "-C", TREE, "show", f"{commit}:{path}")


def save_chart_values(commit: str, folder: Path) -> None:
    """The chart's defaults, and the examples of its tests. scripts/kubernetes/render.py gives them to today's chart."""
    folder.mkdir(exist_ok=True)
    examples = run("git", "-C", TREE, "ls-tree", "--name-only", commit, "scripts/kubernetes/values/").split()
    for path in ["deploy/helm/kagami/values.yaml", *examples]:
        (folder / Path(path).name).write_text(re.sub(r"(?m)^ *(#.*)?\n", "", released_file(commit, path)))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit", help="a line of tests/releases/commits")
    parser.add_argument("programs", type=Path, help="the folder with the three programs of that commit")
    parser.add_argument("level", type=int, help="the highest metadata level of that commit")
    arguments = parser.parse_args()
    commits = (RELEASES / "commits").read_text().split()
    if arguments.commit not in commits:
        parser.error(f"append {arguments.commit} to {RELEASES / 'commits'} first")
    # The directories name these addresses. No other test uses them.
    network = f"127.61.{commits.index(arguments.commit) + 1}"
    target, programs, level = RELEASES / arguments.commit, arguments.programs.resolve(), arguments.level
    target.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as scratch, ExitStack() as servers:
        bucket, tiering = Bucket(Path(scratch, "bucket"), f"{network}.3"), []
        if level >= 4:
            servers.enter_context(bucket.running())
            tiering = bucket.properties()
        if level >= 5:
            tiering.append("remote.log.backup.compacted.enable=true")
        paris = Cluster(programs, Path(scratch, "paris"), f"{network}.1", controllers=3, level=level, keys=[])
        berlin = Cluster(programs, Path(scratch, "berlin"), f"{network}.2", controllers=1, level=level, keys=tiering)
        with paris.running(), berlin.running():
            fill(paris, berlin, level)
        if not any((berlin.folder / "101").rglob("*.snapshot")):
            raise RuntimeError("the controller of berlin has made no snapshot")
        for cluster in [paris, berlin]:
            cluster.save(target)
        if level >= 4:
            bucket.save(target / "bucket.tar.gz")
            save_chart_values(arguments.commit, target / "chart")
        # A seed for the fuzzer.
        shutil.copy(berlin.folder / "1" / "metadata.snapshot", target)
        with paris.running(), berlin.running():
            recorded = interface(programs, paris, berlin, level)
        if level >= 4:
            reference = released_file(arguments.commit, "docs/reference/keys.md")
            recorded["keys"] = sorted(set(re.findall(r"(?m)^\| `([^`]+)` \|", reference)))
        if level >= 5:
            recorded["armed"] = save_armed_pair(programs, Path(scratch), network, level, target / "armed")
            save_standby_folder(programs, Path(scratch, "standby"), f"{network}.7", target / "standby.tar.gz")
        if level >= 6:
            recorded["restore"] = save_interrupted_restore(programs, Path(scratch), network, level, target / "restore")
        if level >= 7:
            recorded["backup_run"] = save_backup_run(programs, Path(scratch), network, level, target / "backup-run")
        (target / "interface.json").write_text(json.dumps(recorded, indent=1) + "\n")


if __name__ == "__main__":
    main()
