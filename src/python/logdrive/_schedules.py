"""Schedules that the cluster runs itself."""

from collections.abc import Iterator
from typing import Any, Literal

from ._blocking import run
from ._new_jobs import encode_job, job_of
from ._records import Json
from ._transport import Request, Transport, route

Missed = Literal["one", "all", "none"]
_PAGE = 1_000


async def store(transport: Transport, name: str, topic: str, value: Any, fields: Json) -> Json:
    job = encode_job(job_of(value))
    body = {field: given for field, given in fields.items() if given is not None}
    body |= {"topic": topic, "record": job.record | job.options}
    schedule: Json = await transport.send(Request("PUT", route("schedules", name), body, idempotent=True))
    return schedule


async def describe(transport: Transport, name: str) -> Json:
    schedule: Json = await transport.send(Request("GET", route("schedules", name)))
    return schedule


async def page(transport: Transport, topic: str | None, prefix: str, after: str | None) -> Json:
    path = route("schedules", topic=topic, prefix=prefix or None, max=_PAGE, after=after)
    found: Json = await transport.send(Request("GET", path))
    return found


async def change(transport: Transport, name: str, action: Literal["pause", "resume", "run"]) -> Json:
    schedule: Json = await transport.send(Request("POST", route("schedules", name, action), idempotent=action != "run"))
    return schedule


async def delete(transport: Transport, name: str) -> None:
    await transport.send(Request("DELETE", route("schedules", name)))


class ScheduleCalls:
    """The methods of `Client` for stored schedules. They return schedules as the HTTP API describes them."""

    _transport: Transport

    def store_schedule(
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
        """Create or replace a schedule whose record the cluster appends, with the permissions of this client's user.

        `value` may be a `NewJob` with a key, headers and options. Pass either `cron` or `every_ms`. A replacement keeps
        the count of runs and a pause.
        """
        fields = {"cron": cron, "everyMs": every_ms, "timeZone": time_zone, "missed": missed, "maxRuns": max_runs}
        return run(store(self._transport, name, topic, value, fields))

    def describe_schedule(self, name: str) -> Json:
        """Return a stored schedule, or fail with NOT_FOUND."""
        return run(describe(self._transport, name))

    def list_schedules(self, *, topic: str | None = None, prefix: str = "") -> Iterator[Json]:
        """Yield the stored schedules by name."""
        after = None
        while True:
            found = run(page(self._transport, topic, prefix, after))
            yield from found["schedules"]
            if (after := found.get("next")) is None:
                return

    def pause_schedule(self, name: str) -> Json:
        """Start no more runs of a stored schedule."""
        return run(change(self._transport, name, "pause"))

    def resume_schedule(self, name: str) -> Json:
        """Resume a stored schedule, and skip the runs of its pause."""
        return run(change(self._transport, name, "resume"))

    def run_schedule(self, name: str) -> Json:
        """Start an extra run of a stored schedule, or retry its failing run."""
        return run(change(self._transport, name, "run"))

    def delete_schedule(self, name: str) -> None:
        """Delete a stored schedule, or fail with NOT_FOUND."""
        run(delete(self._transport, name))
