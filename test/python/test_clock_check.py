"""A producer compares the cluster's clock with its own."""

import time

import pytest

from logdrive import Client
from support.calls import create_topic


@pytest.mark.parametrize(("minutes", "count"), [(0, 0), (5, 0), (60, 1)])
def test_a_cluster_that_is_far_ahead_causes_one_warning(node, client, monkeypatch, caplog, minutes, count):
    topic = create_topic(client)
    now = time.time
    monkeypatch.setattr(time, "time", lambda: now() - minutes * 60)
    with Client(node.servers) as producer:
        for value in "ab":
            producer.append(topic, value)
    assert caplog.text.count(f'topic "{topic}" are over ten minutes ahead') == count
