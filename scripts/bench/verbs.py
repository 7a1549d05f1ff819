"""Times the verbs of the command, the routes of the HTTP API and the pages of the console, in clusters of any size.

The partitions hold only a few records, so a time shows what a step costs for each partition, topic or group.
"""
import contextlib
import http.client
import json
import os
import struct
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

import kprobe
from kprobe import A, S
from stage import Site, Stage, link, page_of, run, series, until

PRODUCE, OFFSET_COMMIT, FIND_COORDINATOR = 0, 8, 10
RECORDS = 3
PATIENCE_S = 600
TOPIC, GROUP = "orders-0", "billing-0"

# Each line runs at the standby, unless it names a cluster. The changes leave the mirror as they found it.
READING_VERBS = [
    "status", "mirror list", "mirror describe", "mirror history", "mirror verify", "topic list",
    f"topic describe --topic {TOPIC}", "group list", f"group describe {GROUP}", "broker list",
    "broker balance --dry-run", "quorum describe", "user list", "quota list", "mirror failover --all --dry-run",
    "mirror drill --for 1m --dry-run", "mirror switchover --from paris --dry-run",
]
CHANGING_VERBS = [
    "mirror pause", "mirror resume", "mirror alter --config mirror.groups.exclude=test-.*", "topic create --topic own",
    "topic alter --topic own --config retention.ms=3600000", "topic delete --topic own",
    "quota set --user shop --config producer_byte_rate=1048576", "quota delete --user shop",
]
ROUTES = [
    "status", "mirrors", "mirrors/dr", "mirrors/dr/source-topics", "mirrors/dr/partitions", "mirrors/dr/groups",
    f"mirrors/dr/groups/{GROUP}", "mirrors/dr/reports", "mirrors/dr/history", "history", "quorum", "openapi.json",
]
PAGES = [
    "/", "/clusters", "/partitions", "/groups", f"/group?cluster=berlin&mirror=dr&name={GROUP}", "/history",
    "/runbook?name=source-lost", "/failover?cluster=berlin&mirror=dr",
]


@dataclass(frozen=True)
class Shape:
    partitions: int
    round_trip_ms: int = 0
    # Only the steps for which the project has a goal.
    is_brief: bool = False

    @property
    def topic_size(self) -> int:
        return 10 if self.partitions % 10 == 0 else 5

    @property
    def topics(self) -> list[str]:
        return [f"orders-{number}" for number in range(self.partitions // self.topic_size)]


def fill(site: Site, shape: Shape) -> None:
    """Each partition gets a few records, and each tenth topic a group."""
    batch, indexes = kprobe.record_batch([b"x" * 100] * RECORDS), range(shape.topic_size)
    records = A([struct.pack(">ii", index, len(batch)) + batch for index in indexes])
    offsets = A([struct.pack(">iq", index, 1) + S("") for index in indexes])
    with kprobe.first_up(site.bootstrap, PATIENCE_S) as connection:
        errors = connection.create_topics([(topic, shape.topic_size, 1, None) for topic in shape.topics])
        assert not any(errors.values()), errors
        site.await_isr(1)

        def is_accepted(key: int, version: int, body: bytes, fields: str) -> bool:
            answer = connection.call(key, version, body)
            [(_, partitions)] = answer.array(lambda: (answer.string(), answer.array(lambda: answer.take(fields))))
            return not any(partition[1] for partition in partitions)

        def send(what: str, key: int, version: int, body: bytes, fields: str) -> None:
            until(what, lambda: is_accepted(key, version, body, fields))
        for topic in shape.topics:
            head = S(None) + struct.pack(">hi", -1, 30_000)
            send(f"records in {topic}", PRODUCE, 7, head + A([S(topic) + records]), "ihqqq")
        until("a group coordinator", lambda: connection.call(FIND_COORDINATOR, 0, S(GROUP)).take("h") == 0)
        for number, topic in enumerate(shape.topics[::10]):
            head = S(f"billing-{number}") + struct.pack(">i", -1) + S("") + struct.pack(">q", -1)
            send(f"offsets in {topic}", OFFSET_COMMIT, 2, head + A([S(topic) + offsets]), "ih")


def ask(port: int, path: str, body: object = None, cookie: str = "") -> tuple[http.client.HTTPResponse, bytes]:
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=PATIENCE_S)) as connection:
        headers = {"Content-Type": "application/json", "Cookie": cookie}
        connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body), headers)
        answer = connection.getresponse()
        content = answer.read()
    if answer.status >= http.HTTPStatus.BAD_REQUEST:
        raise RuntimeError(f"{path}: status {answer.status}: {content[:2000].decode(errors='replace')}")
    return answer, content


class Pair:
    """The source `paris` and the standby `berlin`. The operator and the backup are at the standby's site."""

    def __init__(self, stage: Stage, shape: Shape, cleanup: contextlib.ExitStack) -> None:
        self.stage, self.shape = stage, shape
        self.paris, self.berlin = Site(stage, stage.build, "paris", 0), Site(stage, stage.build, "berlin", 1)
        self.api_port, self.console_port = self.berlin.port + 30, self.berlin.port + 31
        self.source = self.paris.bootstrap
        if shape.round_trip_ms:
            front, back = self.paris.behind_link()
            cleanup.enter_context(link(front, back, shape.round_trip_ms))
            self.source = f"127.0.0.1:{front}"
            (stage.work / "paris.properties").write_text(f"bootstrap.servers={self.source}\n")
        self.berlin.properties.append(f"admin.listener=127.0.0.1:{self.api_port}")
        for site in self.paris, self.berlin:
            site.broker_properties.append(f"metrics.listener=127.0.0.1:{site.port + 10}")
            cleanup.enter_context(site)
        fill(self.paris, shape)

    def requests(self) -> float:
        pages = (page_of(site.port + 10, "/metrics") for site in (self.paris, self.berlin))
        return sum(sum(series(page, "kagami_requests_total")) for page in pages)

    @contextlib.contextmanager
    def timed(self, step: str) -> Iterator[None]:
        """The requests are all that the two brokers have answered meanwhile, so they include those of the mirror."""
        before, began = self.requests(), time.monotonic()
        yield
        seconds = time.monotonic() - began
        self.stage.record(step, self.stage.build.name, {"s": seconds, "requests": self.requests() - before})

    def command(self, line: str) -> list[str]:
        has_cluster = "--cluster" in line or line.startswith(("backup", "restore"))
        target = [] if has_cluster else ["--cluster", "berlin"]
        patience = [] if line.startswith(("backup", "restore", "console")) else ["--timeout", str(PATIENCE_S)]
        return [str(self.stage.build.folder / "kagami"), *line.split(), *target, *patience]

    def verb(self, line: str) -> None:
        with self.timed(f"`{line}`"):
            run(*self.command(line), KAGAMI_CLUSTERS=self.stage.work)

    def route(self, path: str, body: object = None) -> Any:
        return json.loads(ask(self.api_port, f"/v1/{path}", body)[1])

    def await_ready(self, cluster: str = "berlin") -> None:
        line, environment = self.command(f"status --cluster {cluster}"), os.environ | {
            "KAGAMI_CLUSTERS": str(self.stage.work)}
        until(f"{cluster} needs no attention",
              lambda: subprocess.run(line, env=environment, capture_output=True, check=False).returncode == 0, 0.5)


def time_routes(pair: Pair) -> None:
    for path in ROUTES:
        with pair.timed(f"`GET /v1/{path}`"):
            pair.route(path)
    with pair.timed("`POST /v1/mirrors/dr/check`"):
        pair.route("mirrors/dr/check", {})
    with pair.timed("`POST /v1/mirrors/dr/verify`, to its end"):
        answer = pair.route("mirrors/dr/verify", {})
        while answer.get("next"):
            answer = pair.route("mirrors/dr/verify", {"next": answer["next"]})
        assert answer["equal"], answer
    with pair.timed("`POST /v1/mirrors/dr/operations`, the dry run of a failover"):
        answer = pair.route("mirrors/dr/operations", {"kind": "failover", "dry_run": True})
        while answer["state"] == "running":
            answer = pair.route(f"operations/{answer['id']}?wait_ms=10000")
        assert answer["state"] == "done", answer


def time_pages(pair: Pair) -> None:
    file = pair.stage.work / "console-address"
    file.unlink(missing_ok=True)
    line = f"console --cluster berlin --cluster paris --listen 127.0.0.1:{pair.console_port} --address-file {file}"
    environment = os.environ | {"KAGAMI_CLUSTERS": str(pair.stage.work)}
    with subprocess.Popen(pair.command(line), env=environment, stdout=subprocess.DEVNULL) as console:
        try:
            with pair.timed("the start of the console"):
                until("the console's address", lambda: file.exists() and file.read_text(), 0.01)
                welcome, _ = ask(pair.console_port, f"/?{urlsplit(file.read_text().strip()).query}")
            cookie = welcome.getheader("Set-Cookie", "").split(";")[0]
            for path in PAGES:
                with pair.timed(f"the page `{path}`"):
                    ask(pair.console_port, path, cookie=cookie)
        finally:
            console.terminate()


def time_changes_of_sides(pair: Pair) -> None:
    """After the switchover, paris is the copy."""
    pair.await_ready("paris")
    pair.verb("mirror drill --for 1s --yes --cluster paris")
    pair.await_ready("paris")
    pair.verb("mirror failover --all --yes --cluster paris")
    pair.verb("mirror failback --from paris --yes")


def measure(stage: Stage, shape: Shape) -> None:
    shape = stage.sized(shape, Shape(min(shape.partitions, 20), shape.round_trip_ms, shape.is_brief))
    for _ in range(stage.runs):
        with contextlib.ExitStack() as cleanup:
            pair = Pair(stage, shape, cleanup)
            pair.verb("mirror create dr --source paris --topic orders-.*")
            with pair.timed("from then until the standby is ready"):
                pair.await_ready()
            for line in ["mirror verify"] if shape.is_brief else READING_VERBS:
                pair.verb(line)
            if not shape.is_brief:
                time_routes(pair)
                time_pages(pair)
                for line in CHANGING_VERBS:
                    pair.verb(line)
                pair.await_ready()
            pair.verb("mirror switchover --from paris --yes")
            if not shape.is_brief:
                time_changes_of_sides(pair)


def measure_backup(stage: Stage, shape: Shape) -> None:
    """The store is a directory, and the restore goes to berlin."""
    shape = stage.sized(shape, Shape(min(shape.partitions, 20), shape.round_trip_ms, shape.is_brief))
    for turn in range(stage.runs):
        with contextlib.ExitStack() as cleanup:
            pair, folder = Pair(stage, shape, cleanup), stage.work / str(turn + 1)
            store = folder / "store"
            store.mkdir(parents=True)
            for remark in ", the first run", ", without new records":
                with pair.timed(f"`backup run --once`{remark}"):
                    run(*pair.command(f"backup run --from {pair.source} --to {store} --directory {folder}/own --once"))
            for verb, flags in [] if shape.is_brief else [
                ("backup list", ""), ("backup check", ""), ("backup dump", f"--topic {TOPIC}"),
                ("restore --from", f"--to {pair.berlin.bootstrap} --directory {folder}/restore --yes"),
            ]:
                with pair.timed(f"`{verb.removesuffix(' --from')}`"):
                    run(*pair.command(f"{verb} {store} {flags}"))
