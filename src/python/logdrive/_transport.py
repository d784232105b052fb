"""Sends requests to a cluster, with retries and failover."""

import json
import logging
import os
import random
import re
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from http.client import HTTPException
from typing import Any
from urllib.parse import quote, urlencode

from ._connections import Address, ConnectionPool, Response, is_loopback, tls_contexts
from ._errors import LogError, Outcome
from ._records import to_json

logger = logging.getLogger("logdrive")

Token = str | Callable[[], str]

_FIRST_PAUSE = 0.05
_LONGEST_PAUSE = 1.0
_PROBLEM_FIELDS = {"type", "title", "status", "code", "detail", "outcome", "retriable"}


def route(*segments: str, **query: object) -> str:
    """Build a path under /v1 from percent-encoded segments. Parameters that are None are left out."""
    try:
        path = "/v1/" + "/".join(quote(segment, safe="") for segment in segments)
    except (TypeError, UnicodeEncodeError) as error:
        raise LogError("INVALID", f"Names must be well-formed strings: {segments!r}.") from error
    parameters = urlencode({name: value for name, value in query.items() if value is not None})
    return f"{path}?{parameters}" if parameters else path


@dataclass(slots=True)
class Request:
    method: str
    path: str
    body: Any = None
    headers: Mapping[str, str] = field(default_factory=dict)
    #: Whether the request may be sent again after an attempt whose outcome is unknown. A GET always may.
    idempotent: bool = False
    #: The path for older nodes, which refuse `path` as invalid and would not recognize a repetition.
    fallback_path: str | None = None
    #: How long the node may hold the request on purpose.
    wait_ms: int = 0
    #: Ends the retries early.
    is_canceled: Callable[[], bool] = lambda: False

    @property
    def is_repeatable(self) -> bool:
        return self.idempotent or self.method == "GET"


class Transport:
    """Keeps to one node, and moves on to the next after a temporary failure. Safe for threads and across fork()."""

    def __init__(
        self,
        servers: Sequence[str],
        token: Token | None,
        ca: str | os.PathLike[str] | None,
        plaintext: bool,
        timeout: float,
    ) -> None:
        prefer_tls = bool(ca or (token and not plaintext))
        addresses = [Address.parse(server.strip(), prefer_tls=prefer_tls) for server in servers]
        if not addresses:
            raise LogError("INVALID", "At least one server is required.")
        for address in addresses:
            if token and not (address.uses_tls or plaintext or is_loopback(address.host)):
                advice = "Use https://, or plaintext=True if the network itself is encrypted."
                raise LogError("INVALID", f"The token would be sent to {address} without TLS. {advice}")
        tls = tls_contexts(ca) if any(address.uses_tls for address in addresses) else None
        self._pools = [ConnectionPool(address, tls if address.uses_tls else None) for address in addresses]
        self._current = 0
        self._token = token
        self._timeout = timeout

    def send(self, request: Request) -> Any:
        """Return the parsed response. Temporary failures are retried until the time limit."""
        body = _encode_body(request.body)
        deadline = time.monotonic() + self._timeout
        # Leave a hung node in time to ask another one, but give a cluster that is merely slow longer each time.
        patience = self._timeout / 3
        pause = _FIRST_PAUSE
        doubt: LogError | None = None
        while True:
            node = self._current
            try:
                return _parse(_attempt(self._pools[node], request, body, self._headers(request), patience, deadline))
            except LogError as error:
                if request.method == "GET":
                    error.outcome = "none"
                if error.outcome == "unknown":
                    doubt = error
                if error.code == "INVALID" and request.fallback_path is not None:
                    if doubt is None:
                        request = replace(request, path=request.fallback_path, fallback_path=None, idempotent=False)
                        continue
                    # An earlier attempt may have been stored, so only a newer node may get the request.
                    error.retriable = True
                if error.retriable:
                    self._current = (node + 1) % len(self._pools)
                delay = max(random.uniform(pause / 2, pause), error.details.get("retryAfterMs", 0) / 1000)
                is_safe = error.outcome == "none" or request.is_repeatable
                if not (error.retriable and is_safe) or time.monotonic() + delay > deadline or request.is_canceled():
                    if doubt is None or doubt is error:
                        raise
                    # The earlier attempt may have succeeded, and may even be the reason for this refusal.
                    raise doubt from error
                logger.debug("Retrying %s %s: %s", request.method, request.path, error)
                if error.code == "TIMEOUT":
                    patience *= 2
            time.sleep(delay)
            pause = min(2 * pause, _LONGEST_PAUSE)

    def try_send(self, request: Request) -> Any:
        """Like `send`, for loops that outlast an outage: log a temporary failure, pause, and return None."""
        try:
            return self.send(request)
        except LogError as error:
            if not error.retriable:
                raise
            if not request.is_canceled():
                logger.warning("Waiting for the cluster: %s", error)
                time.sleep(_LONGEST_PAUSE)
            return None

    def close(self) -> None:
        for pool in self._pools:
            pool.close()

    def _headers(self, request: Request) -> dict[str, str]:
        headers = dict(request.headers)
        if request.body is not None:
            headers["Content-Type"] = "application/json"
        if self._token:
            token = (self._token() if callable(self._token) else self._token).strip()
            # http.client would quote a malformed token in its exception.
            if not re.fullmatch(r"[!-~]+", token):
                raise LogError("INVALID", "The token is empty, or contains spaces or non-ASCII characters.")
            headers["Authorization"] = f"Bearer {token}"
        return headers


def _attempt(
    pool: ConnectionPool,
    request: Request,
    body: bytes | None,
    headers: Mapping[str, str],
    patience: float,
    deadline: float,
) -> Response:
    """Send a request once, to one node."""
    if pool.is_closed:
        raise LogError("CLOSED", "The client was closed.")
    remaining = max(deadline - time.monotonic(), _FIRST_PAUSE)
    patience = min(patience, remaining)
    outcome: Outcome = "none"
    connection = None
    try:
        connection = pool.acquire(patience)
        outcome = "unknown"
        timeout = (patience if request.is_repeatable else remaining) + request.wait_ms / 1000
        response = connection.exchange(request.method, request.path, body, headers, timeout)
    except BaseException as error:
        if connection is not None:
            connection.close()
        if not isinstance(error, (OSError, HTTPException)):
            raise
        code = "TIMEOUT" if isinstance(error, TimeoutError) else "CONNECTION"
        raise LogError(code, f"No response from {pool.address}: {error}", outcome=outcome, retriable=True) from error
    pool.release(connection)
    return response


def _encode_body(body: Any) -> bytes | None:
    try:
        return None if body is None else to_json(body).encode()
    except UnicodeEncodeError as error:
        raise LogError("INVALID", "A string contains a lone surrogate, which UTF-8 cannot represent.") from error


def _parse(response: Response) -> Any:
    status, content_type, body = response
    try:
        content = json.loads(body) if body and "json" in content_type else body.decode(errors="replace") or None
    except ValueError as error:
        raise LogError("CONNECTION", "The response is not valid JSON.", outcome="unknown", retriable=True) from error
    if 200 <= status < 300:
        return content
    if isinstance(content, dict) and content.keys() >= _PROBLEM_FIELDS:
        details = {name: value for name, value in content.items() if name not in _PROBLEM_FIELDS}
        outcome, retriable = content["outcome"], content["retriable"]
        raise LogError(content["code"], content["detail"], outcome=outcome, retriable=retriable, details=details)
    message = f"The server responded with status {status}, and is not a logdrive node. Check the address and any proxy."
    if status >= 500:
        raise LogError("CONNECTION", message, outcome="unknown", retriable=True)
    raise LogError("CONNECTION", message, retriable=status in (408, 429))
