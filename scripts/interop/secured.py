"""secured.py librdkafka|kafka-python FILE…: the round trips of README.md."""
import os
import re
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import confluent_kafka
import kafka


class Job:
    def __init__(self, file):
        pairs = (line.split("=", 1) for line in Path(file).read_text().splitlines())
        self.get = {key: value.replace("\\n", "\n") for key, value in pairs}.get
        self.login = dict(re.findall(r'(\w+)="(.*?)"', self.get("sasl.jaas.config", "")))
        self.topic = self.get("job.topic")
        self.roots = self.pem(f"{file}.roots", "ssl.truststore.certificates")
        self.keystore = self.pem(f"{file}.keystore", "ssl.keystore.key", "ssl.keystore.certificate.chain")
        self.checks_host = self.get("ssl.endpoint.identification.algorithm") != ""

    def pem(self, path, *keys):
        if not self.get(keys[0]):
            return None
        Path(path).write_text("\n".join(map(self.get, keys)))
        return path

    def values(self):
        for _ in range(int(self.get("job.trips", "1"))):
            yield uuid.uuid4().hex.encode()
            time.sleep(0.1)


def without_none(settings):
    return {key: value for key, value in settings.items() if value is not None}


def librdkafka(job):
    errors, offsets = [], []

    # The library tries again for ever after these errors.
    def failed(error):
        if error.name() in ("_AUTHENTICATION", "_SSL"):
            errors.append(error)

    def delivered(error, record):
        errors.append(error) if error else offsets.append(record.offset())

    def poll(client):
        if errors:
            raise RuntimeError(errors[0])
        return client.poll(0.1)

    token = job.get("job.token")
    settings = without_none({
        **{key: job.get(key) for key in ("bootstrap.servers", "security.protocol", "sasl.mechanism")},
        "sasl.username": job.login.get("username"),
        "sasl.password": job.login.get("password"),
        "oauth_cb": token and (lambda _: (token, time.time() + 3600)),
        "ssl.ca.location": job.roots,
        "ssl.key.location": job.keystore,
        "ssl.certificate.location": job.keystore,
        "ssl.endpoint.identification.algorithm": "https" if job.checks_host else "none",
        "error_cb": failed,
    })
    producer, consumer = confluent_kafka.Producer(settings), None
    for trip, value in enumerate(job.values()):
        producer.produce(job.topic, value, partition=0, on_delivery=delivered)
        while len(offsets) == trip:
            poll(producer)
        if trip == 0:
            consumer = confluent_kafka.Consumer({**settings, "group.id": "unused", "enable.auto.commit": False})
            consumer.assign([confluent_kafka.TopicPartition(job.topic, 0, offsets[0])])
        while (record := poll(consumer)) is None or record.value() != value:
            pass
    consumer.close()


def kafka_python(job):
    version = job.get("job.api.version")
    settings = without_none(dict(
        bootstrap_servers=job.get("bootstrap.servers").split(","),
        api_version=version and tuple(map(int, version.split("."))),
        security_protocol=job.get("security.protocol"),
        sasl_mechanism=job.get("sasl.mechanism"),
        sasl_plain_username=job.login.get("username"),
        sasl_plain_password=job.login.get("password"),
        ssl_cafile=job.roots,
        ssl_certfile=job.keystore,
        ssl_keyfile=job.keystore,
        ssl_check_hostname=job.checks_host,
    ))
    producer, consumer = kafka.KafkaProducer(**settings), kafka.KafkaConsumer(**settings)
    partition = kafka.TopicPartition(job.topic, 0)
    consumer.assign([partition])
    for value in job.values():
        consumer.seek(partition, producer.send(job.topic, value, partition=0).get(timeout=60).offset)
        assert next(consumer).value == value
    producer.close()
    consumer.close()


client = {"librdkafka": librdkafka, "kafka-python": kafka_python}[sys.argv[1]]
threads = ThreadPoolExecutor(len(sys.argv))
for running in [threads.submit(client, Job(file)) for file in sys.argv[2:]]:
    print("outcome:", repr(running.exception()) if running.exception() else "ok", flush=True)
# A client that has failed may still have threads.
os._exit(0)
