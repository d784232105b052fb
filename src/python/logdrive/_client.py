"""The entry point of the package."""

import inspect
import os
import re
import threading
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import Executor, ThreadPoolExecutor
from datetime import datetime
from typing import Any, Literal

from ._errors import LogError, check_range
from ._jobs import Handler
from ._producers import Producers
from ._records import Headers, Json, Key, NewRecord, Record, check_batch, encode_record
from ._streams import Stream
from ._subscription import Subscription
from ._topics import Ack, Later, Start, Topics
from ._transport import Request, Token, Transport
from ._worker import Worker

_HOUR_MS = 3_600_000


class Client:
    """A client of one cluster. It connects on first use, and may be shared by threads and across `fork()`.

    Args:
        servers: The nodes, as a list or separated by commas: `host:port`, `http://...` or `https://...`. With a token
            or a CA, `host:port` means TLS, except for this machine.
        token: A token, or a function that returns one for each request. The default is $LOGDRIVE_TOKEN.
        ca: The path of a PEM file with the CAs to trust instead of the system's. The default is $LOGDRIVE_CA.
        plaintext: Allow sending the token to other machines without TLS.
        request_timeout_ms: The time limit of one request, with all its retries.
    """

    def __init__(
        self,
        servers: str | Sequence[str],
        *,
        token: Token | None = None,
        ca: str | os.PathLike[str] | None = None,
        plaintext: bool = False,
        request_timeout_ms: int = 10_000,
    ) -> None:
        check_range("request_timeout_ms", request_timeout_ms, 1, 24 * _HOUR_MS)
        self._transport = Transport(
            servers.split(",") if isinstance(servers, str) else servers,
            token=os.environ.get("LOGDRIVE_TOKEN") if token is None else token,
            ca=ca or os.environ.get("LOGDRIVE_CA") or None,
            plaintext=plaintext,
            timeout=request_timeout_ms / 1000,
        )
        self._producers = Producers(self._transport)
        self._topics = Topics(self._transport, self._producers)

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connections. Further requests fail with CLOSED."""
        self._transport.close()

    def append(
        self,
        topic: str,
        value: Any,
        *,
        key: Key | None = None,
        headers: Headers | None = None,
        partition: int | None = None,
    ) -> Ack:
        """Append a record, and return once a majority has flushed it. Retries never store a copy.

        Bytes are stored as they are, any other value as JSON. The record goes to `partition`, else to the partition of
        its key, else to any.
        """
        [ack] = self._topics.append(topic, [(key, encode_record(value, key, headers))], partition)
        return ack

    def append_batch(
        self,
        topic: str,
        values: Iterable[Any],
        *,
        key: Key | None = None,
        headers: Headers | None = None,
        partition: int | None = None,
    ) -> list[Ack]:
        """Append many values, and return an `Ack` for each partition that they went to.

        A `NewRecord` among the values overrides `key` and `headers`. Each partition gets all of its records or none. If
        one fails after others succeeded, the error's outcome is "unknown", and `details["acks"]` lists the successes.
        """
        check_batch(values)

        def encode(item: NewRecord) -> tuple[Key | None, Json]:
            own_key = key if item.key is None else item.key
            return own_key, encode_record(item.value, own_key, headers if item.headers is None else item.headers)

        records = [
            encode(item) if isinstance(item, NewRecord) else (key, encode_record(item, key, headers)) for item in values
        ]
        return self._topics.append(topic, records, partition)

    def append_later(
        self,
        topic: str,
        value: Any,
        *,
        after_ms: int | None = None,
        at: datetime | None = None,
        key: Key | None = None,
        headers: Headers | None = None,
        partition: int | None = None,
    ) -> Later:
        """Have the cluster append a record after a delay or at a time, at most 90 days from now."""
        if after_ms is not None and at is None:
            when = {"deliverAfterMs": after_ms}
        elif isinstance(at, datetime) and after_ms is None:
            at_ms = round(at.timestamp() * 1000)
            # Nodes refuse a small positive number as a mistaken delay. Zero means now, as any past time does.
            when = {"deliverAtMs": 0 if 0 < at_ms < 100_000_000 else at_ms}
        else:
            raise LogError("INVALID", "append_later() takes either after_ms or at, a datetime.")
        return self._topics.append_later(topic, key, encode_record(value, key, headers), partition, **when)

    def read(
        self, topic: str, partition: int = 0, offset: Start = "earliest", *, follow: bool = False
    ) -> Iterator[Record]:
        """Yield the records of a partition from an offset on, through the last one acknowledged when the loop begins.

        With `follow=True`, go on with new records indefinitely, and wait out outages.
        """
        pages = self._topics.follow if follow else self._topics.read
        for page in pages(topic, partition, offset):
            yield from page.records

    def subscribe(
        self, topic: str, *, group: str, start: Literal["earliest", "latest"] = "earliest", session_ms: int = 30_000
    ) -> Subscription:
        """Read a topic as a member of a consumer group, which divides the partitions and remembers its positions.

        Args:
            topic: The topic to read.
            group: The name of the group.
            start: Where to begin in a partition for which the group has no position.
            session_ms: How long this consumer may be silent before others get its partitions.
        """
        if start not in ("earliest", "latest"):
            raise LogError("INVALID", f'start must be "earliest" or "latest", not {start!r}.')
        check_range("session_ms", session_ms, 1_000, _HOUR_MS)
        return Subscription(self._transport, self._topics, topic, group, start, session_ms)

    def stream(self, topic: str, name: str) -> Stream:
        """Return a stream of a topic that has streams. This sends no request."""
        return Stream(self._transport, self._producers, topic, name)

    def work(
        self,
        topic: str,
        queue: str,
        handler: Handler,
        *,
        concurrency: int = 10,
        timeout_ms: int = 600_000,
        executor: Executor | None = None,
        partition: int | None = None,
        stop: threading.Event | None = None,
    ) -> None:
        """Run `handler(job)` for the jobs of a work queue, until SIGINT, SIGTERM or `stop`.

        A job is done when its handler returns, and is retried when the handler raises. The first signal lets running
        jobs finish; the second exits the process at once. Signals are handled only if this runs in the main thread.

        Args:
            topic: The topic of the queue.
            queue: The name of the queue, which must exist.
            handler: A function that takes a `Job`.
            concurrency: How many jobs run at a time.
            timeout_ms: A job that takes longer is retried, and its `lost` event is set.
            executor: Runs the handlers instead of a thread pool. Pass a `ProcessPoolExecutor` if they hold the GIL for
                long: that would keep this loop from renewing leases.
            partition: Take only the jobs of this partition. Required if the topic has more than 64.
            stop: Setting this event has the effect of the first signal.
        """
        check_range("concurrency", concurrency, 1, 1_000)
        check_range("timeout_ms", timeout_ms, 1, 2**53 - 1)
        if not callable(handler) or inspect.iscoroutinefunction(handler):
            raise LogError("INVALID", "The handler must be a plain function. Call asyncio.run() in it if necessary.")
        pool = executor or ThreadPoolExecutor(concurrency, thread_name_prefix="logdrive-job")
        try:
            Worker(
                self._transport,
                topic,
                queue,
                handler,
                executor=pool,
                concurrency=concurrency,
                timeout_ms=timeout_ms,
                partition=partition,
                stop=stop or threading.Event(),
            ).run()
        finally:
            if executor is None:
                pool.shutdown(wait=False)

    def request(self, method: str, path: str, body: Any = None) -> Any:
        """Send any request of the HTTP API, and return its parsed response.

        For example: `client.request("POST", "/v1/topics", {"name": "orders"})`. Except for a GET, the request is
        retried only if it certainly had no effect.
        """
        if not re.fullmatch(r"/[!-~]*", path):
            raise LogError("INVALID", f"The path must start with a slash and be percent-encoded: {path!r}.")
        return self._transport.send(Request(method.upper(), path, body))
