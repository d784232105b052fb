"""The read levels of `read()`."""

import asyncio

import pytest

from logdrive import Client, LogError, aio
from support.calls import create_topic, fails_with, values
from support.cluster import Cluster
from support.processes import eventually


def test_only_the_level_any_reads_without_a_majority(tmp_path):
    with Cluster(tmp_path, nodes=3) as cluster, cluster.client() as client:
        topic = create_topic(client)
        client.append_batch(topic, ["a", "b"])
        survivor = cluster.servers[0]
        with Client(survivor, request_timeout_ms=5_000) as alone:
            eventually(lambda: values(alone.read(topic)) == ["a", "b"])
            cluster.kill("n2")
            cluster.kill("n3")
            # The time limit can end an attempt that still waits for a leader.
            with pytest.raises(LogError, match=r"^(NO_LEADER|TIMEOUT):"):
                list(alone.read(topic))
            assert values(alone.read(topic, level="any")) == ["a", "b"]

        async def read_async():
            async with aio.Client(survivor) as alone:
                return [record.value async for record in alone.read(topic, level="any")]

        assert asyncio.run(read_async()) == ["a", "b"]


def test_a_level_that_cannot_be_honored_is_refused(client):
    for options in ({"level": "lease"}, {"level": "linearizable", "follow": True}):
        with fails_with("INVALID"):
            client.read("orders", **options)
