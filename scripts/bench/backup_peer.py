"""`kagami backup run --once` and `kagami restore` beside OSO kafka-backup, with Apache Kafka and MinIO."""
import json
import os
import random
import shutil
import subprocess
import time
from dataclasses import dataclass, replace
from pathlib import Path

import kprobe
from restore import RECORD_BYTES, TUNING
from stage import SCRIPTS, Kafka, Stage, link, run, until
from tiering import BUCKET, DELAY_MS, SECRET, USER, Minio

PEER = "OSO kafka-backup"
MOST_DISTINCT_RECORDS = 512_000
Figures = dict[str, float | None]


@dataclass(frozen=True)
class Case:
    title: str
    name: str
    records: int
    topics: int = 1
    partitions: int = 8
    compression: str = "none"
    batch_records: int = 10_000

    @property
    def topic_names(self) -> list[str]:
        return [f"{self.name}-{number}" for number in range(self.topics)]


def driver() -> Path:
    """The first build of the peer's 349 crates takes some minutes."""
    target = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache")) / "kagami/bench/oso"
    subprocess.run(["cargo", "build", "--quiet", "--release", "--locked", "--target-dir", target],
                   cwd=SCRIPTS / "bench/oso", check=True)
    return target / "release/oso-driver"


def order(draw: random.Random, number: int) -> str:
    """Ids and amounts are random, and the names of the fields repeat, as in the events of a shop."""
    items = [{"sku": f"SKU-{draw.randrange(10**6):06}", "line_id": f"{draw.getrandbits(64):016x}",
              "quantity": draw.randrange(1, 9), "price_cents": draw.randrange(100, 50_000),
              "warehouse": draw.choice(["paris", "berlin", "lyon", "madrid"])} for _ in range(6)]
    event = {"event_id": f"{draw.getrandbits(128):032x}", "type": draw.choice(["created", "paid", "shipped"]),
             "time_ms": 1_800_000_000_000 + 7 * number, "customer_id": f"{draw.getrandbits(96):024x}", "items": items}
    text = json.dumps(event | {"signature": ""}, separators=(",", ":"))
    return text[:-2] + draw.randbytes(RECORD_BYTES).hex()[:RECORD_BYTES - len(text)] + text[-2:]


def count_records(bootstrap: str, topics: list[str], partitions: int) -> int:
    """Waits until the broker serves each partition."""
    with kprobe.first_up(bootstrap, 60) as connection:
        def ends() -> list[tuple[int, int]]:
            return [it for topic in topics for it in connection.list_offsets(topic, range(partitions)).values()]
        until("a leader for each partition", lambda: not any(error for error, _ in ends()))
        return sum(end for _, end in ends())


def fill(stage: Stage, paris: Kafka, cases: list[Case]) -> None:
    """A larger topic repeats its records, at a distance that no compression spans."""
    draw, file = random.Random(1), stage.work / "records"
    distinct = min(max(case.records for case in cases), MOST_DISTINCT_RECORDS)
    orders = [order(draw, number) + "\n" for number in range(distinct)]
    for case in cases:
        settings = [*TUNING, f"compression.type={case.compression}", f"batch.num.messages={case.batch_records}"]
        each = case.records // case.topics
        for number, topic in enumerate(case.topic_names):
            paris.create(topic, case.partitions)
            # Kafka names a leader before it serves. If it refuses only a producer's first batch, kcat can lose it.
            assert count_records(paris.bootstrap, [topic], case.partitions) == 0
            file.write_text("".join(orders[number * each:(number + 1) * each]))
            for _ in range(max(each // distinct, 1)):
                run("kcat", "-P", "-b", paris.bootstrap, "-t", topic, *(f"-X{one}" for one in settings), "-l", file)
    file.unlink()


@dataclass(frozen=True)
class Tools:
    stage: Stage
    store: Minio
    peer: Path | None
    # That of the store, or of a link to it.
    port: int

    @property
    def systems(self) -> list[str]:
        return [PEER] * bool(self.peer) + [build.name for build in self.stage.builds]

    def kagami(self, system: str) -> Path:
        return next(build.folder for build in self.stage.builds if build.name == system) / "kagami"

    def timed(self, *words: object) -> Figures:
        environment = os.environ | {"AWS_ENDPOINT_URL": f"http://127.0.0.1:{self.port}",
                                    "AWS_ACCESS_KEY_ID": USER, "AWS_SECRET_ACCESS_KEY": SECRET}
        os.sync()
        with (self.stage.work / "command.log").open("w+") as log:
            began = time.monotonic()
            process = subprocess.Popen(list(map(str, words)), cwd=self.stage.work, env=environment, stdout=log,
                                       stderr=log)
            _, status, usage = os.wait4(process.pid, 0)
            seconds, process.returncode = time.monotonic() - began, os.waitstatus_to_exitcode(status)
            if process.returncode:
                raise RuntimeError(f"{words}: exit code {process.returncode}: {Path(log.name).read_text()[-2000:]}")
        return {"the whole command, s": seconds, "processor time of the command, s": usage.ru_utime + usage.ru_stime}

    def timed_peer(self, mode: str, prefix: str, sections: dict[str, object]) -> Figures:
        """JSON is YAML too. Without an endpoint and keys, the peer would ask a cloud's metadata service."""
        storage = {"backend": "s3", "bucket": BUCKET, "prefix": prefix, "region": "us-east-1", "path_style": True,
                   "endpoint": f"http://127.0.0.1:{self.port}", "allow_http": True, "access_key": USER,
                   "secret_key": SECRET}
        file = self.stage.work / "peer.yaml"
        file.write_text(json.dumps({"mode": mode, "backup_id": "bench", "storage": storage} | sections))
        return self.timed(self.peer, file)

    def back_up(self, system: str, bootstrap: str, case: Case, turn: int) -> Figures:
        prefix, before = prefix_of(system, case, turn), self.store.counted()["received"]
        if system == PEER:
            figures = self.timed_peer("backup", prefix, {
                "source": {"bootstrap_servers": [bootstrap], "topics": {"include": case.topic_names}},
                "backup": {"compression": "zstd", "compression_level": 1, "segment_max_bytes": 16 << 20,
                           "max_concurrent_partitions": 8, "include_offset_headers": False,
                           "stop_at_current_offsets": True}})
        else:
            figures = self.timed(self.kagami(system), "backup", "run", "--once", "--from", bootstrap,
                                 "--to", f"s3://{BUCKET}/{prefix}", "--directory", prefix, "--topic", f"{case.name}-.*")
            shutil.rmtree(self.stage.work / prefix)
        return figures | {"MB sent to the store": (self.store.counted()["received"] - before) / 1e6}

    def restore(self, system: str, bootstrap: str, case: Case) -> Figures:
        prefix = prefix_of(system, case, 0)
        if system == PEER:
            return self.timed_peer("restore", prefix, {
                "target": {"bootstrap_servers": [bootstrap], "connection": {"connections_per_broker": 8}},
                "restore": {"create_topics": True, "default_replication_factor": 1, "max_concurrent_partitions": 8,
                            "include_original_offset_header": False}})
        return self.timed(self.kagami(system), "restore", "--from", f"s3://{BUCKET}/{prefix}", "--to", bootstrap,
                          "--directory", f"{prefix}-state", "--yes")


def prefix_of(system: str, case: Case, turn: int) -> str:
    return f"{system.replace(' ', '-')}-{case.name}-{turn}"


def count_and_delete(bootstrap: str, case: Case) -> None:
    count = count_records(bootstrap, case.topic_names, case.partitions)
    assert count == case.records, f"Kafka has {count}, and not {case.records} records"
    with kprobe.first_up(bootstrap, 60) as connection:
        connection.delete_topics(case.topic_names)
        until("the deletion", lambda: not set(case.topic_names) & set(connection.metadata(None)["topics"]))


def restore_in_turns(tools: Tools, cases: list[Case], round_trip_ms: float) -> None:
    stage, lyon = tools.stage, Kafka(tools.stage, tools.stage.build, "lyon", 1)
    port = lyon.port + 21 if round_trip_ms else lyon.port
    lyon.properties = ["log.segment.delete.delay.ms=0", f"advertised.listeners=PLAINTEXT://127.0.0.1:{port}"]
    with link(lyon.port + 21, lyon.port, round_trip_ms), lyon:
        for turn in range(stage.runs + 1):
            for case in cases:
                for system in tools.systems:
                    figures = tools.restore(system, f"127.0.0.1:{port}", case)
                    count_and_delete(lyon.bootstrap, case)
                    if turn:
                        stage.record(f"restore {case.title}", system, figures)


def large_cases(records: int) -> list[Case]:
    megabytes = f"{records * RECORD_BYTES // 10**6:,} MB"
    return [Case(f"{megabytes}, produced with lz4", "lz4", records, compression="lz4"),
            Case(f"{megabytes}, uncompressed", "plain", records)]


def back_up_in_turns(stage: Stage, timed: list[Case], untimed: list[Case], round_trip_ms: float) -> Tools:
    """The tools take turns, and the first turn warms Kafka and MinIO up."""
    store = Minio(stage)
    tools = Tools(stage, store, driver() if stage.has_peers else None, store.port + bool(round_trip_ms))
    with link(store.port + 1, store.port, round_trip_ms), Kafka(stage, stage.build, "paris", 0) as paris:
        fill(stage, paris, timed + untimed)
        for turn in range(stage.runs + 1):
            for case in timed if turn else timed + untimed:
                for system in tools.systems:
                    figures = tools.back_up(system, paris.bootstrap, case, turn)
                    if turn:
                        stage.record(f"back up {case.title}", system, figures)
    return tools


def measure_backups(stage: Stage, records: int, round_trip_ms: float) -> None:
    back_up_in_turns(stage, large_cases(stage.sized(records, 4000)), [], round_trip_ms)


def measure(stage: Stage) -> None:
    records, singles, topics = stage.sized((MOST_DISTINCT_RECORDS, 40_000, 50), (4000, 400, 4))
    wide = Case(f"{topics} topics of 1 MB", "wide", 1000 * topics, topics, 1)
    near = [*large_cases(records), Case("1 MB", "least", 1000)]
    single_records = Case(f"{singles:,} batches of one record", "singles", singles, batch_records=1)
    tools = back_up_in_turns(stage, [*near, wide], [single_records], 0)
    restore_in_turns(tools, [*near, single_records], 0)
    restore_in_turns(tools, [replace(wide, title=f"{topics} topics, with Kafka {DELAY_MS} ms away")], DELAY_MS)
