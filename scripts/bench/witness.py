"""A strict pair with a witness loses a site, and nobody runs a command. Producers tell when they write again."""
import contextlib
import os
import signal
import time
from concurrent.futures import ThreadPoolExecutor

import bench
import dr
from stage import Site, Stage, until
from tiering import BUCKET, SECRET, USER, Minio

TOPIC, RECORDS_PER_SECOND = "orders", 100
# The settings that docs/two-sites/rpo-0.md recommends.
SETTINGS = ["reconnect.backoff.max.ms=500", "retry.backoff.max.ms=250", "socket.connection.setup.timeout.ms=2000",
            "request.timeout.ms=5000", "metadata.recovery.rebootstrap.trigger.ms=5000"]
CLIENTS = {
    "Java": ("java.sh", "Recovery", ["socket.connection.setup.timeout.max.ms=2000"]),
    "librdkafka": ("python.sh", "recovery.py", ["socket.timeout.ms=5000", "topic.metadata.refresh.interval.ms=5000"]),
}


def prepare(site: Site, first: Site, witness: Minio) -> list[str]:
    """Formats the site, and returns the addresses of its bootstrap listeners."""
    site.broker_properties = [
        f"witness.store.url=s3://{BUCKET}/witness", f"witness.store.endpoint=http://127.0.0.1:{witness.port}",
        f"witness.store.access.key.id={USER}", f"witness.store.secret.access.key={SECRET}",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,APPS:PLAINTEXT,BOOT:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name=PLAINTEXT", "mirror.bootstrap.listeners=BOOT:APPS:dr",
    ]
    site.cluster("format", site.port, site.brokers, site.controllers)
    first_id = (first.directory / "cluster_id").read_text().strip()
    addresses = []
    for index in range(site.brokers):
        own, apps, boot = (f"127.0.0.1:{site.port + offset + index}" for offset in (0, 20, 30))
        with open(site.directory / f"broker-{index + 1}/node.properties", "a") as properties:
            properties.write(f"listeners=PLAINTEXT://{own},APPS://{apps},BOOT://{boot}\n"
                             f"mirror.bootstrap.first.cluster.id={first_id}\n")
        addresses.append(boot)
    return addresses


def await_armed(standby: Site) -> None:
    until("the pair is armed",
          lambda: standby.kagami("status --wait")["mirrors"][0]["sync"]["automatic_failover"]["armed"])


def write_everywhere(producers: list[dr.Producers]) -> list[float]:
    with ThreadPoolExecutor() as pool:
        return [at for [at] in pool.map(lambda producer: producer.ask("everywhere"), producers)]


def measure_once(stage: Stage, witness: Minio, victim: str, fault: signal.Signals) -> None:
    nodes, partitions = stage.sized((3, 1000), (1, 10))
    paris = Site(stage, stage.build, "paris", 0, nodes, nodes)
    berlin = Site(stage, stage.build, "berlin", 1, nodes, nodes)
    lost, left = (paris, berlin) if victim == "production" else (berlin, paris)
    bootstrap = ",".join(prepare(paris, paris, witness) + prepare(berlin, paris, witness))
    with paris, berlin, contextlib.ExitStack() as running:
        paris.create(TOPIC, partitions)
        berlin.kagami(f"mirror create --source {paris.bootstrap} --topic {TOPIC}")
        berlin.kagami("status --wait")
        producers = []
        for runner, program, own_settings in CLIENTS.values():
            producers.append(dr.Producers(stage, runner, program))
            running.callback(producers[-1].process.kill)
            producers[-1].ask("steady", bootstrap, TOPIC, RECORDS_PER_SECOND, *SETTINGS, *own_settings)
        # The first write creates the files of each log, which can take longer than the timeout.
        write_everywhere(producers)
        berlin.kagami("mirror alter --config mirror.sync.mode=strict --config mirror.sync.timeout.ms=2000 "
                      "--config mirror.automatic.failover=on")
        await_armed(berlin)
        os.sync()
        write_everywhere(producers)
        await_armed(berlin)

        clients = {name: producer.process.pid for name, producer in zip(CLIENTS, producers)}
        with bench.Meter(left.pids() | clients | {"witness": witness.process.pid}) as meter:
            began = time.time()
            for pid in lost.pids().values():
                os.kill(pid, fault)
            ended = write_everywhere(producers)
    stage.record(f"{victim} is {'killed' if fault == signal.SIGKILL else 'frozen'}", stage.build.name, {
        **{f"{name} has written to each partition, s": at - began for name, at in zip(CLIENTS, ended)},
        "foreign cores": meter.r["foreign_cores"],
    })


def measure(stage: Stage, fault: signal.Signals) -> None:
    witness = Minio(stage)
    for victim in ["production", "the standby"] * stage.runs:
        measure_once(stage, witness, victim, fault)
