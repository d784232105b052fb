"""What the protocol needs from its surroundings.

The protocol is written once, as coroutines that await only a `Runtime`. That of `logdrive.aio` suspends them. That of
the synchronous client blocks instead, so they run to their end without an event loop.
"""

from collections.abc import Coroutine, Mapping
from contextvars import Context
from typing import Any, NamedTuple, Protocol

from ._addresses import Address, Dialer, Trust


class Attempt(NamedTuple):
    """One transmission of a request. Timeouts are in seconds."""

    method: str
    path: str
    body: bytes | None
    headers: Mapping[str, str]
    connect_timeout: float
    read_timeout: float


class Response(NamedTuple):
    status: int
    content_type: str
    body: bytes
    #: The header logdrive-cursor.
    cursor: str | None = None


class Pool(Protocol):
    """The connections to one node."""

    dialer: Dialer

    async def exchange(self, attempt: Attempt) -> Response:
        """Send a request exactly once. After a failure, raise `no_response()` and reuse no idle connection."""

    async def close(self) -> None: ...


class Mailbox[T](Protocol):
    def put(self, item: T) -> None: ...

    async def get(self, timeout: float | None = None) -> T | None:
        """Return the next item, or None after the timeout."""


class Task(Protocol):
    def interrupt(self) -> None:
        """End the task's current wait, if the runtime can. The task must also have been told to end."""

    async def join(self) -> None: ...


class Stop(Protocol):
    """An event of `threading` or `asyncio`."""

    def is_set(self) -> bool: ...


class Runtime(Protocol):
    def pool(self, address: Address, trust: Trust | None) -> Pool: ...

    def mailbox(self) -> Mailbox[Any]: ...

    def spawn(self, name: str, work: Coroutine[Any, Any, None], context: Context | None = None) -> Task: ...

    async def sleep(self, seconds: float) -> None: ...

    async def resolve(self, result: object, timeout: float | None) -> object:
        """Return the result of an application's function, awaited if the runtime allows that."""
