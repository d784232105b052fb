"""Jobs, and how the end of a handler becomes a settlement."""

import threading
from collections.abc import Callable
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any, NoReturn

from ._errors import check_range
from ._reasons import capture_error, cause_of, describe_decision, describe_error
from ._records import Json, Record
from ._transport import logger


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
        message = "Job %s of %s ended in delivery %d with %r."
        logger.warning(message, job.id, job.topic, job.deliveries, error, exc_info=cause_of(error))
        how = {"how": "retry", "afterMs": error.after_ms} if isinstance(error, Retry) else {"how": "reject"}
        return {**how, "reason": describe_decision(error), "error": capture_error(error)}
    logger.error("Job %s of %s failed in delivery %d.", job.id, job.topic, job.deliveries, exc_info=error)
    return {"how": "retry", "reason": describe_error(error), "error": capture_error(error)}
