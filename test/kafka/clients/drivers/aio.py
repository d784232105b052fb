"""The driver of aiokafka: see ../drivers.ts."""

import asyncio
import os
import sys

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka.admin import AIOKafkaAdminClient, NewTopic

command, topic, *pairs = sys.argv[1:]
settings = dict(pair.split("=", 1) for pair in pairs)
servers = settings["bootstrap.servers"]


async def open_input():
    stream = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(lambda: asyncio.StreamReaderProtocol(stream), sys.stdin)
    return stream


def reporter(key):
    def report(delivery):
        if error := delivery.exception():
            print(repr(error), file=sys.stderr)
            os._exit(1)
        print("acked", key.decode())

    return report


async def produce():
    codec = settings.get("compression.type", "none")
    async with AIOKafkaProducer(
        bootstrap_servers=servers,
        compression_type=None if codec == "none" else codec,
        enable_idempotence=settings.get("enable.idempotence") == "true",
        transactional_id=settings.get("transactional.id"),
    ) as producer:
        async for line in await open_input():
            key, value = line.split()
            delivery = await producer.send(topic, value, key)
            delivery.add_done_callback(reporter(key))


async def consume():
    end_of_input = asyncio.create_task((await open_input()).read())
    async with AIOKafkaConsumer(
        topic, bootstrap_servers=servers, group_id=settings["group.id"], auto_offset_reset="earliest"
    ) as consumer:
        while not end_of_input.done():
            for messages in (await consumer.getmany(timeout_ms=100)).values():
                for message in messages:
                    print("record", message.partition, message.offset, message.key.decode(), message.value.decode())


async def manage():
    admin = AIOKafkaAdminClient(bootstrap_servers=servers)
    await admin.start()
    if command == "create":
        await admin.create_topics([NewTopic(topic, 3, 1, topic_configs={"retention.ms": "3600000"})])
    elif command == "delete":
        await admin.delete_topics([topic])
    else:
        [description] = await admin.describe_topics([topic])
        print("partitions", len(description["partitions"]))
    await admin.close()


asyncio.run({"produce": produce, "consume": consume}.get(command, manage)())
