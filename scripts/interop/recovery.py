"""The lines `steady` and `everywhere` of Recovery.java, with librdkafka."""
import itertools
import queue
import sys
import threading
import time

from confluent_kafka import KafkaError, Producer


class Steady:
    def __init__(self, bootstrap: str, topic: str, per_second: str, *settings: str) -> None:
        as_java = {"bootstrap.servers": bootstrap, "enable.idempotence": "true", "linger.ms": "0"}
        self.producer = Producer(as_java | dict(setting.split("=") for setting in settings))
        self.topic = topic
        self.partitions = list(self.producer.list_topics(topic, 60).topics[topic].partitions)
        threading.Thread(target=self.write, args=[1 / int(per_second)], daemon=True).start()

    def write(self, pause_s: float) -> None:
        for partition in itertools.cycle(self.partitions):
            self.producer.produce(self.topic, bytes(100), partition=partition)
            self.producer.poll(0)
            time.sleep(pause_s)

    def write_everywhere(self) -> int:
        errors: queue.Queue[KafkaError | None] = queue.Queue()
        for partition in self.partitions:
            self.producer.produce(self.topic, bytes(100), partition=partition,
                                  on_delivery=lambda error, _: errors.put(error))
        for _ in self.partitions:
            if error := errors.get():
                raise RuntimeError(error)
        return time.time_ns() // 1000


for line in sys.stdin:
    match line.split():
        case ["steady", *words]:
            steady = Steady(*words)
            print("ok", flush=True)
        case ["everywhere"]:
            print("ok", steady.write_everywhere(), flush=True)
        case _:
            sys.exit(f"unknown line: {line}")
