"""after_failover.py JOB: what applications do first at a standby that has taken over, with librdkafka.

Each user authenticates with SCRAM and reads all partitions from their start. Then a group continues at its offset, and
a transaction writes a record and moves that offset. JOB is JSON, and so is the output.
"""

import json
import sys
import time
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

LIMIT_SECONDS = 20
RESULT = "written after the failover"

Settings = dict[str, Any]
Records = dict[str, dict[int, str]]


def stop_if_refused(error: KafkaError) -> None:
    # The library would try again for ever.
    if error.name() == "_AUTHENTICATION":
        raise KafkaException(error)


def settings_of(bootstrap: str, user: str, password: str) -> Settings:
    return {
        "bootstrap.servers": bootstrap,
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.username": user,
        "sasl.password": password,
        "error_cb": stop_if_refused,
        "log_level": 0,
    }


def consumer_of(settings: Settings, group: str) -> Consumer:
    return Consumer(
        {
            **settings,
            "group.id": group,
            "enable.auto.commit": False,
            "enable.partition.eof": True,
            "auto.offset.reset": "earliest",
            "check.crcs": True,
            "fetch.wait.max.ms": 50,
        }
    )


def next_message(consumer: Consumer, awaited: str) -> Message:
    """Returns a record, or the end of a partition."""
    deadline = time.monotonic() + LIMIT_SECONDS
    while (message := consumer.poll(0.1)) is None:
        if time.monotonic() > deadline:
            raise TimeoutError(f"no {awaited} within {LIMIT_SECONDS} s")
    if message.error() and message.error().name() != "_PARTITION_EOF":
        raise KafkaException(f"{message.topic()}-{message.partition()}: {message.error().str()}")
    return message


def read_all(settings: Settings, group: str, partitions: list[tuple[str, int]]) -> Records:
    consumer = consumer_of(settings, group)
    consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for topic, index in partitions])
    records: Records = {f"{topic}-{index}": {} for topic, index in partitions}
    unfinished = set(records)
    while unfinished:
        message = next_message(consumer, f"record of {sorted(unfinished)}")
        name = f"{message.topic()}-{message.partition()}"
        if message.error():
            unfinished.discard(name)
        else:
            records[name][message.offset()] = message.value().decode()
    consumer.close()
    return records


def process_one_record(settings: Settings, group: str, topic: str) -> int:
    """Returns the offset at which the group has continued in partition 0."""
    consumer = consumer_of(settings, group)
    consumer.subscribe([topic])
    producer = Producer({**settings, "transactional.id": group})
    producer.init_transactions(LIMIT_SECONDS)
    while (first := next_message(consumer, "record for the group")).partition() != 0:
        pass
    position = TopicPartition(topic, 0, first.offset() + 1)
    producer.begin_transaction()
    producer.produce(topic, RESULT, partition=0)
    producer.send_offsets_to_transaction([position], consumer.consumer_group_metadata(), LIMIT_SECONDS)
    producer.commit_transaction(LIMIT_SECONDS)
    while next_message(consumer, "committed record").value() != RESULT.encode():
        pass
    stored = consumer.committed([TopicPartition(topic, 0)], LIMIT_SECONDS)[0].offset
    if stored != position.offset:
        raise KafkaException(f"the transaction committed offset {position.offset}, but the group has {stored}")
    consumer.close()
    return first.offset()


def main(job: dict[str, Any]) -> None:
    users = [settings_of(job["bootstrap"], user, password) for user, password in job["users"].items()]
    read = [read_all(settings, job["group"], job["partitions"]) for settings in users]
    continued_at = process_one_record(users[-1], job["group"], job["topic"])
    print(json.dumps({"records": read[0], "continued_at": continued_at}))


if __name__ == "__main__":
    try:
        main(json.loads(sys.argv[1]))
    except (KafkaException, TimeoutError) as failure:
        sys.exit(str(failure))
