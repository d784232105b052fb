"""Which node a subscription reads from when its client knows several addresses."""

import pytest

from logdrive import _transport
from support.calls import create_topic
from support.cluster import free_ports
from support.proxy import Proxy


@pytest.fixture(autouse=True)
def draw_last_address_first(monkeypatch):
    monkeypatch.setattr(_transport.random, "sample", lambda nodes, _: list(reversed(nodes)))


def test_a_subscription_starts_on_the_first_node_and_continues_on_the_drawn_one(node, proxy):
    with Proxy(node.ports["n1"]) as drawn, node.client(servers=[proxy.address, drawn.address]) as client:
        topic = create_topic(client)
        client.append(topic, "first")
        records = client.read(topic, follow=True)
        assert next(records).value == "first"
        assert drawn.gets == []
        client.append(topic, "second")
        assert next(records).value == "second"
        assert len(drawn.gets) == 1
        assert len(list(client.read(topic))) == 2
        assert (len(drawn.gets), drawn.posts) == (1, [])


def test_a_subscription_leaves_a_drawn_node_that_is_down(node, proxy):
    with node.client(servers=[proxy.address, f"127.0.0.1:{free_ports(1)[0]}"]) as client:
        topic = create_topic(client)
        records = client.read(topic, follow=True)
        for value in ("first", "second"):
            client.append(topic, value)
            assert next(records).value == value


def test_a_subscription_returns_to_its_drawn_node_once_that_is_ready(node, proxy, monkeypatch):
    monkeypatch.setattr(_transport, "_RETURN_PAUSE", 0)
    monkeypatch.setattr(_transport, "_RETURN_PATIENCE", 600)
    with Proxy(free_ports(1)[0]) as drawn, node.client(servers=[proxy.address, drawn.address]) as client:
        topic = create_topic(client)
        records = client.read(topic, follow=True)
        for value in ("first", "away", "still away", "back"):
            if value == "back":
                drawn.node_port = node.ports["n1"]
            client.append(topic, value)
            assert next(records).value == value
        assert [path.split("?")[0] for path in drawn.gets] == ["/readyz", f"/v1/topics/{topic}/records"]
