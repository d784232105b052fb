"""Cursors: positions that name their log. Each partition has a part "PARTITION.OFFSET.REST", and "~" joins them.

While a reader is below a removed tombstone that it does not need, its part lists the time at which it began, in
milliseconds, as the oldest timeline: "ffffffff-TIME.0". No log has that timeline, so every release accepts the cursor.
The cursor of a stream lists the hash of its name in the same way, as "fffffffe-HASH.0".
"""

import re

from ._errors import LogError

_PART = r"\d+\.\d+\.\d+\.[0-9a-f]{8}-[0-9a-f.-]+"
_NOTE = re.compile("fffffff[ef]-")


def partitions_of(cursor: object) -> list[int]:
    if not isinstance(cursor, str) or not re.fullmatch(f"{_PART}(~{_PART})*", cursor):
        raise LogError("INVALID", f"from_ must be the cursor of a record, not {cursor!r}.")
    return [int(part.partition(".")[0]) for part in cursor.split("~")]


def beginning_of(cursor: str, partition: int) -> float | None:
    """Return the time in seconds at which the reader of a partition began, if the cursor has it."""
    found = re.search(rf"(?:^|~){partition}\.\d+\.\d+\.[^.~]+\.ffffffff-(\d+)\.0\.", cursor)
    return None if found is None else int(found[1]) / 1000


def with_beginning(cursor: str, partition: int, began_at: float | None) -> str:
    """Add the beginning of a partition's reader, if it is known, to the cursor of a page."""
    if began_at is None:
        return cursor

    def extended(part: str) -> str:
        own, offset, term, log, *listed = part.split(".")
        # A part without a list has one timeline, which is named after its log.
        return ".".join([own, offset, term, log, f"ffffffff-{int(began_at * 1000)}.0", *(listed or [log, "0"])])

    return "~".join(extended(part) if part.startswith(f"{partition}.") else part for part in cursor.split("~"))


def offset_of(cursor: str) -> int:
    """Return the next offset of a stream's cursor, which has only one partition."""
    return int(cursor.split(".", 2)[1])


def moved_back(cursor: str, partition: int | None, offset: int) -> str:
    """Return the cursor of an earlier offset. The cursor of a stream has only one partition."""
    parts = [part.split(".", 2) for part in cursor.split("~")]
    return "~".join(f"{own}.{offset if partition in (None, int(own)) else at}.{rest}" for own, at, rest in parts)


def etag_before(cursor: str, partition: int) -> str:
    """Return the entity tag of the record before a cursor: the number of that record's timeline, and its offset."""
    part = next(part for part in cursor.split("~") if part.startswith(f"{partition}."))
    _, offset, _, log, *listed = part.split(".")
    version = int(offset) - 1
    timelines = [each for each in zip(listed[::2], listed[1::2], strict=True) if not _NOTE.match(each[0])] or [
        (log, "0")
    ]
    # The oldest timeline that is listed has inherited all earlier records.
    name = next((name for name, first in reversed(timelines) if int(first) <= version), timelines[0][0])
    return f"{name.partition('-')[2]}-{version}"


def check_etag(etag: object) -> str:
    """Return the condition of a stream, which must be an entity tag or "new"."""
    if isinstance(etag, str) and re.fullmatch(r"new|[0-9]+-[0-9]+", etag):
        return etag
    remedy = (
        "Pass the etag of a fold, a record or an append, because after a restore a version can match another record."
    )
    raise LogError("INVALID", f'The condition of a stream is an etag or "new", not {etag!r}. {remedy}')
