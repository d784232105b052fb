"""Schedules that the cluster runs itself."""

from collections.abc import AsyncIterator
from typing import Any

from .._records import Json
from .._schedules import Missed, change, delete, describe, page, store
from .._transport import Transport


class ScheduleCalls:
    """The methods of `Client` for stored schedules. They return schedules as the HTTP API describes them."""

    _transport: Transport

    async def store_schedule(
        self,
        name: str,
        topic: str,
        value: Any,
        *,
        cron: str | None = None,
        every_ms: int | None = None,
        time_zone: str = "UTC",
        missed: Missed = "one",
        max_runs: int | None = None,
    ) -> Json:
        """See `logdrive.Client.store_schedule`."""
        fields = {"cron": cron, "everyMs": every_ms, "timeZone": time_zone, "missed": missed, "maxRuns": max_runs}
        return await store(self._transport, name, topic, value, fields)

    async def describe_schedule(self, name: str) -> Json:
        """Return a stored schedule, or fail with NOT_FOUND."""
        return await describe(self._transport, name)

    async def list_schedules(self, *, topic: str | None = None, prefix: str = "") -> AsyncIterator[Json]:
        """Yield the stored schedules by name."""
        after = None
        while True:
            found = await page(self._transport, topic, prefix, after)
            for schedule in found["schedules"]:
                yield schedule
            if (after := found.get("next")) is None:
                return

    async def pause_schedule(self, name: str) -> Json:
        """Start no more runs of a stored schedule."""
        return await change(self._transport, name, "pause")

    async def resume_schedule(self, name: str) -> Json:
        """Resume a stored schedule, and skip the runs of its pause."""
        return await change(self._transport, name, "resume")

    async def run_schedule(self, name: str) -> Json:
        """Start an extra run of a stored schedule, or retry its failing run."""
        return await change(self._transport, name, "run")

    async def delete_schedule(self, name: str) -> None:
        """Delete a stored schedule, or fail with NOT_FOUND."""
        await delete(self._transport, name)
