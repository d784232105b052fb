"""Short leases and sessions with a node that is slow but healthy, on virtual time."""

import json

import pytest

from logdrive import _member, _takes, _transport
from logdrive._addresses import Dialer
from logdrive._blocking import BlockingRuntime, run
from logdrive._errors import no_response
from logdrive._jobs import Reporting
from logdrive._readers import Limits, MissedDeletions
from logdrive._runtime import Response

LATENCY = 0.35


class SlowNode(BlockingRuntime):
    """The runtime, connection pool and clock of a transport."""

    now = 0.0
    dialer = Dialer()

    def monotonic(self):
        return self.now

    async def sleep(self, seconds):
        self.now += seconds

    def pool(self, address, trust):
        return self

    async def exchange(self, attempt):
        duration = LATENCY + json.loads(attempt.body)["waitMs"] / 1000
        self.now += min(duration, attempt.read_timeout)
        if duration > attempt.read_timeout:
            raise no_response("node", TimeoutError(), is_timeout=True, was_sent=True)
        taken = {"topicId": 1, "holdMs": 1_000, "unavailable": []}
        body = taken if "/take" in attempt.path else {"partitions": [], "seen": 1}
        return Response(200, "application/json", json.dumps(body).encode())


@pytest.fixture
def transport(monkeypatch):
    node = SlowNode()
    for module in (_member, _takes, _transport):
        monkeypatch.setattr(module, "time", node)
    return _transport.Transport(node, "127.0.0.1", "", None, False, 10_000)


def test_a_worker_waits_for_a_node_that_is_always_slow(transport):
    takes = _takes.Takes(transport, "t", "q", None, Reporting(has_history=False))
    for _ in range(5):
        run(takes.send({}, 0, 0, lambda: False, False))
    assert transport.runtime.now == pytest.approx(5 * LATENCY)


def test_a_session_counts_from_the_attempt_that_renewed_it(transport):
    missed = MissedDeletions("warn")
    member = _member.Member(transport, "t", "g", "earliest", 1_000, Limits(None, None), "error", None, missed, True)
    run(member._sync(0))
    assert member._session_end - transport.runtime.now == pytest.approx(1 - 0.333 - LATENCY)
