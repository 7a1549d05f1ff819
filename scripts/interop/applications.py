"""The applications of README.md with librdkafka, and a consumer with kafka-python."""

import collections
import itertools
import os
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

import kafka
from confluent_kafka import Consumer, KafkaException, Producer, ShareConsumer

PARTITIONS = 2
PAUSE_SECONDS = 0.2
SEND_PAUSE_SECONDS = 0.05
PATIENCE_SECONDS = 60
BOOTSTRAP, TOPIC, SCRIPTED_TOPIC = sys.argv[1:4]
SETTINGS: dict[str, Any] = {"bootstrap.servers": BOOTSTRAP} | dict(setting.split("=") for setting in sys.argv[4:])
CLASSIC = {key: int(SETTINGS.pop(key)) for key in ("session.timeout.ms", "heartbeat.interval.ms") if key in SETTINGS}
EVENTS: collections.deque[str] = collections.deque()
SCRIPTED: dict[str, Any] = {}


def note(event: str, name: str, detail: object = "") -> None:
    EVENTS.append(f"{event}:{name}:" + "_".join(str(detail).split()))


def read(group: str, poll: Callable[[], list[tuple[int, int, bytes]]], commit: Callable[[], object]) -> None:
    while True:
        try:
            records = poll()
            for partition, offset, value in records:
                note("read", group, f"{partition}:{offset}:{value.decode()}")
            if records:
                commit()
                note("committed", group)
        except (KafkaException, kafka.errors.KafkaError) as error:
            note("failed", group, repr(error))
        time.sleep(PAUSE_SECONDS)


def records_of(group: str, messages: Any) -> list[tuple[int, int, bytes]]:
    for error in filter(None, (message.error() for message in messages)):
        note("failed", group, error)
    return [(message.partition(), message.offset(), message.value()) for message in messages if not message.error()]


def consume(group: str, protocol: str) -> None:
    own = {"group.id": group, "group.protocol": protocol, "enable.auto.commit": False}
    consumer = Consumer(SETTINGS | own | (CLASSIC if protocol == "classic" else {}))
    consumer.subscribe([TOPIC])
    read(group, lambda: records_of(group, consumer.consume(500, 0.02)), lambda: consumer.commit(asynchronous=False))


def share(group: str) -> None:
    consumer = ShareConsumer(SETTINGS | {"group.id": group})
    consumer.subscribe([TOPIC])

    def commit() -> None:
        for error in filter(None, consumer.commit_sync().values()):
            raise KafkaException(error)

    read(group, lambda: records_of(group, consumer.poll(0.1)), commit)


def kafka_python(group: str) -> None:
    own = {key.replace(".", "_"): value for key, value in CLASSIC.items()}
    consumer = kafka.KafkaConsumer(
        TOPIC, bootstrap_servers=BOOTSTRAP.split(","), group_id=group, enable_auto_commit=False, **own
    )

    def poll() -> list[tuple[int, int, bytes]]:
        return [(one.partition, one.offset, one.value) for some in consumer.poll(1000).values() for one in some]

    read(group, poll, consumer.commit)


def new_producer(transactional_id: str, more: dict[str, Any]) -> Any:
    own: dict[str, Any] = {"transactional.id": transactional_id} | more if transactional_id else {}
    producer = Producer(SETTINGS | {"enable.idempotence": True} | own)
    if transactional_id:
        producer.init_transactions(PATIENCE_SECONDS)
    return producer


def produce(name: str) -> None:
    def delivered(error: Any, message: Any) -> None:
        if error:
            note("failed", name, error)
        else:
            note("stored", name, f"{message.partition()}:{message.value().decode()}")

    producer = new_producer("", {})
    for number in itertools.count():
        producer.produce(TOPIC, f"{name}/{os.getpid()}/{number}", partition=number % PARTITIONS, on_delivery=delivered)
        time.sleep(SEND_PAUSE_SECONDS)
        producer.poll(0)


def send(producer: Any, topic: str, records: list[tuple[int, str]]) -> None:
    errors: list[Any] = []
    for partition, value in records:
        producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
    if producer.flush(PATIENCE_SECONDS):
        raise TimeoutError("no delivery report")
    for error in filter(None, errors):
        raise KafkaException(error)


def transact(name: str) -> None:
    producer = new_producer(name, {})
    for number in itertools.count():
        time.sleep(PAUSE_SECONDS)
        records = [(partition, f"{name}/{os.getpid()}/{number}") for partition in range(PARTITIONS)]
        outcome, is_committing = "stored", False
        try:
            producer.begin_transaction()
            send(producer, TOPIC, records)
            is_committing = True
            producer.commit_transaction(PATIENCE_SECONDS)
        except KafkaException as error:
            note("failed", name, error)
            try:
                producer.abort_transaction(PATIENCE_SECONDS)
                outcome = "aborted"
            except KafkaException:
                if not is_committing:
                    raise
                note("replaced", name, error)
                producer = new_producer(name, {})
                continue
        for partition, value in records:
            note(outcome, name, f"{partition}:{value}")


def run(name: str, kind: str) -> None:
    others = {"idempotent": produce, "transactional": transact, "share": share, "plain": kafka_python}
    try:
        others.get(kind, lambda group: consume(group, kind))(name)
    finally:
        note("ended", name, repr(sys.exc_info()[1]))


def perform(words: list[str]) -> None:
    name = "" if words[0] == "plain" else words[1]
    if name not in SCRIPTED:
        SCRIPTED[name] = new_producer(name, {"transaction.timeout.ms": 600_000})
    producer = SCRIPTED[name]
    if words[0] in ("plain", "send"):
        partition, count, text = words[-3:]
        send(producer, SCRIPTED_TOPIC, [(int(partition), f"{text}-{number}") for number in range(int(count))])
    elif words[0] == "begin":
        producer.begin_transaction()
    else:
        {"commit": producer.commit_transaction, "abort": producer.abort_transaction}[words[0]](PATIENCE_SECONDS)


def answer(words: list[str]) -> str:
    if words[0] == "news":
        return " ".join([EVENTS.popleft() for _ in range(len(EVENTS))])
    if words[0] == "start":
        threading.Thread(target=run, args=words[1:], daemon=True).start()
    else:
        perform(words)
    return ""


for line in sys.stdin:
    try:
        print("ok", answer(line.split()), flush=True)
    except (KafkaException, TimeoutError) as failure:
        print("error", failure, flush=True)
os._exit(0)
