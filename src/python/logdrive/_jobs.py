"""Jobs, and how the end of a handler becomes a settlement."""

import builtins
import contextlib
import inspect
import threading
import traceback
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from multiprocessing.pool import AsyncResult
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any, NoReturn

from ._errors import milliseconds
from ._reasons import capture_error, cause_of, describe_decision, describe_error, shorten
from ._records import Json, Record
from ._transport import logger


class Reject(Exception):
    """Raise this in a handler if the job can never succeed. It becomes a dead letter at once."""


class Retry(Exception):
    """Raise this in a handler to have the job retried after `after_ms` instead of the queue's backoff."""

    def __init__(self, reason: str = "", *, after_ms: float) -> None:
        super().__init__(reason)
        self.after_ms = milliseconds("after_ms", after_ms, 0)

    def __reduce__(self) -> tuple[Any, ...]:
        # By default, unpickling calls the constructor without its keyword.
        return _restore, (type(self), self.args), vars(self)


def _restore(kind: type[Retry], arguments: tuple[object, ...]) -> Retry:
    return kind.__new__(kind, *arguments)


class Job(Record):
    """A record that a work queue has leased to this worker.

    Attributes:
        id: The same in every delivery of the record, also after a restore or a promotion. Store it with the result to
            handle a record once.
        event_id: As `id`, and no other job of any cluster has it. None if the node is older than 0.4.0.
        deliveries: The number of this delivery, from 1.
        grant: A fencing token that grows with each delivery.
        lost: Set when the job timed out, was canceled or went to another worker. The handler's result is then ignored.
            It is never set in another process.
    """

    __slots__ = ("deliveries", "event_id", "grant", "id", "lost")
    partition: int

    def __init__(self, topic: str, fields: Json) -> None:
        super().__init__(topic, fields["partition"], fields)
        self.id: str = fields["id"]
        self.event_id: str | None = fields.get("eventId")
        self.deliveries: int = fields["deliveries"]
        self.grant: int = fields["grant"]
        self.lost = threading.Event()

    def __reduce__(self) -> tuple[Any, ...]:
        # A process pool pickles the job, which an Event does not allow.
        return Job, (self.topic, self._fields)

    def reject(self, reason: str) -> NoReturn:
        """End the handler and make the job a dead letter, by raising `Reject`."""
        raise Reject(reason)

    def _not_json(self) -> Exception:
        return Reject("The value is not JSON.")


Handler = Callable[[Job], object]

#: Besides awaitables, these results stand for work that is not done yet.
_DEFERRED = (Future, AsyncResult, GeneratorType, AsyncGeneratorType)
#: Python 3.10 has no exception groups.
_GROUP: Any = getattr(builtins, "BaseExceptionGroup", ())


async def call_handler(
    handler: Handler, job: Job, wait_for: Callable[[Job, object], Awaitable[object]]
) -> BaseException | None:
    """Call a handler, wait for the deferred work that it returns, and return the exception of either."""
    try:
        results = [handler(job)]
        while results:
            result = results.pop()
            for item in list(result) if isinstance(result, (list, tuple, set)) else [result]:
                if item is not None and (isinstance(item, _DEFERRED) or inspect.isawaitable(item)):
                    results.append(await wait_for(job, item))
    except BaseException as error:
        return error
    return None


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
        how = {**how, "afterMs": decision.after_ms} if isinstance(decision, Retry) else {"how": "reject"}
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


def _decision_in(error: Any) -> Reject | Retry | None:
    """Return the handler's decision. In a group of nothing but decisions, `Reject` wins, and then the longest delay."""
    if not isinstance(error, _GROUP):
        return error if isinstance(error, (Reject, Retry)) else None
    decisions = [_decision_in(member) for member in error.exceptions]
    if None in decisions:
        return None
    return max(decisions, key=lambda decision: decision.after_ms if isinstance(decision, Retry) else float("inf"))
