"""Maps keys to partitions exactly as src/protocol/key-partition.ts does."""

import struct
from functools import lru_cache

_MULTIPLIER = 0x5BD1E995
_MASK = 0xFFFFFFFF


def murmur2(data: bytes) -> int:
    """Return Kafka's variant of the 32-bit Murmur2 hash, unsigned."""
    blocks, rest = divmod(len(data), 4)
    state = 0x9747B28C ^ len(data)
    for block in struct.unpack_from(f"<{blocks}I", data):
        mixed = block * _MULTIPLIER & _MASK
        state = (state * _MULTIPLIER ^ (mixed ^ mixed >> 24) * _MULTIPLIER) & _MASK
    if rest:
        state = (state ^ int.from_bytes(data[-rest:], "little")) * _MULTIPLIER & _MASK
    state = (state ^ state >> 13) * _MULTIPLIER & _MASK
    return state ^ state >> 15


@lru_cache(maxsize=1024)
def partition_of_key(key: str | bytes, partitions: int) -> int:
    """Return the partition of a key in a topic with this many partitions."""
    # A string with a lone surrogate is refused later, when the request is encoded.
    data = key.encode(errors="surrogatepass") if isinstance(key, str) else key
    return (murmur2(data) & 0x7FFFFFFF) % partitions
