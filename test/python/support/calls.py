"""Calls that many tests make."""

import contextlib
import json
import math
import random
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import pytest

import logdrive
from support.processes import DEADLINE


def create_topic(client, **settings):
    name = settings.pop("name", f"topic-{uuid.uuid4().hex[:8]}")
    client.request("POST", "/v1/topics", {"name": name, **settings})
    return name


def create_queue(client, partitions=1, **settings):
    """Create a topic with the queue "jobs", and return the topic."""
    topic = create_topic(client, partitions=partitions)
    client.request("POST", f"/v1/topics/{topic}/queues", {"queue": "jobs", "backoffMs": [10], **settings})
    return topic


def jobs_in(client, topic, state):
    return client.request("GET", f"/v1/topics/{topic}/queues/jobs/jobs?state={state}")["jobs"]


def is_settled(client, topic):
    partitions = client.request("GET", f"/v1/topics/{topic}/queues/jobs")["partitions"]
    return not any(row["lag"] or row["held"] or row["waiting"] or row["leaving"] for row in partitions)


def dead_reasons(client, topic):
    return [json.loads(letter.headers["logdrive-dead"])["reason"] for letter in client.read(f"{topic}.dead")]


def values(records):
    return [record.value for record in records]


@contextlib.contextmanager
def fails_with(code, outcome="none"):
    with pytest.raises(logdrive.LogError) as raised:
        yield raised
    assert (raised.value.code, raised.value.outcome) == (code, outcome)


def giving_up_after(attempts):
    """Make one request reach its time limit in the pause after so many attempts.

    A short time limit would also cut the last attempt short, whose error may then be TIMEOUT.
    """
    pauses = [0] * (attempts - 1) + [math.inf]
    return mock.patch("logdrive._transport.random", mock.Mock(wraps=random, uniform=mock.Mock(side_effect=pauses)))


@contextlib.contextmanager
def working(client, topic, handler, **options):
    """Run a worker in a thread, and stop it at the end of the block."""
    stop = threading.Event()
    with ThreadPoolExecutor(1) as thread:
        worker = thread.submit(client.work, topic, "jobs", handler, stop=stop, **options)
        try:
            yield worker
        finally:
            stop.set()
            worker.result(DEADLINE)


def first_job():
    """Return the first delivery of a job, without a node."""
    lease = {"partition": 0, "offset": 0, "grant": 1}
    return logdrive.Job("topic", lease | {"id": "1-0-0", "eventId": "c-1-0-0", "deliveries": 1, "isLastAttempt": False})
