"""Measures an asyncio worker alone and beside waiting `result()` calls, against a cluster ($LOGDRIVE_SERVER)."""

import argparse
import asyncio
import os
import resource
import time
import uuid

import logdrive.aio

SERVERS = os.environ.get("LOGDRIVE_SERVER", "127.0.0.1:4437")
BATCH = 500


async def measure(name, client, topic, seconds):
    """Run a worker on a backlog that its handlers refill."""
    stop, handled = asyncio.Event(), 0

    async def handle(_job):
        nonlocal handled
        handled += 1
        if handled % BATCH == 0:
            await client.append_batch(topic, range(BATCH))

    asyncio.get_running_loop().call_later(seconds, stop.set)
    start, cpu = time.monotonic(), time.process_time()
    await client.work(topic, "jobs", handle, stop=stop)
    rate, cost = handled / (time.monotonic() - start), (time.process_time() - cpu) / handled
    print(f"{name:10}{rate:7.0f} jobs/s{cost * 1e6:7.0f} µs of CPU per job")


async def run(client, topic, waits, seconds):
    for queue in ("jobs", "awaited"):
        await client.ensure_queue(topic, queue, dead_letters=False)
    jobs = await asyncio.gather(*[client.enqueue(topic, number) for number in range(waits)])
    await client.append_batch(topic, range(BATCH))
    await measure("warm-up", client, topic, seconds / 2)
    await measure("alone", client, topic, seconds)
    results = asyncio.gather(*[client.result(topic, "awaited", job.id) for job in jobs])
    await measure("starting", client, topic, seconds / 4)
    await measure("beside", client, topic, seconds)

    start, cpu = time.monotonic(), time.process_time()
    stop = asyncio.Event()
    results.add_done_callback(lambda _: stop.set())
    await asyncio.gather(results, client.work(topic, "awaited", lambda _: asyncio.sleep(0), stop=stop))
    print(f"{waits} results in {time.monotonic() - start:.1f} s, with {time.process_time() - cpu:.1f} s of CPU")


async def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--waits", type=int, default=2_000)
    parser.add_argument("--seconds", type=float, default=30)
    options = parser.parse_args()
    files, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(files, 2 * options.waits), files_max))
    topic = f"bench-{uuid.uuid4().hex[:8]}"
    async with logdrive.aio.Client(SERVERS) as client:
        await client.ensure_topic(topic)
        try:
            await run(client, topic, options.waits, options.seconds)
        finally:
            await client.request("DELETE", f"/v1/topics/{topic}")


if __name__ == "__main__":
    asyncio.run(main())
