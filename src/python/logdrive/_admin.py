"""Creates topics and queues unless they exist."""

import re
from collections.abc import Mapping
from typing import Any

from ._errors import LogError
from ._records import Json
from ._transport import Request, Transport, logger, route


async def ensure_topic(transport: Transport, name: str, settings: Mapping[str, Any]) -> Json:
    fields = _to_fields(settings)
    try:
        created: Json = await transport.send(
            Request("POST", route("topics"), {**fields, "name": name}, idempotent=True)
        )
        return created
    except LogError as error:
        # A user who may not create the topic may still use an existing one.
        if error.code not in ("TOPIC_EXISTS", "FORBIDDEN") and error.outcome == "none":
            raise
        refusal = error
    describe = Request("GET", route("topics", name))
    try:
        topic: Json = await transport.send(describe)
    except LogError as error:
        if refusal.code == "TOPIC_EXISTS":
            raise
        raise refusal from error
    if fields.get("streams") and not topic.get("streams"):
        await transport.send(Request("POST", route("topics", name, "streams"), {}, idempotent=True))
        topic = await transport.send(describe)
    partitions = topic["partitions"]
    actual = {"streams": False, **topic, "partitions": len(partitions), "replicas": len(partitions[0]["replicas"])}
    for field, wanted in fields.items():
        if not _matches(actual.get(field), wanted):
            logger.warning("Topic %s exists with %s %s, not %s.", name, field, actual.get(field), wanted)
    return topic


async def ensure_queue(transport: Transport, topic: str, name: str, settings: Mapping[str, Any]) -> Json:
    body = {**_to_fields(settings), "queue": name}
    queue: Json = await transport.send(Request("POST", route("topics", topic, "queues"), body, idempotent=True))
    return queue


def _to_fields(settings: Mapping[str, Any]) -> Json:
    """Spell settings as the HTTP API does: `hold_ms` becomes `holdMs`, and `from_` becomes `from`."""
    return {
        re.sub(r"_(.?)", lambda match: match[1].upper(), name): _to_fields(value) if isinstance(value, dict) else value
        for name, value in settings.items()
        if value is not None
    }


def _matches(actual: object, wanted: object) -> bool:
    if isinstance(actual, dict) and isinstance(wanted, dict):
        return all(actual.get(name, False) == value for name, value in wanted.items())
    return actual == wanted
