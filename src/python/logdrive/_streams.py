"""Streams: the records of a topic that share a key, in order."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Literal

from ._errors import LogError
from ._producers import Producers
from ._records import Headers, Record, check_batch, encode_record
from ._topics import POLL_MS
from ._transport import Request, Transport, route

Version = int | Literal["new"]


@dataclass(frozen=True, slots=True)
class StreamAck:
    """Confirms that a majority has flushed an append to a stream."""

    #: The stream's new version. None if the append was retried and the node no longer knows it.
    version: int | None
    count: int
    timestamp: int


class Stream:
    """One stream of a topic, from `Client.stream`. The first append creates it."""

    def __init__(self, transport: Transport, producers: Producers, topic: str, name: str) -> None:
        if not name:
            raise LogError("INVALID", "The name of a stream must not be empty.")
        self.topic = topic
        self.name = name
        self._transport = transport
        self._producers = producers

    def __repr__(self) -> str:
        return f"<Stream {self.name!r} of {self.topic}>"

    def append(
        self, value: Any, *, if_version: Version | None = None, headers: Headers | None = None, close: bool = False
    ) -> StreamAck:
        """Append a value: bytes as they are, anything else as JSON.

        Args:
            value: The value of the record.
            if_version: Fail with VERSION_CONFLICT unless the stream has this version, or with "new" does not exist.
            headers: The headers of the record.
            close: Also close the stream, atomically.
        """
        return self.append_batch([value], if_version=if_version, headers=headers, close=close)

    def append_batch(
        self,
        values: Iterable[Any],
        *,
        if_version: Version | None = None,
        headers: Headers | None = None,
        close: bool = False,
    ) -> StreamAck:
        """Append all of the values or none. The options are those of `append`."""
        check_batch(values)
        closing = "true" if close else None
        # Nodes of 0.3.0 ignore producer headers on streams, but they refuse the parameter `idempotent`.
        request = Request(
            "POST",
            self._route(close=closing, idempotent="true"),
            {"records": [encode_record(value, None, headers) for value in values]},
            headers=_precondition(if_version),
            fallback_path=self._route(close=closing),
        )
        result = self._producers.send(("stream", self.topic, self.name), request)
        return StreamAck(result["version"], result["count"], result["timestamp"])

    def read(self, *, after: int | None = None, follow: bool = True) -> Iterator[Record]:
        """Yield the records after an offset, then new ones until the stream is closed.

        With `follow=False`, stop at the last record instead of waiting.
        """
        send, wait_ms = (self._transport.try_send, POLL_MS) if follow else (self._transport.send, 0)
        was_empty = False
        while True:
            page = send(Request("GET", self._route(after=after, waitMs=wait_ms), wait_ms=wait_ms))
            if page is None:
                continue
            for fields in page["records"]:
                yield Record(self.topic, None, fields)
            # An empty page that moves on may have held only a hidden record, such as that of a trim.
            is_at_end = not page["records"] and (was_empty or page["after"] == after)
            if page["isClosed"] or (is_at_end and not follow):
                return
            after, was_empty = page["after"], not page["records"]

    def version(self) -> Version:
        """Return the current version, for `if_version`: the offset of the last record, or "new"."""
        try:
            info = self._transport.send(Request("GET", self._route("info")))
        except LogError as error:
            if error.code == "NOT_FOUND":
                return "new"
            raise
        return "new" if info.get("isDeleted") else int(info["version"])

    def close(self) -> None:
        """Close the stream: it takes no more records, and its readers end. Fails with NOT_FOUND if it has no record."""
        self._transport.send(Request("POST", self._route("close"), {}, idempotent=True))

    def _route(self, *action: str, **query: object) -> str:
        return route("topics", self.topic, "streams", self.name, *action, **query)


def _precondition(version: Version | None) -> dict[str, str]:
    if version is None:
        return {}
    return {"If-None-Match": "*"} if version == "new" else {"If-Match": f'"{version}"'}
