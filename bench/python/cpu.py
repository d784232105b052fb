"""Measures the CPU time of the Python client, in all its threads, against a running cluster ($LOGDRIVE_SERVER)."""

import argparse
import asyncio
import contextlib
import itertools
import os
import threading
import time
import uuid

import logdrive.aio

SERVERS = os.environ.get("LOGDRIVE_SERVER", "127.0.0.1:4437")
BATCH = 500
#: About 100 bytes of JSON.
VALUE = {"id": 1234567, "customer": "customer-7", "url": "https://images.example/2026/12/1234567.jpg", "size": 99.5}


@contextlib.contextmanager
def measure(name, count, unit):
    start = time.process_time()
    yield
    print(f"{name:8}{(time.process_time() - start) / count * 1e6:6.1f} µs of CPU per {unit}")


def run(client, topic, records, jobs):
    with measure("append", records, f"record, in batches of {BATCH}"):
        for first in range(0, records, BATCH):
            client.append_batch(topic, [VALUE] * min(BATCH, records - first))

    with measure("read", records, "record, with its value parsed"):
        assert sum(record.value == VALUE for record in client.read(topic)) == records

    client.ensure_queue(topic, "jobs", dead_letters=False)
    stop = threading.Event()
    handled = itertools.count(1)

    def handle(job):
        assert job.value == VALUE
        if next(handled) == jobs:
            stop.set()

    with measure("work", jobs, "job, at the default concurrency"):
        client.work(topic, "jobs", handle, stop=stop)


async def run_aio(topic, jobs):
    stop = asyncio.Event()
    handled = itertools.count(1)

    async def handle(job):
        assert job.value == VALUE
        if next(handled) == jobs:
            stop.set()

    async with logdrive.aio.Client(SERVERS) as client:
        await client.ensure_queue(topic, "aio", dead_letters=False)
        with measure("aio", jobs, "job of an asyncio worker, at the default concurrency"):
            await client.work(topic, "aio", handle, stop=stop)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--records", type=int, default=200_000)
    parser.add_argument("--jobs", type=int, default=10_000)
    options = parser.parse_args()
    if not 0 < options.jobs <= options.records:
        parser.error("--jobs must be between 1 and --records")
    topic = f"bench-{uuid.uuid4().hex[:8]}"
    with logdrive.Client(SERVERS) as client:
        client.request("POST", "/v1/topics", {"name": topic})
        try:
            run(client, topic, options.records, options.jobs)
            asyncio.run(run_aio(topic, options.jobs))
        finally:
            client.request("DELETE", f"/v1/topics/{topic}")


if __name__ == "__main__":
    main()
