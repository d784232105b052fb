"""Waits with long polls until a consumer group has handled records."""

import math
import time

from ._errors import LogError, check_text, milliseconds
from ._transport import Request, Transport, route

DEFAULT_HANDLED_TIMEOUT_MS = 10_000
_TIMEOUT_MS_MAX = 7 * 86_400_000
_POLL_MS_MAX = 30_000
#: The time beyond its wait in which a node must respond, in seconds.
_RESPONSE = 2.0


async def when_handled(
    transport: Transport, group: str, token: str | None, topic: str | None, timeout_ms: float
) -> None:
    if (token is None) == (topic is None):
        raise LogError("INVALID", "when_handled() needs either the token of an append or a topic.")
    target = {"token": check_text("token", token)} if topic is None else {"topic": check_text("topic", topic)}
    end = time.monotonic() + milliseconds("timeout_ms", timeout_ms, 0, _TIMEOUT_MS_MAX) / 1000
    while True:
        left_ms = max(0, math.ceil((end - time.monotonic()) * 1000))
        wait_ms = min(left_ms, _POLL_MS_MAX)
        path = route("groups", check_text("group", group), "handled", **target, waitMs=wait_ms)
        request = Request("GET", path, wait_ms=wait_ms, cutoff=end + _RESPONSE)
        try:
            result = await transport.send(request)
        except LogError as error:
            # A long wait outlasts the time limit of one request.
            if not error.retriable or time.monotonic() >= end:
                raise
            await transport.pause_after(error, request)
            continue
        if result["isHandled"]:
            return
        if wait_ms == left_ms:
            break
    behind = result["behind"]
    partition, position = behind["partition"], behind.get("next")
    what = f'Group "{group}" has not reached offset {behind["end"]} of partition {partition} within {timeout_ms} ms.'
    where = "has not begun it" if position is None else f"is at offset {position}"
    why = f"Its consumer {where}: see `logdrive group info`." if behind["isOwned"] else "No consumer reads it."
    details = {"group": group, "partition": partition} | ({} if position is None else {"offset": position})
    raise LogError("TIMEOUT", f"{what} {why}", details=details, outcome="none", retriable=True)
