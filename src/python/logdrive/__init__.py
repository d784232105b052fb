"""Python client for logdrive, a durable, replicated log and job queue.

    with logdrive.Client("127.0.0.1:4437") as client:
        images = client.queue("images")
        images.enqueue({"url": url}, key=customer)
        images.work(lambda job: embed(job.value))

`logdrive.aio` has the same calls for asyncio. The package logs to the logger "logdrive".
Its manual is docs/other-languages.md.
"""

from ._batch_runner import Batch
from ._client import Client, Later, Stream
from ._control import WorkerControl
from ._errors import LogError
from ._jobs import Job, Reject, Retry
from ._new_jobs import NewJob
from ._records import EMPTY, NULL, NewRecord, Record, RecordList
from ._streams import Folded, StreamAck
from ._subscription import Subscription
from ._topics import Ack, Enqueued
from ._undecodable import ParkIn
from ._work_queue import Queue

__all__ = [
    "EMPTY",
    "NULL",
    "Ack",
    "Batch",
    "Client",
    "Enqueued",
    "Folded",
    "Job",
    "Later",
    "LogError",
    "NewJob",
    "NewRecord",
    "ParkIn",
    "Queue",
    "Record",
    "RecordList",
    "Reject",
    "Retry",
    "Stream",
    "StreamAck",
    "Subscription",
    "WorkerControl",
]
