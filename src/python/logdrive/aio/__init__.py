"""The client for asyncio. It needs the extra `logdrive[aio]`.

    async with logdrive.aio.Client("127.0.0.1:4437") as client:
        images = await client.queue("images")
        await images.enqueue({"url": url}, key=customer)
        await images.work(embed)

Records, jobs and exceptions are those of `logdrive`.
"""

try:
    from ._client import Client, Later, Stream
except ModuleNotFoundError as error:
    raise ModuleNotFoundError(f"{error}. Install logdrive with the extra [aio].", name=error.name) from error
from ._subscription import Subscription
from ._work_queue import Queue

__all__ = ["Client", "Later", "Queue", "Stream", "Subscription"]
