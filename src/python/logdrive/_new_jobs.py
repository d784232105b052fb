"""The options of a job, and their JSON form. The checks are those of src/protocol/job-options.ts."""

import math
import time
import warnings
from collections.abc import Iterable, Sequence
from dataclasses import KW_ONLY, dataclass
from datetime import datetime
from typing import Any, NamedTuple

from ._errors import LogError, check_range, check_text, milliseconds
from ._records import Headers, Json, Key, NewRecord, check_batch, encode_record, to_json_bytes

PRIORITY_MAX = 31
_DAY_MS = 86_400_000
_DELAY_MS_MAX = 3_653 * _DAY_MS
_BACKOFF_MS_MAX = 90 * _DAY_MS
#: A node would read an earlier time, which is before March 1973, as seconds.
_AT_MS_MIN = 10**11
_DELIVERIES_MAX = 1_000_000
_BACKOFFS_MAX = 32
_NAME_BYTES_MAX = 512
_JOBS_MAX = 1_000


@dataclass(frozen=True, slots=True)
class NewJob:
    """An item of `Client.enqueue_batch`. Its fields are the arguments of `Client.enqueue`."""

    value: Any
    _: KW_ONLY
    key: Key | None = None
    headers: Headers | None = None
    name: str | None = None
    keep_name_ms: float | None = None
    replace: bool = False
    after_ms: float = 0
    at: datetime | None = None
    priority: int = 0
    max_deliveries: int | None = None
    backoff_ms: Sequence[float] | None = None


class EncodedJob(NamedTuple):
    #: Selects the partition: the job's key, or else its name.
    routing_key: Key | None
    record: Json
    #: The options that have an effect, under their names in the HTTP API.
    options: Json


def encode_job(job: NewJob) -> EncodedJob:
    record = encode_record(job.value, job.key, job.headers)
    options = _naming(job) | _delay(job) | _retries(job)
    check_range("priority", job.priority, 0, PRIORITY_MAX)
    if job.priority:
        options["priority"] = job.priority
    return EncodedJob(job.name if job.key is None else job.key, record, options)


def encode_jobs(jobs: Iterable[Any]) -> list[EncodedJob]:
    """Check a whole list. An item that is neither a `NewJob` nor a `NewRecord` is the value of a job."""
    check_batch(jobs, "enqueue_batch")
    items = list(jobs)
    if len(items) > _JOBS_MAX:
        raise LogError("TOO_LARGE", f"enqueue_batch() takes at most {_JOBS_MAX} jobs, not {len(items)}.")
    encoded = []
    for index, item in enumerate(items):
        try:
            job = encode_job(job_of(item))
            # Otherwise a lone surrogate would be found only when its partition's turn has come.
            to_json_bytes(job.record)
        except LogError as error:
            raise about_job(index, error) from error
        encoded.append(job)
    return encoded


def about_job(index: int, error: LogError) -> LogError:
    """Return the error with the index of the job that has caused it."""
    message, details = f"Job {index} of the list: {error.message}", error.details | {"records": str(index)}
    return LogError(error.code, message, outcome=error.outcome, retriable=error.retriable, details=details)


def job_of(item: Any) -> NewJob:
    if isinstance(item, NewRecord):
        return NewJob(item.value, key=item.key, headers=item.headers)
    return item if isinstance(item, NewJob) else NewJob(item)


def _naming(job: NewJob) -> Json:
    if job.name is None:
        if job.replace or job.keep_name_ms is not None:
            raise LogError("INVALID", f"{'replace' if job.replace else 'keep_name_ms'} needs the name of a job.")
        return {}
    _check_size("The name of a job", check_text("name", job.name))
    if job.key is not None:
        _check_size("The key of a named job", job.key)
    options: Json = {"name": job.name}
    if job.keep_name_ms is not None:
        options["keepNameMs"] = milliseconds("keep_name_ms", job.keep_name_ms, 0, _DELAY_MS_MAX)
    if job.replace:
        options["replace"] = True
    return options


def _check_size(what: str, content: Key) -> None:
    try:
        size = len(content.encode() if isinstance(content, str) else content)
    except UnicodeEncodeError as error:
        raise LogError("INVALID", f"{what} contains a lone surrogate, which UTF-8 cannot represent.") from error
    if not 1 <= size <= _NAME_BYTES_MAX:
        raise LogError("INVALID", f"{what} has 1 to {_NAME_BYTES_MAX} bytes, not {size}.")


def _delay(job: NewJob) -> Json:
    if job.at is None:
        is_past = isinstance(job.after_ms, (int, float)) and -math.inf < job.after_ms < 0
        after_ms = 0 if is_past else milliseconds("after_ms", job.after_ms, 0, _DELAY_MS_MAX)
        return {"afterMs": after_ms} if after_ms else {}
    if job.after_ms or not isinstance(job.at, datetime):
        raise LogError("INVALID", "A job takes either after_ms or at, a datetime.")
    if job.at.utcoffset() is None:
        # The frames are this one, encode_job(), and the method of the client.
        warnings.warn("at has no time zone, and is read as local time. Give it a tzinfo.", stacklevel=4)
    at_ms = math.ceil(job.at.timestamp() * 1000)
    if at_ms > time.time() * 1000 + _DELAY_MS_MAX:
        raise LogError("INVALID", f"A job is delayed by at most ten years, and at is {job.at.isoformat()}.")
    return {"at": at_ms} if at_ms >= _AT_MS_MIN else {}


def _retries(job: NewJob) -> Json:
    options: Json = {}
    if job.max_deliveries is not None:
        check_range("max_deliveries", job.max_deliveries, 1, _DELIVERIES_MAX)
        options["maxDeliveries"] = job.max_deliveries
    if (delays := job.backoff_ms) is not None:
        if not isinstance(delays, (list, tuple, range)) or not 1 <= len(delays) <= _BACKOFFS_MAX:
            raise LogError("INVALID", f"backoff_ms is a list of 1 to {_BACKOFFS_MAX} delays.")
        options["backoffMs"] = [milliseconds("Each delay of backoff_ms", ms, 0, _BACKOFF_MS_MAX) for ms in delays]
    return options
