"""The client for asyncio. It needs the extra `logdrive[aio]`.

    async with logdrive.aio.Client("127.0.0.1:4437") as client:
        await client.append("images", {"url": url}, key=customer)
        await client.work("images", "embed", embed)

Records, jobs and exceptions are those of `logdrive`.
"""

try:
    from ._client import Client, Later, Stream
except ModuleNotFoundError as error:
    raise ModuleNotFoundError(f"{error}. Install logdrive with the extra [aio].", name=error.name) from error
from ._subscription import Subscription

__all__ = ["Client", "Later", "Stream", "Subscription"]
