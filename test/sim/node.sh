#!/bin/sh
# Runs Node.js with settings that trade memory for simulator throughput. They do not change the history of a seed.
node=${NODE:-node}

# Most objects die young, and the rest at the end of their seed, so full collections can be rare.
flags='--min-semi-space-size=32 --max-semi-space-size=64 --initial-old-space-size=384'
flags="$flags --no-memory-reducer --no-allocation-site-pretenuring"
# Other jobs use the other cores, and later seeds need the code of rare workloads again.
flags="$flags --single-threaded-gc --no-flush-bytecode --use-largepages=silent"

# Without this flag, every 64 MiB of buffers start a full collection.
flags="$flags --external-memory-accounted-in-global-limit"

# Each collection frees thousands of small buffers. glibc keeps them for reuse, on huge pages.
export GLIBC_TUNABLES=glibc.malloc.tcache_count=30000:glibc.malloc.top_pad=67108864:glibc.malloc.hugetlb=1

exec "$node" $flags "$@"
