"""Consumer groups.

One thread keeps the membership and saves positions, so the body of the caller's loop may take as long as it needs. Each
owned partition has a thread that fetches one page ahead.
"""

import secrets
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from queue import SimpleQueue
from typing import Literal

from ._errors import LogError
from ._records import Json, Record
from ._topics import Page, Start, Topics
from ._transport import Request, Transport, logger, route

_SAVE_INTERVAL_MS = 1_000
#: Interval of checks while a partition waits to be handed over, or the session to be renewed.
_SHORT_WAIT_MS = 50
_POSITIONS_PER_REQUEST = 400


@dataclass(eq=False)
class _Claim:
    """This consumer's ownership of one partition."""

    partition: int
    grant: int
    #: The offset after the last record that was handled.
    position: int | None = None
    saved: int | None = None
    #: The caller's loop is handling a record of this partition.
    is_busy: bool = False
    is_revoked: bool = False
    #: Released when the caller's loop begins a page, so that the next one may be fetched.
    demand: threading.Semaphore = field(default_factory=lambda: threading.Semaphore(0))

    def revoke(self) -> None:
        self.is_revoked = True
        self.demand.release()


class Subscription:
    """A member of a consumer group, from `Client.subscribe`. Iterate over it once, in one thread.

    A record counts as handled when the loop asks for the next one. After `break` or an exception, the group gets the
    current record again.
    """

    def __init__(
        self,
        transport: Transport,
        topics: Topics,
        topic: str,
        group: str,
        start: Literal["earliest", "latest"],
        session_ms: int,
    ) -> None:
        self._transport = transport
        self._topics = topics
        self._topic = topic
        self._group = group
        self._start = start
        self._session_ms = session_ms
        self._name = f"python-{secrets.token_hex(8)}"
        self._path = route("groups", group, "consumers", self._name)
        self._claims: dict[tuple[int, int, int], _Claim] = {}
        #: Makes "not revoked, so now busy" atomic, so a partition is never released while its record is handled.
        self._lock = threading.Lock()
        #: Pages and failures for the caller's loop. None only wakes it.
        self._inbox: SimpleQueue[tuple[_Claim, Page] | Exception | None] = SimpleQueue()
        self._session_end = 0.0
        self._is_draining = False
        self._is_closed = False
        self._member = threading.Thread(target=self._keep_membership, name="logdrive-group", daemon=True)

    def __enter__(self) -> "Subscription":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Iterator[Record]:
        if self._is_closed or self._member.ident is not None:
            raise LogError("CLOSED", "A subscription can be iterated only once. Subscribe again.")
        self._member.start()
        try:
            while not self._is_draining:
                item = self._inbox.get()
                if isinstance(item, Exception):
                    raise item
                if item is not None:
                    yield from self._deliver(*item)
        finally:
            self.close()

    def drain(self) -> None:
        """End the loop after the current record. Any thread or signal handler may call this."""
        self._is_draining = True
        self._inbox.put(None)

    def close(self) -> None:
        """Save the positions of handled records and leave the group. The end of the loop does this too."""
        was_closed, self._is_closed = self._is_closed, True
        self.drain()
        if was_closed or self._member.ident is None:
            return
        self._member.join()
        for claim in self._claims.values():
            claim.revoke()
        try:
            self._save()
            self._transport.send(Request("DELETE", self._path, idempotent=True))
        except LogError as error:
            # An exception here would hide the one that ended the loop.
            logger.warning("Could not leave group %s cleanly, so records may be repeated: %s", self._group, error)

    def _deliver(self, claim: _Claim, page: Page) -> Iterator[Record]:
        claim.demand.release()
        for record in page.records:
            # Once the session has run out, another consumer may own the partition.
            while time.monotonic() > self._session_end and not (claim.is_revoked or self._is_draining):
                time.sleep(_SHORT_WAIT_MS / 1000)
            with self._lock:
                if claim.is_revoked or self._is_draining:
                    return
                claim.is_busy = True
                claim.position = record.offset
            yield record
            claim.position = record.offset + 1
            claim.is_busy = False
        # A revoked claim may have left the previous page unfinished, and an empty page must not skip the rest of it.
        if not claim.is_revoked:
            claim.position = page.next_offset

    def _fetch(self, claim: _Claim, start: Start) -> None:
        try:
            for page in self._topics.follow(self._topic, claim.partition, start, lambda: claim.is_revoked):
                self._inbox.put((claim, page))
                claim.demand.acquire()
        except Exception as error:
            if not claim.is_revoked:
                self._inbox.put(error)

    def _keep_membership(self) -> None:
        seen = 0
        try:
            while not self._is_closed:
                seen = self._sync(seen)
        except Exception as error:
            self._assign([])
            self._inbox.put(error)

    def _sync(self, seen: int) -> int:
        """Save positions, hand over revoked partitions, and renew the session. Return the next `seen`."""
        with self._lock:
            leaving = [claim for claim in self._claims.values() if claim.is_revoked]
            released = [self._identify(claim) for claim in leaving if not claim.is_busy]
        try:
            self._save()
        except LogError as error:
            if not error.retriable and error.code != "CONSUMER_FENCED":
                raise
            logger.warning("Could not save the positions of group %s: %s", self._group, error)
            released = []
        wait_ms = _SHORT_WAIT_MS if leaving else min(_SAVE_INTERVAL_MS, self._session_ms // 3)
        body = {"topics": [self._topic], "sessionMs": self._session_ms, "seen": seen, "released": released}
        request = Request("POST", self._path, {**body, "waitMs": wait_ms}, idempotent=True, wait_ms=wait_ms)
        request.is_canceled = lambda: self._is_closed
        sent = time.monotonic()
        try:
            assignment = self._transport.try_send(request)
        except LogError as error:
            if error.code != "CONSUMER_FENCED":
                raise
            logger.warning("The session in group %s has expired. Joining again.", self._group)
            self._assign([])
            return 0
        if assignment is None:
            return seen
        self._assign(assignment["partitions"])
        self._session_end = sent + self._session_ms / 1000
        return int(assignment["seen"])

    def _assign(self, rows: list[Json]) -> None:
        owned = {(row["topicId"], row["partition"], row["grant"]): row for row in rows}
        for key in self._claims.keys() - owned.keys():
            self._claims.pop(key).revoke()
        for key, row in owned.items():
            if key not in self._claims:
                claim = self._claims[key] = _Claim(row["partition"], row["grant"])
                start = self._start if row["position"] is None else row["position"]["next"]
                threading.Thread(target=self._fetch, args=(claim, start), name="logdrive-fetch", daemon=True).start()
            if row["isLeaving"]:
                self._claims[key].revoke()

    def _save(self) -> None:
        unsaved = [(claim, claim.position) for claim in self._claims.values() if claim.position != claim.saved]
        for first in range(0, len(unsaved), _POSITIONS_PER_REQUEST):
            some = unsaved[first : first + _POSITIONS_PER_REQUEST]
            positions = [{**self._identify(claim), "next": position} for claim, position in some]
            body = {"consumer": self._name, "positions": positions}
            self._transport.send(Request("PUT", route("groups", self._group, "positions"), body, idempotent=True))
            for claim, position in some:
                claim.saved = position

    def _identify(self, claim: _Claim) -> Json:
        return {"topic": self._topic, "partition": claim.partition, "grant": claim.grant}
