"""The driver of confluent-kafka, which wraps librdkafka: see ../drivers.ts."""

import os
import queue
import sys
import threading
import time
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

command, topic, *pairs = sys.argv[1:]
settings = dict(pair.split("=", 1) for pair in pairs)
lines = queue.SimpleQueue()


def read_input():
    with open(0, closefd=False) as stream:
        for line in stream:
            lines.put(line.split())


def exit_with(*exception):
    """Skips the interpreter's shutdown, because the threads of a failed client still run."""
    sys.__excepthook__(*exception)
    os._exit(1)


def on_error(error):
    if error.fatal() or error.code() == KafkaError._AUTHENTICATION:
        raise KafkaException(error)
    print(error, file=sys.stderr)


def on_delivery(error, message):
    if error:
        raise KafkaException(error)
    print("acked", message.key().decode())


def reporter(event):
    return lambda _, partitions: print(event, ",".join(str(each.partition) for each in partitions))


def produce():
    producer = Producer(settings)
    if "transactional.id" in settings:
        producer.init_transactions()
    while reader.is_alive() or not lines.empty():
        while not lines.empty():
            key, value = lines.get()
            producer.produce(topic, value, key, on_delivery=on_delivery)
        producer.poll(0.01)
    producer.flush()


def consume():
    consumer = Consumer({"auto.offset.reset": "earliest", **settings})
    consumer.subscribe([topic], on_assign=reporter("assigned"), on_revoke=reporter("revoked"))
    while reader.is_alive():
        message = consumer.poll(0.1)
        if message is None:
            continue
        if message.error():
            raise KafkaException(message.error())
        print("record", message.partition(), message.offset(), message.key().decode(), message.value().decode())
    consumer.close()


def manage():
    admin = AdminClient(settings)
    if command == "create":
        admin.create_topics([NewTopic(topic, 3, config={"retention.ms": "3600000"})])[topic].result()
    elif command == "delete":
        admin.delete_topics([topic])[topic].result()
    else:
        print("partitions", len(admin.list_topics().topics[topic].partitions))


sys.excepthook = exit_with
settings["error_cb"] = on_error
if token_file := settings.pop("token.file", None):
    # librdkafka asks again before the returned time.
    settings["oauth_cb"] = lambda _: (Path(token_file).read_text(), time.time() + 3)
reader = threading.Thread(target=read_input, daemon=True)
reader.start()
{"produce": produce, "consume": consume}.get(command, manage)()
