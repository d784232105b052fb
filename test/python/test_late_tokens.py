"""A token function whose token is refused, on virtual time."""

import json

import pytest

from logdrive import _transport
from logdrive._addresses import Dialer
from logdrive._blocking import BlockingRuntime, run
from logdrive._runtime import Response
from logdrive._transport import Request
from support.calls import fails_with

REFUSAL = {
    "type": "",
    "title": "",
    "status": 401,
    "code": "UNAUTHENTICATED",
    "detail": "",
    "outcome": "none",
    "retriable": False,
}


class Node(BlockingRuntime):
    """The runtime, connection pool and clock of a transport."""

    now = 0.0
    refuses_until = 0.0
    dialer = Dialer()

    def monotonic(self):
        return self.now

    async def sleep(self, seconds):
        self.now += seconds

    def pool(self, address, trust):
        return self

    async def exchange(self, attempt):
        if self.now < self.refuses_until and attempt.path != "/readyz":
            return Response(401, "application/problem+json", json.dumps(REFUSAL).encode())
        return Response(200, "application/json", b"{}")


@pytest.fixture
def node(monkeypatch):
    monkeypatch.setattr(_transport, "time", Node())
    return _transport.time


def connect(node, token=lambda: "token", first_path="/v1/topics"):
    transport = _transport.Transport(node, "127.0.0.1", token, None, False, 10_000)
    run(transport.send(Request("GET", first_path)))
    return transport


def loop(transport):
    while run(transport.try_send(Request("GET", "/v1/topics"))) is None:
        pass


def test_a_loop_ends_two_minutes_after_the_first_refusal(node):
    transport = connect(node)
    node.now, node.refuses_until = 1_000, 2_000
    with fails_with("UNAUTHENTICATED"):
        loop(transport)
    assert 1_120 <= node.now <= 1_121


def test_an_accepted_token_restarts_the_two_minutes(node):
    transport = connect(node)
    for _ in range(3):
        node.refuses_until = node.now + 115
        loop(transport)
        assert 0 <= node.now - node.refuses_until <= 1


def test_a_single_call_fails_within_its_time_limit(node):
    transport = connect(node)
    node.refuses_until = 60
    with fails_with("UNAUTHENTICATED"):
        run(transport.send(Request("POST", "/v1/topics", {})))
    assert 9 <= node.now <= 10


@pytest.mark.parametrize("options", [{"token": "fixed"}, {"first_path": "/readyz"}])
def test_a_fixed_token_and_a_wrong_first_token_fail_at_once(node, options):
    transport = connect(node, **options)
    node.refuses_until = 60
    with fails_with("UNAUTHENTICATED"):
        loop(transport)
    assert node.now == 0
