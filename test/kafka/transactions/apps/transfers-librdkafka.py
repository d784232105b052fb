"""Transfers with librdkafka: see ../support/applications.ts. The group fences an instance that has lost a partition."""

import itertools
import json
import os
import sys
import threading
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition

options = json.loads(sys.argv[1])
name, settings, bugs = options["name"], options["settings"], options["bugs"]
# A transaction stays open this long, so that most faults hit one.
OPEN_SECONDS = 0.3
# committed() reports these errors, and does not mark them as retriable.
COORDINATOR_LOST = (
    KafkaError.NOT_COORDINATOR,
    KafkaError.COORDINATOR_NOT_AVAILABLE,
    KafkaError._TRANSPORT,
    KafkaError._TIMED_OUT,
)


def retry(call, *arguments):
    while True:
        try:
            return call(*arguments)
        except KafkaException as exception:
            if not exception.args[0].retriable() and exception.args[0].code() not in COORDINATOR_LOST:
                raise
            print(exception, file=sys.stderr)


def send(producer, ending, messages, value=None):
    for message in messages:
        producer.produce(f"{name}-{ending}", value or message.value(), message.key(), partition=message.partition())
    producer.flush()


def write_and_abort(producer, messages):
    producer.begin_transaction()
    send(producer, "debits", messages, "aborted")
    retry(producer.commit_transaction if "commits-instead-of-aborting" in bugs else producer.abort_transaction)


def transfer(producer, messages, member):
    producer.begin_transaction()
    send(producer, "debits", messages)
    send(producer, "credits", [each for each in messages if "skips-a-credit" not in bugs or each.value() != b"20"])
    time.sleep(OPEN_SECONDS)
    ends = {each.partition(): 0 if "saves-no-progress" in bugs else each.offset() + 1 for each in messages}
    offsets = [TopicPartition(f"{name}-in", partition, end) for partition, end in ends.items()]
    retry(producer.send_offsets_to_transaction, offsets, member)
    retry(producer.commit_transaction)


def start_producer():
    producer = Producer({**settings, "transactional.id": f"{name}-{options['instance']}"})
    retry(producer.init_transactions)
    return producer


def recover(producer, error):
    """Ends a failed transaction, and returns the producer for the next one."""
    print(error, file=sys.stderr)
    if error.code() == KafkaError._FENCED:
        return start_producer()
    # produce() reports only the state of a transaction that has failed.
    if not error.txn_requires_abort() and error.code() != KafkaError._STATE:
        raise KafkaException(error)
    retry(producer.abort_transaction)
    return producer


def rewind(consumer):
    for position in retry(consumer.committed, consumer.assignment()):
        if position.offset < 0:
            position.offset = OFFSET_BEGINNING
        consumer.seek(position)


def run():
    producer = start_producer()
    group = {"group.id": name, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    consumer = Consumer({**settings, **options["member"], **group})
    messages = []
    consumer.subscribe([f"{name}-in"], on_revoke=lambda *_: messages.clear())
    for count in itertools.count():
        messages.clear()
        while (message := consumer.poll(0.02)) is not None or not messages:
            if message is not None and message.error():
                print(message.error(), file=sys.stderr)
            elif message is not None:
                messages.append(message)
        member = consumer.consumer_group_metadata()
        try:
            if count % 3 == 0:
                write_and_abort(producer, messages)
            transfer(producer, messages, member)
        except KafkaException as exception:
            producer = recover(producer, exception.args[0])
            rewind(consumer)


def exit_with(failure):
    threading.__excepthook__(failure)
    os._exit(1)


# Both exits skip the interpreter's shutdown, because the threads of the clients still run.
threading.excepthook = exit_with
threading.Thread(target=run).start()
sys.stdin.read()
os._exit(0)
