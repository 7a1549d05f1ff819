"""consumers.py BOOTSTRAP TOPIC: as Consumers.java, with librdkafka (each kind of group) and kafka-python."""

import collections
import os
import sys
import threading

import confluent_kafka
import kafka

BOOTSTRAP, TOPIC = sys.argv[1:]
EVENTS = collections.deque()


def consume(group, poll, commit):
    while True:
        records = [f"{group}:{partition}:{offset}" for partition, offset in poll()]
        if records:
            EVENTS.extend([f"read:{record}" for record in records])
            commit()
            EVENTS.extend([f"committed:{record}" for record in records])


def librdkafka(protocol):
    group = f"librdkafka-{protocol}"
    settings = {"bootstrap.servers": BOOTSTRAP, "group.id": group, "group.protocol": protocol}
    if protocol == "classic":
        settings |= {"session.timeout.ms": 6000, "heartbeat.interval.ms": 500}
    consumer = confluent_kafka.Consumer(settings | {"enable.auto.commit": False})
    consumer.subscribe([TOPIC])

    def poll():
        return [(record.partition(), record.offset()) for record in consumer.consume(500, 0.1) if not record.error()]

    consume(group, poll, lambda: consumer.commit(asynchronous=False))


def librdkafka_share(protocol):
    group = f"librdkafka-{protocol}"
    consumer = confluent_kafka.ShareConsumer({"bootstrap.servers": BOOTSTRAP, "group.id": group})
    consumer.subscribe([TOPIC])

    def poll():
        return [(record.partition(), record.offset()) for record in consumer.poll(0.1) if not record.error()]

    def commit():
        for error in filter(None, consumer.commit_sync().values()):
            raise error

    consume(group, poll, commit)


def kafka_python(protocol):
    group = f"kafka-python-{protocol}"
    consumer = kafka.KafkaConsumer(
        TOPIC,
        bootstrap_servers=BOOTSTRAP.split(","),
        group_id=group,
        enable_auto_commit=False,
        session_timeout_ms=6000,
        heartbeat_interval_ms=500,
    )

    def poll():
        return [(record.partition, record.offset) for records in consumer.poll(1000).values() for record in records]

    consume(group, poll, consumer.commit)


threading.excepthook = lambda raised: EVENTS.append("failed:" + "_".join(repr(raised.exc_value).split()))
KINDS = [(librdkafka, "classic"), (librdkafka, "consumer"), (librdkafka_share, "share"), (kafka_python, "classic")]
for client, protocol in KINDS:
    threading.Thread(target=client, args=[protocol]).start()
for _ in sys.stdin:
    print("ok", *[EVENTS.popleft() for _ in range(len(EVENTS))], flush=True)
os._exit(0)
