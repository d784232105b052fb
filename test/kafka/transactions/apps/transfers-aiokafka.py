"""Transfers with aiokafka: see ../support/applications.ts.

aiokafka sends offsets without its member id, so each input partition has its own transactional id. A new owner first
fences the old one, and then reads the position.
"""

import asyncio
import json
import os
import sys
import threading

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.errors import KafkaError
from aiokafka.helpers import create_ssl_context

options = json.loads(sys.argv[1])
name, settings, member, bugs = options["name"], options["settings"], options["member"], options["bugs"]
# A transaction stays open this long, so that most faults hit one.
OPEN_SECONDS = 0.3

connection = {"bootstrap_servers": settings["bootstrap.servers"]}
if "sasl.mechanism" in settings:
    connection |= {
        "security_protocol": "SASL_SSL",
        "ssl_context": create_ssl_context(cafile=settings["ssl.ca.location"]),
        "sasl_plain_username": settings["sasl.username"],
        "sasl_plain_password": settings["sasl.password"],
    }


class Writer:
    """The producer and the position of one input partition."""

    def __init__(self, source):
        self.source = source
        self.producer = AIOKafkaProducer(**connection, transactional_id=f"{name}-{source.partition}")
        self.position = 0
        self.count = 0

    async def take_over(self, consumer):
        await self.producer.start()
        self.position = await consumer.committed(self.source) or 0

    async def send(self, ending, records):
        topic, partition = f"{name}-{ending}", self.source.partition
        # aiokafka would commit a transaction whose batch has failed.
        await asyncio.gather(*[await self.producer.send(topic, value, key, partition) for key, value in records])

    async def write_and_abort(self):
        await self.producer.begin_transaction()
        await self.send("debits", [(None, b"aborted")])
        if "commits-instead-of-aborting" in bugs:
            await self.producer.commit_transaction()
        else:
            await self.producer.abort_transaction()

    async def transfer(self, messages):
        if self.count % 3 == 0:
            await self.write_and_abort()
        self.count += 1
        self.position = messages[-1].offset + 1
        records = [(each.key, each.value) for each in messages]
        await self.producer.begin_transaction()
        await self.send("debits", records)
        await self.send("credits", [each for each in records if "skips-a-credit" not in bugs or each[1] != b"20"])
        await asyncio.sleep(OPEN_SECONDS)
        offset = 0 if "saves-no-progress" in bugs else self.position
        await self.producer.send_offsets_to_transaction({self.source: offset}, name)
        await self.producer.commit_transaction()


writers = {}


async def handle(consumer, source, messages):
    """Returns the offset at which the partition continues."""
    try:
        if source not in writers:
            writers[source] = Writer(source)
            await writers[source].take_over(consumer)
        writer = writers[source]
        if messages[0].offset == writer.position:
            await writer.transfer(messages)
        return writer.position
    except KafkaError as error:
        # The messages arrive again, and a new producer finds out what happened.
        print(f"partition {source.partition}: {error!r}", file=sys.stderr)
        await writers.pop(source).producer.stop()
        return messages[0].offset


async def run():
    consumer = AIOKafkaConsumer(
        f"{name}-in",
        **connection,
        group_id=name,
        enable_auto_commit=False,
        auto_offset_reset="earliest",
        session_timeout_ms=member["session.timeout.ms"],
        heartbeat_interval_ms=member["heartbeat.interval.ms"],
        max_poll_interval_ms=member["max.poll.interval.ms"],
    )
    await consumer.start()
    while True:
        for source, messages in (await consumer.getmany(timeout_ms=500)).items():
            position = await handle(consumer, source, messages)
            if source in consumer.assignment():
                consumer.seek(source, position)


def exit_with(failure):
    threading.__excepthook__(failure)
    os._exit(1)


# Both exits skip the interpreter's shutdown, because the tasks of the clients still run.
threading.excepthook = exit_with
threading.Thread(target=asyncio.run, args=[run()]).start()
sys.stdin.read()
os._exit(0)
