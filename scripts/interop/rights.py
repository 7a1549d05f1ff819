"""rights.py PASSWORD_SUFFIX TOPIC BOOTSTRAP...: the errors of librdkafka's producers for a user who may not write."""
import sys
import time

from confluent_kafka import KafkaException, Producer

LIMIT_S = 45


def error_of(bootstrap, settings, attempt):
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN",
             "sasl.username": "bob", "sasl.password": "bob" + sys.argv[1]}
    errors = []
    producer = Producer({"bootstrap.servers": bootstrap, "error_cb": errors.append, **login, **settings})
    deadline = time.monotonic() + LIMIT_S
    try:
        attempt(producer)
        while not any(error.fatal() for error in errors) and time.monotonic() < deadline:
            producer.poll(0.1)
    except KafkaException as error:
        errors.append(error.args[0])
    return next((f"{error.code()} fatal" for error in errors if error.fatal()), str(errors))


for bootstrap in sys.argv[3:]:
    print(error_of(bootstrap, {"transactional.id": "forbidden"}, lambda producer: producer.init_transactions(LIMIT_S)),
          error_of(bootstrap, {"enable.idempotence": True}, lambda producer: None), sep=", ")
