"""The connections of the asyncio client, on aiohttp."""

import asyncio
import contextlib
import io
import time

import aiohttp
from yarl import URL

from .._addresses import Address, Dialer, Trust
from .._errors import LogError, no_response
from .._runtime import Attempt, Response
from ._resolver import Resolver

#: aiohttp writes a larger body in pieces only if it is a file.
_WHOLE_BODY_BYTES = 256 * 1024


class SessionPool:
    """A session for one node. After a failure or a change of CA it is replaced, and closed once it is idle."""

    def __init__(self, address: Address, trust: Trust | None) -> None:
        self.dialer = Dialer()
        self._address = address
        self._origin = str(URL(f"{'https' if trust else 'http'}://{address}"))
        self._trust = trust
        self._trust_version: object = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._current: aiohttp.ClientSession | None = None
        self._opened_at = 0.0
        #: The number of requests in flight for each open session.
        self._in_flight: dict[aiohttp.ClientSession, int] = {}

    async def exchange(self, attempt: Attempt) -> Response:
        self._check_loop()
        if (outdated := self._current) is not None and (self._opened_at < self.dialer.left_at or self._has_new_ca()):
            self._current = None
            await self._close_if_unused(outdated)
        session = self._session()
        self._in_flight[session] += 1
        try:
            return await self._send(session, attempt)
        except (TimeoutError, aiohttp.ClientError, OSError) as error:
            # A network that has silently dropped this connection has probably dropped the others.
            if session is self._current:
                self._current = None
            is_timeout = isinstance(error, asyncio.TimeoutError)
            was_sent = not isinstance(error, (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError))
            # aiohttp's exceptions may hold the request's headers, and with them the token.
            raise no_response(self._address, error, is_timeout=is_timeout, was_sent=was_sent) from None
        finally:
            self._in_flight[session] -= 1
            await self._close_if_unused(session)

    async def close(self) -> None:
        for session in list(self._in_flight):
            await session.close()

    async def _close_if_unused(self, session: aiohttp.ClientSession) -> None:
        if session is not self._current and not self._in_flight[session]:
            del self._in_flight[session]
            await session.close()

    def _has_new_ca(self) -> bool:
        # A file that is being written does not replace the CAs that work.
        with contextlib.suppress(OSError):
            if self._trust is not None and (version := self._trust.version()) != self._trust_version:
                self._trust_version = version
                self._trust.context()
                return True
        return False

    def _check_loop(self) -> None:
        loop = asyncio.get_running_loop()
        if self._loop not in (None, loop):
            raise LogError("INVALID", "The client was used in another event loop. Create one client for each loop.")
        self._loop = loop

    def _session(self) -> aiohttp.ClientSession:
        if self._current is None:
            try:
                self._trust_version = self._trust and self._trust.version()
                context = self._trust and self._trust.context()
            except OSError as error:
                raise no_response(self._address, error, is_timeout=False, was_sent=False) from error
            self._opened_at = time.monotonic()
            self._current = aiohttp.ClientSession(
                # With a limit on connections, long polls would block other requests.
                connector=aiohttp.TCPConnector(
                    limit=0,
                    ssl=context or True,
                    resolver=Resolver(self.dialer),
                    use_dns_cache=False,
                    socket_factory=self.dialer.socket_for,
                ),
                cookie_jar=aiohttp.DummyCookieJar(),
                headers={"Accept-Encoding": "identity"},
                middlewares=(_send_once,),
            )
            self._in_flight[self._current] = 0
        return self._current

    async def _send(self, session: aiohttp.ClientSession, attempt: Attempt) -> Response:
        method, path, body, headers, connect_timeout, read_timeout = attempt
        # The read timeout starts once the body is sent, so only a total limit ends a blocked upload.
        total = None if body is None else connect_timeout + 2 * read_timeout
        async with session.request(
            method,
            URL(self._origin + path, encoded=True),
            data=io.BytesIO(body) if body and len(body) > _WHOLE_BODY_BYTES else body,
            headers=headers,
            allow_redirects=False,
            timeout=aiohttp.ClientTimeout(total=total, connect=connect_timeout, sock_read=read_timeout),
        ) as response:
            cursor = response.headers.get("logdrive-cursor")
            return Response(response.status, response.headers.get("content-type", ""), await response.read(), cursor)


async def _send_once(request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    """Keep aiohttp from repeating a PUT or DELETE on its own, which would hide that the outcome is unknown."""
    try:
        return await send(request)
    except aiohttp.ClientConnectorError:
        raise
    except (aiohttp.ClientOSError, aiohttp.ServerDisconnectedError) as error:
        raise aiohttp.ClientConnectionError(str(error)) from error
