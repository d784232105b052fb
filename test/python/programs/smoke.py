"""Enqueues, reads and works off a job with each client. It runs on the oldest and the newest supported Python."""

import asyncio
import sys
import threading

import logdrive
import logdrive.aio


def use_threads(server):
    stop = threading.Event()

    def pack(job):
        stop.set()
        return f"packed {job.value}"

    with logdrive.Client(server) as client:
        job = client.enqueue("orders", "book")
        for record in client.read("orders"):
            print(record.value)
        client.work("orders", "ship", pack, stop=stop)
        print(client.result("orders", "ship", job.id))


async def use_asyncio(server):
    async def pack(job):
        return f"packed {job.value}"

    async with logdrive.aio.Client(server) as client:
        job = await client.enqueue("orders", "pen")
        async for record in client.read("orders"):
            print(record.value)
        worker = asyncio.create_task(client.work("orders", "ship", pack))
        print(await asyncio.wait_for(client.result("orders", "ship", job.id), 600))
        worker.cancel()
        await asyncio.wait([worker])
        assert worker.cancelled()


use_threads(sys.argv[1])
asyncio.run(use_asyncio(sys.argv[1]))
