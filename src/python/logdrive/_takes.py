"""The `take` requests of a worker, fitted to the version and the limits of the nodes."""

import json
import os
import secrets
import socket
from collections.abc import Callable, Collection
from typing import NamedTuple

from ._errors import LogError
from ._records import Json
from ._transport import Request, Transport, route

JOBS_MAX = 1_000
#: The results in one request have at most this many bytes, until a node or proxy refuses that.
_SETTLE_BYTES = 512 * 1024


class Lease(NamedTuple):
    partition: int
    offset: int
    grant: int


class Takes:
    def __init__(self, transport: Transport, topic: str, queue: str, partition: int | None) -> None:
        #: Results that the cluster has not confirmed.
        self.settlements: dict[Lease, Json] = {}
        #: Partitions that did not confirm their part of the last request.
        self.unavailable: Collection[int] = ()
        #: When the last successful request was sent. The leases that it confirmed began no earlier.
        self.confirmed_at = 0.0
        self._transport = transport
        self._path = route("topics", topic, "queues", queue, "take")
        name = f"{socket.gethostname()}:{os.getpid()}/{secrets.token_hex(8)}"
        self._identity = {"worker": name} | ({} if partition is None else {"partition": partition})
        #: Sent back to the node, because a recreated topic reuses the offsets and grants of this worker's jobs.
        #: None while the node may be of 0.3.0, which refuses `topicId` and `error`.
        self._topic_id: int | None = None
        #: Nodes of 0.4.0 refuse `partial`, `resend` and `sequence`.
        self._is_node_current = True
        self._sequence = 0
        self._settle_bytes = _SETTLE_BYTES

    def can_settle(self, leases: Collection[Lease]) -> bool:
        return any(lease.partition not in self.unavailable for lease in leases)

    async def send(
        self, running: Collection[Lease], room: int, wait_ms: int, is_canceled: Callable[[], bool], is_last: bool
    ) -> Json | None:
        """Settle, renew and take jobs. Return None during an outage, unless these are the worker's last results."""
        while True:
            settle = self._next_settlements()
            unsent = [lease for lease in self.settlements if lease not in settle]
            if self.can_settle(unsent):
                room = wait_ms = 0
            held = [lease._asdict() for lease in [*running, *unsent][:JOBS_MAX]]
            body: Json = {**self._identity, "max": room, "waitMs": wait_ms, "held": held, "settle": [*settle.values()]}
            if self._topic_id is not None:
                body["topicId"] = self._topic_id
            if self._is_node_current:
                self._sequence += 1
                body |= {"partial": not is_last, "resend": True, "sequence": self._sequence}
            request = Request("POST", self._path, body, idempotent=True, wait_ms=wait_ms, is_canceled=is_canceled)
            try:
                response: Json = await self._transport.send(request)
                break
            except LogError as error:
                # After a lost response, a refusal is the error's cause.
                refusal = error.__cause__ if isinstance(error.__cause__, LogError) else error
                if not refusal.retriable and self._adapt(refusal.code, body["settle"]):
                    continue
                if is_last or not error.retriable:
                    raise
                await self._transport.pause_after(error, request)
                return None
        self.confirmed_at = request.sent_at
        self.unavailable = response.get("unavailable", ())
        self._is_node_current = "unavailable" in response
        self._topic_id = response.get("topicId")
        for lease in settle:
            if lease.partition not in self.unavailable:
                del self.settlements[lease]
        return response

    def _adapt(self, code: str, settle: list[Json]) -> bool:
        """Make the next request avoid a refusal, and tell whether that is possible."""
        if code == "TOO_LARGE" and (len(settle) > 1 or any("error" in settlement for settlement in settle)):
            self._settle_bytes = len(json.dumps(settle)) // 2
        elif code == "INVALID" and self._is_node_current:
            self._is_node_current = False
        elif code == "INVALID" and self._topic_id is not None:
            self._topic_id = None
        else:
            return False
        return True

    def _next_settlements(self) -> dict[Lease, Json]:
        """Choose the results that fit into a request, at least one. Those of available partitions go first."""
        chosen: dict[Lease, Json] = {}
        total = 0
        for lease in sorted(self.settlements, key=lambda lease: lease.partition in self.unavailable)[:JOBS_MAX]:
            settlement = lease._asdict() | self.settlements[lease]
            size = len(json.dumps(settlement))
            if self._topic_id is None or size > self._settle_bytes:
                settlement.pop("error", None)
            total += size
            if chosen and total > self._settle_bytes:
                break
            chosen[lease] = settlement
        return chosen
