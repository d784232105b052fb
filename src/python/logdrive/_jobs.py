"""Jobs, and how the end of a handler becomes a settlement."""

import contextlib
import inspect
import threading
import traceback
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from dataclasses import dataclass
from multiprocessing.pool import AsyncResult
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any, NoReturn

from ._errors import LogError, check_range, milliseconds
from ._new_jobs import PRIORITY_MAX
from ._reasons import capture_error, cause_of, describe_decision, describe_error, shorten
from ._records import Json, Record, portable_copy
from ._transport import logger

_PROGRESS_BYTES_MAX = 1024
_RESULT_BYTES_MAX = 16 * 1024
#: The field of a settlement that says why its result was omitted. The worker logs it, and does not send it.
OMISSION_CAUSE = "omissionCause"
#: The field of a settlement that has the result for a queue without history. It is sent only if a node asks for it.
WITHHELD = "withheld"


class Reject(Exception):
    """Raise this in a handler if the job can never succeed. It becomes a dead letter at once."""


class Retry(Exception):
    """Raise this in a handler to have the job retried after `after_ms`, or with another `priority` from 0 to 31.

    By default, the delay is that of the backoff, and the job keeps its priority.
    """

    #: The default also covers subclasses with their own constructor.
    priority: int | None = None

    def __init__(self, reason: str = "", *, after_ms: float | None = None, priority: int | None = None) -> None:
        super().__init__(reason)
        self.after_ms = None if after_ms is None else milliseconds("after_ms", after_ms, 0)
        if priority is not None:
            check_range("priority", priority, 0, PRIORITY_MAX)
        self.priority = priority

    def __reduce__(self) -> tuple[Any, ...]:
        # By default, unpickling calls the constructor without its keyword.
        return _restore, (type(self), self.args), vars(self)


def _restore(kind: type[Retry], arguments: tuple[object, ...]) -> Retry:
    return kind.__new__(kind, *arguments)


@dataclass(slots=True)
class Reporting:
    """The flags that a worker shares with its handlers, in any thread."""

    has_history: bool
    has_new_progress: bool = False


class Lost(threading.Event):
    """The event `job.lost`. It remembers whether the handler has found it set, and so may have ended early."""

    was_seen = False
    #: False while the lease is only overdue, so that the job may still complete.
    is_final = False
    is_overdue = False

    def set(self) -> None:
        self.is_final = True
        super().set()

    def set_overdue(self, is_overdue: bool) -> None:
        """A renewal clears the event, unless the handler has noticed it or the job is lost for another reason."""
        if not (is_overdue or self.was_seen or self.is_final):
            super().clear()
        # Another thread may have set either flag meanwhile.
        if is_overdue or self.was_seen or self.is_final:
            super().set()
        self.is_overdue = is_overdue

    def is_set(self) -> bool:
        return self._note(super().is_set())

    def wait(self, timeout: float | None = None) -> bool:
        return self._note(super().wait(timeout))

    def _note(self, is_set: bool) -> bool:
        if is_set:
            self.was_seen = True
        return is_set


class Job(Record):
    """A record that a work queue has leased to this worker.

    Attributes:
        id: The same in every delivery of the record, also after a restore or a promotion. Store it with the result to
            handle a record once.
        event_id: As `id`, and no other job of any cluster has it.
        name: The name that the job was enqueued with, or None.
        deliveries: The number of this delivery, from 1.
        is_last_attempt: Whether the job becomes dead if this attempt fails.
        grant: A fencing token that grows with each delivery.
        lost: Set when the job timed out, was canceled, or may have gone to another worker. A handler that notices it
            should return, and its result is ignored. It is never set in another process.
    """

    __slots__ = (
        "_progress",
        "_reporting",
        "_result",
        "deliveries",
        "event_id",
        "grant",
        "id",
        "is_last_attempt",
        "lost",
        "name",
    )
    partition: int

    def __init__(self, topic: str, fields: Json, reporting: Reporting | None = None) -> None:
        super().__init__(topic, fields["partition"], fields)
        self.id: str = fields["id"]
        self.event_id: str = fields["eventId"]
        self.name: str | None = fields.get("name")
        self.deliveries: int = fields["deliveries"]
        self.is_last_attempt: bool = fields["isLastAttempt"]
        self.grant: int = fields["grant"]
        self.lost = Lost()
        # In another process, the queue's setting is unknown. The worker discards a result that is not needed.
        self._reporting = reporting or Reporting(has_history=True)
        self._progress: Json = {}
        self._result: object = None

    def __reduce__(self) -> tuple[Any, ...]:
        # A process pool pickles the job, which an Event does not allow.
        return Job, (self.topic, self._fields)

    def progress(self, value: Any) -> None:
        """Report any JSON value of up to 1 KiB to those who wait for the result. This never blocks.

        From another process, only the last value is sent, when the handler ends.
        """
        self._progress = {"progress": portable_copy(value, _PROGRESS_BYTES_MAX)}
        self._reporting.has_new_progress = True

    def reject(self, reason: str) -> NoReturn:
        """End the handler and make the job a dead letter, by raising `Reject`."""
        raise Reject(reason)

    def _not_json(self) -> Exception:
        return Reject("The value is not JSON.")


Handler = Callable[[Job], object]
#: The argument of a handler: a job, or the batch of a subscription.
type WaitFor[Input] = Callable[[Input, object], Awaitable[object]]

#: Besides awaitables, these results stand for work that is not done yet.
_DEFERRED = (Future, AsyncResult, GeneratorType, AsyncGeneratorType)
_PLAIN = frozenset((type(None), bool, int, float, str, bytes))
#: Deferred work is found inside this many levels of collections. A result may be large, or contain itself.
_NESTING_MAX = 2


async def call_handler[Input](
    handler: Callable[[Input], object], given: Input, wait_for: WaitFor[Input]
) -> tuple[object, BaseException | None]:
    """Call a handler, and wait for the deferred work that it returns. Return the result, or the exception of either."""
    try:
        return await _resolve(given, handler(given), wait_for, _NESTING_MAX), None
    except BaseException as error:
        return None, error


def _is_deferred(value: object) -> bool:
    return type(value) not in _PLAIN and (isinstance(value, _DEFERRED) or inspect.isawaitable(value))


async def _resolve[Input](given: Input, value: object, wait_for: WaitFor[Input], depth: int) -> object:
    """Replace deferred work with its result, also inside collections."""
    if _is_deferred(value):
        result = await wait_for(given, value)
        # Awaiting the model of some ORMs returns that model.
        return result if result is value else await _resolve(given, result, wait_for, _NESTING_MAX)
    if depth == 0 or not isinstance(value, (list, tuple, set, dict)):
        return value
    if isinstance(value, dict):
        # The keys are futures in the usual argument of `as_completed()`.
        for key in filter(_is_deferred, list(value)):
            await _resolve(given, key, wait_for, 0)
        return {key: await _resolve(given, item, wait_for, depth - 1) for key, item in list(value.items())}
    return [item if type(item) in _PLAIN else await _resolve(given, item, wait_for, depth - 1) for item in list(value)]


def progress_of(job: Job) -> Json:
    """Return the field that reports a job's latest progress, if it has any."""
    return job._progress


def result_of(job: Job, settlement: Json) -> object:
    """Return what a handler has returned. From another process, only a result that can be stored arrives."""
    return settlement.get("result") if job._result is None else job._result


def settle(job: Job, result: object, error: BaseException | None) -> Json:
    """Return the settlement of a handler that has ended. A result that cannot be stored does not fail the job."""
    if error is not None:
        return job._progress | settle_failure(job, error)
    job._result = result
    if result is None:
        return job._progress
    return job._progress | (result_fields(result) if job._reporting.has_history else {WITHHELD: result})


def result_fields(result: object) -> Json:
    """Return the fields of a settlement that carry a result, or the reason for its omission."""
    try:
        return {"result": portable_copy(result, _RESULT_BYTES_MAX)}
    except Exception as refusal:
        cause = refusal.message if isinstance(refusal, LogError) else type(refusal).__name__
        is_large = isinstance(refusal, LogError) and refusal.code == "TOO_LARGE"
        return {"resultOmitted": "too large" if is_large else "not JSON", OMISSION_CAUSE: cause}


def unfinished(result: object) -> TypeError:
    """Return the error for deferred work that the worker cannot wait for."""
    if isinstance(result, CoroutineType):
        result.close()
    advice = " Use logdrive.aio." if inspect.isawaitable(result) else ""
    return TypeError(f"The handler returned a {type(result).__name__}, so its work was not done.{advice}")


def settle_failure(job: Job, error: BaseException) -> Json:
    """Log a failure and return the settlement that reports it to the cluster. This never raises."""
    how: Json = {"how": "retry"}
    try:
        decision = _decision_in(error)
        if decision is None:
            settlement = {**how, "reason": describe_error(error), "error": capture_error(error)}
            logger.error("Job %s of %s failed in delivery %d.", job.id, job.topic, job.deliveries, exc_info=error)
            return settlement
        how = how | _wishes_of(decision) if isinstance(decision, Retry) else {"how": "reject"}
        settlement = {**how, "reason": describe_decision(decision), "error": capture_error(error)}
        message = "Job %s of %s ended in delivery %d with %r."
        logger.warning(message, job.id, job.topic, job.deliveries, decision, exc_info=cause_of(decision))
        return settlement
    except BaseException:
        # Formatting and logging call the application's code: `__str__`, `__getattr__`, and log filters.
        headline, frames = type(error).__name__, ""
        with contextlib.suppress(BaseException):
            frames = "".join(traceback.format_tb(error.__traceback__)[1:])
            headline += f": {error}"
        with contextlib.suppress(BaseException):
            message = "Job %s of %s failed in delivery %d with %s\n%s"
            logger.error(message, job.id, job.topic, job.deliveries, headline, frames)
        return {**how, "reason": shorten(f"{headline}\n{frames}")}


def _wishes_of(retry: Retry) -> Json:
    wishes = {"afterMs": retry.after_ms, "priority": retry.priority}
    return {name: value for name, value in wishes.items() if value is not None}


def _decision_in(error: Any) -> Reject | Retry | None:
    """Return the handler's decision. In a group of nothing but decisions, `Reject` wins, and then the longest delay."""
    if not isinstance(error, BaseExceptionGroup):
        return error if isinstance(error, (Reject, Retry)) else None
    decisions = [_decision_in(member) for member in error.exceptions]
    if None in decisions:
        return None
    return max(
        decisions, key=lambda decision: (decision.after_ms or 0) if isinstance(decision, Retry) else float("inf")
    )
