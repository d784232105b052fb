"""Moves the positions of a consumer group in one topic, all in one step, and only while no consumer reads them."""

from datetime import datetime
from typing import Literal

from ._errors import LogError
from ._records import Json
from ._senders import Senders
from ._transport import Request, Transport, route

ResetTarget = int | datetime | Literal["earliest", "latest"]

#: The note with which a projection saves its positions.
PROJECTION_NOTE = "logdrive:projection"


async def reset_group(
    transport: Transport,
    senders: Senders,
    group: str,
    to: ResetTarget,
    topic: str | None,
    partition: int | None,
    dry_run: bool,
    create: bool,
) -> Json:
    for name, flag in (("dry_run", dry_run), ("create", create)):
        if not isinstance(flag, bool):
            raise LogError("INVALID", f"{name} must be True or False, not {flag!r}.")
    start = _start_of(to)
    all_rows = await _rows_of(transport, group, create)
    topic = _only_topic(group, all_rows) if topic is None else topic
    rows = {row["partition"]: row for row in all_rows if row["topic"] == topic}
    if any(row.get("note") == PROJECTION_NOTE for row in rows.values()):
        message = f'Group "{group}" is a projection, which reads from the cursors in its database.'
        message += " To skip a record, make its handler ignore that record. To replay, rebuild it with a new group."
        raise LogError("WRONG_KIND", message, details={"group": group, "topic": topic})
    described = await transport.send(Request("GET", route("topics", topic)))
    wanted = range(len(described["partitions"])) if partition is None else [partition]
    if isinstance(to, int) and to > 0 and len(wanted) > 1:
        message = f'An offset belongs to one partition, and topic "{topic}" has {len(wanted)}.'
        raise LogError("INVALID", f"{message} Name the partition whose position moves.", details={"topic": topic})
    if owners := sorted({rows[each]["owner"] for each in wanted if rows.get(each, {}).get("owner")}):
        message = f'Consumers of "{group}" read topic "{topic}": {", ".join(owners)}.'
        message += " A consumer that has not drained, or that has an instance, counts until its session ends."
        raise LogError("GROUP_IN_USE", message, details={"group": group, "topic": topic})
    found = await senders.send(
        wanted, lambda each, _: _move(transport, topic, each, start, rows.get(each, {}).get("next"))
    )
    moves: list[Json] = []
    for result in found.values():
        if isinstance(result, LogError):
            raise result
        moves.append(result)
    positions = [
        {"topic": topic, "partition": move["partition"], "next": move["to"], "ifWas": move["from"]}
        for move in moves
        if move["from"] != move["to"]
    ]
    if positions and not dry_run:
        body = {"positions": positions}
        await transport.send(Request("PUT", route("groups", group, "positions"), body, idempotent=True))
    return {"group": group, "topic": topic, "dryRun": dry_run, "partitions": moves}


def _start_of(to: ResetTarget) -> Json:
    if isinstance(to, datetime):
        # As a number, an early time would be taken for seconds.
        return {"timestamp": to.astimezone().isoformat(timespec="milliseconds")}
    if to in ("earliest", "latest") or (type(to) is int and to >= 0):
        return {"offset": to}
    raise LogError("INVALID", f'to must be "earliest", "latest", an offset or a datetime, not {to!r}.')


async def _rows_of(transport: Transport, group: str, may_be_new: bool) -> list[Json]:
    try:
        described = await transport.send(Request("GET", route("groups", group)))
    except LogError as error:
        if may_be_new and error.code == "GROUP_NOT_FOUND":
            return []
        raise
    if described["kind"] == "lock":
        raise LogError("WRONG_KIND", f'"{group}" is a lock, which has no positions.')
    return list(described["partitions"])


def _only_topic(group: str, rows: list[Json]) -> str:
    topics: list[str] = sorted({row["topic"] for row in rows})
    if len(topics) == 1:
        return topics[0]
    has = f"positions in the topics {', '.join(topics)}" if topics else "no positions"
    raise LogError("INVALID", f'Group "{group}" has {has}. Name the topic whose positions move.')


async def _move(transport: Transport, topic: str, partition: int, start: Json, saved: int | None) -> Json:
    path = route("topics", topic, "records", partition=partition, **start, limit=1, maxBytes=1, level="linearizable")
    page = await transport.send(Request("GET", path))
    to = page["records"][0]["offset"] if page["records"] else page["nextOffset"]
    move = {"partition": partition, "from": saved, "to": to}
    if saved is None:
        return move | {"repeated": None, "skipped": None}
    # Retention may have deleted records since the position was saved.
    position = max(saved, page["earliest"])
    return move | {"repeated": max(0, position - to), "skipped": max(0, to - position)}
