"""Jobs, and how the end of a handler becomes a settlement."""

import threading
import traceback
from collections.abc import Callable
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any, NoReturn

from ._errors import check_range
from ._records import Json, Record
from ._transport import logger

#: Nodes refuse a longer reason. They count UTF-16 code units, as JavaScript does.
_REASON_UNITS_MAX = 1_000
_SUMMARY_UNITS_MAX = 300


class Reject(Exception):
    """Raise this in a handler if the job can never succeed. It becomes a dead letter at once."""


class Retry(Exception):
    """Raise this in a handler to have the job retried after `after_ms` instead of the queue's backoff."""

    def __init__(self, reason: str = "", *, after_ms: int) -> None:
        check_range("after_ms", after_ms, 0, 2**53 - 1)
        super().__init__(reason)
        self.after_ms = after_ms


class Job(Record):
    """A record that a work queue has leased to this worker.

    Attributes:
        id: The same in every delivery of the record. Store it with the result to handle a record once.
        deliveries: The number of this delivery, from 1.
        grant: A fencing token that grows with each delivery.
        lost: Set when the job timed out, was canceled or went to another worker. The handler's result is then ignored.
            It is never set in another process.
    """

    __slots__ = ("deliveries", "grant", "id", "lost")
    partition: int

    def __init__(self, topic: str, fields: Json) -> None:
        super().__init__(topic, fields["partition"], fields)
        self.id: str = fields["id"]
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


def run_handler(handler: Handler, job: Job) -> Json:
    """Run a handler and return its settlement. In a process pool this runs in the child, which has the traceback."""
    try:
        result = handler(job)
        if isinstance(result, (CoroutineType, GeneratorType, AsyncGeneratorType)):
            raise TypeError("The handler returned a coroutine or generator, so its work was not done.")
    except BaseException as error:
        return settle_failure(job, error)
    return {}


def settle_failure(job: Job, error: BaseException) -> Json:
    """Log a failure and return the settlement that reports it to the cluster."""
    if isinstance(error, (Reject, Retry)):
        logger.warning("Job %s of %s ended in delivery %d with %r.", job.id, job.topic, job.deliveries, error)
        reason = _head(_well_formed(str(error) or type(error).__name__), _REASON_UNITS_MAX)
        how = {"how": "retry", "afterMs": error.after_ms} if isinstance(error, Retry) else {"how": "reject"}
        return {**how, "reason": reason}
    logger.error("Job %s of %s failed in delivery %d.", job.id, job.topic, job.deliveries, exc_info=error)
    return {"how": "retry", **describe_error(error)}


def describe_error(error: BaseException) -> Json:
    """Return the fields of a settlement that describe an exception.

    The reason starts with type and message, because lists of jobs show only its beginning. The traceback follows. If it
    does not fit, its end is kept, where the innermost frames are.
    """
    summary = _well_formed("".join(traceback.format_exception_only(error)).strip())
    stack = _well_formed("".join(traceback.format_exception(error))).strip()
    head = _head(summary, _SUMMARY_UNITS_MAX) + "\n"
    # A long message at the end of the traceback would crowd out the frames.
    if stack.endswith(summary):
        stack = stack.removesuffix(summary) + _head(summary, _SUMMARY_UNITS_MAX)
    room = _REASON_UNITS_MAX - _units(head)
    if _units(stack) > room:
        stack = "…" + _head(stack[::-1], room - 1)[::-1]
    return {"reason": head + stack}


def _well_formed(text: str) -> str:
    return text.encode(errors="backslashreplace").decode()


def _units(text: str) -> int:
    return len(text.encode("utf-16-le")) // 2


def _head(text: str, units: int) -> str:
    return text[:units].encode("utf-16-le")[: 2 * units].decode("utf-16-le", errors="ignore")
