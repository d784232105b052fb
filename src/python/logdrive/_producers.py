"""Numbers appends, so that a node recognizes a retry and stores it only once."""

import contextlib
import os
import secrets
from collections import OrderedDict
from collections.abc import Hashable
from dataclasses import dataclass, field, replace

from ._errors import LogError
from ._records import Json
from ._transport import Request, Transport

_SCOPES_MAX = 10_000


@dataclass(slots=True)
class _Producer:
    id: str = field(default_factory=lambda: secrets.token_hex(16))
    pid: int = field(default_factory=os.getpid)
    sequence: int = 0


class Producers:
    """A pool of idempotent producers for each scope: a partition, its jobs, its delayed records, or a stream.

    An append has a producer to itself, so a sequence never has two requests in flight. The producer returns to the pool
    only if its next sequence number is certain. Otherwise later records could pass for duplicates and be lost.
    """

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._idle: OrderedDict[Hashable, list[_Producer]] = OrderedDict()

    async def send(self, scope: Hashable, request: Request, count: int = 1) -> Json:
        """Send an append that uses up `count` sequence numbers."""
        return await self.resume(scope, request, count) or await self._send_as(_Producer(), scope, request, count)

    async def resume(self, scope: Hashable, request: Request, count: int) -> Json | None:
        """Like `send`, but only as a producer that was used before. Return None, with nothing stored, if none is."""
        producer = self._acquire(scope)
        if producer is None:
            return None
        try:
            return await self._send_as(producer, scope, request, count)
        except LogError as error:
            if error.code != "SEQUENCE_GAP" or error.outcome != "none":
                raise
        # The cluster has forgotten the producer: it was idle for a week, or its topic or stream was deleted.
        return None

    async def _send_as(self, producer: _Producer, scope: Hashable, request: Request, count: int) -> Json:
        numbering = {"Producer-Id": producer.id, "Producer-Epoch": "0", "Producer-Seq": str(producer.sequence)}
        request = replace(request, headers={**request.headers, **numbering}, idempotent=True)
        try:
            result: Json = await self._transport.send(request)
        except LogError as error:
            # Only this refusal comes after the node's check for duplicates. Any other might be the response to a
            # proxy's repetition of a request that was stored.
            if error.code == "VERSION_CONFLICT" and error.outcome == "none":
                self._release(scope, producer)
            raise
        if result.get("isNew", True):
            producer.sequence += count
            self._release(scope, producer)
        elif producer.sequence and request.attempts == 1:
            # The job's name was taken, so the number is unused, and no earlier attempt can still use it.
            self._release(scope, producer)
        return result

    def _acquire(self, scope: Hashable) -> _Producer | None:
        with contextlib.suppress(LookupError):
            self._idle.move_to_end(scope)
            producer = self._idle[scope].pop()
            # After fork(), the parent goes on using this producer.
            if producer.pid == os.getpid():
                return producer
        return None

    def _release(self, scope: Hashable, producer: _Producer) -> None:
        self._idle.setdefault(scope, []).append(producer)
        if len(self._idle) > _SCOPES_MAX:
            self._idle.popitem(last=False)
