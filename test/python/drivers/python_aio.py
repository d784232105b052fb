"""The asyncio client as a driver of test_behavior.py."""

import asyncio
import contextlib
import signal
import sys
from pathlib import Path

from python import options, say, token

import logdrive.aio


async def fetch_token():
    return await asyncio.to_thread(token)


async def handle(job):
    say(f"began {job.value['name']}")
    try:
        while not Path(job.value.get("waitFor", ".")).exists():
            await asyncio.sleep(0.02)
    except asyncio.CancelledError:
        say(f"lost {job.value['name']}")
        raise
    if "errorChars" in job.value:
        raise RuntimeError("x" * job.value["errorChars"])


async def main(command, topic, *servers):
    for server in servers:
        async with logdrive.aio.Client(server, **options(command, fetch_token)) as client:
            if command == "append":
                await client.append(topic, server)
            elif command == "follow":
                async for record in client.read(topic, follow=True):
                    say(record.value)
            else:
                stop = asyncio.Event()
                asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
                asyncio.get_running_loop().add_signal_handler(signal.SIGUSR2, asyncio.current_task().cancel)
                await client.work(topic, "jobs", handle, concurrency=40, stop=stop)


# The handover must outlast a stall of the machine.
logdrive.aio._handover.HANDOVER_TIME = 60
with contextlib.suppress(asyncio.CancelledError):
    asyncio.run(main(*sys.argv[1:]))
