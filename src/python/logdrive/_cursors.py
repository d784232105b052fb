"""Cursors: positions that name their log. Each partition has a part "PARTITION.OFFSET.REST", and "~" joins them."""

import re

from ._errors import LogError

_PART = r"\d+\.\d+\.\d+\.[0-9a-f]{8}-[0-9a-f.-]+"


def partitions_of(cursor: object) -> list[int]:
    if not isinstance(cursor, str) or not re.fullmatch(f"{_PART}(~{_PART})*", cursor):
        raise LogError("INVALID", f"from_ must be the cursor of a record, not {cursor!r}.")
    return [int(part.partition(".")[0]) for part in cursor.split("~")]


def offset_of(cursor: str) -> int:
    """Return the next offset of a stream's cursor, which has only one partition."""
    return int(cursor.split(".", 2)[1])


def moved_back(cursor: str, partition: int | None, offset: int) -> str:
    """Return the cursor of an earlier offset. The cursor of a stream has only one partition."""
    parts = [part.split(".", 2) for part in cursor.split("~")]
    return "~".join(f"{own}.{offset if partition in (None, int(own)) else at}.{rest}" for own, at, rest in parts)
