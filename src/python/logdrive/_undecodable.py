"""Skips or parks the records whose values are not JSON.

No parked record is lost: a reader passes a record only after the append of its copy was acknowledged. If the process
dies in between, the next reader parks the record again.
"""

from dataclasses import dataclass
from typing import Literal

from ._errors import LogError, check_text
from ._records import Json, Record, copy_of, to_json
from ._topics import Topics
from ._transport import logger

_HEADERS_MAX = 64


@dataclass(frozen=True, slots=True)
class ParkIn:
    """As `on_undecodable`, this copies each such record to another topic before the reader skips it."""

    topic: str


OnUndecodable = Literal["error", "skip"] | ParkIn


class Screen:
    """Keeps undecodable records from the application."""

    def __init__(self, topics: Topics, target: str | None, group: str | None) -> None:
        self._topics = topics
        self._target = target
        self._group = group

    def accepts(self, record: Record) -> bool:
        try:
            _ = record.value
        except (LogError, RecursionError):
            return False
        return True

    async def pass_over(self, record: Record) -> None:
        """Return when the position may pass the record."""
        where = f"{record.topic}/{record.partition} at {record.offset}"
        if self._target is None:
            logger.warning("Skipped %s, which is not JSON.", where)
            return
        try:
            await self._park(self._target, record)
        except LogError as error:
            message = f'Could not park {where} in "{self._target}": {error.message}'
            details = {"topic": record.topic, "partition": record.partition, "offset": record.offset}
            raise LogError(error.code, message, retriable=error.retriable, details=details) from error
        logger.warning("Parked %s, which is not JSON, in %s.", where, self._target)

    async def _park(self, target: str, record: Record) -> None:
        copy = copy_of(record)
        origin: Json = {"topic": record.topic, "partition": record.partition, "offset": record.offset}
        if self._group is not None:
            origin["group"] = self._group
        if len(copy["headers"]) < _HEADERS_MAX:
            headers = [*copy["headers"], {"key": "logdrive-parked", "value": to_json(origin)}]
            try:
                await self._topics.append_encoded(target, record.key, copy | {"headers": headers})
            except LogError as error:
                # A record at the size limit has no room for its origin.
                if error.code != "TOO_LARGE":
                    raise
            else:
                return
        await self._topics.append_encoded(target, record.key, copy)


def screen_for(topics: Topics, topic: str, option: OnUndecodable, group: str | None = None) -> Screen | None:
    """Return None if the application gets every record."""
    if option in ("error", "skip"):
        return None if option == "error" else Screen(topics, None, group)
    if not isinstance(option, ParkIn):
        raise LogError("INVALID", f'on_undecodable must be "error", "skip" or a ParkIn, not {option!r}.')
    if check_text("The topic of ParkIn", option.topic) == topic:
        raise LogError("INVALID", "ParkIn must name another topic.")
    return Screen(topics, option.topic, group)
