/** Checks the limits of the process (open files, memory, threads) and the version of Node.js. */
import { type Finding, failure, ok, warning } from './finding.ts';

/** A node needs up to 128 files for reads, two per partition and one per connection. */
const OPEN_FILES_MIN = 512;
const OPEN_FILES_GOOD = 4_096;
/** Enough for the default of `limits.connectionsMax`, so that the node does not warn at its start. */
const OPEN_FILES_ADVISED = 65_536;
const MiB = 1024 * 1024;
const MEMORY_GOOD_BYTES = 512 * MiB;
/** Flushes use up to three threads; reads need at least one more. */
const THREADS_MIN = 4;
/** The tested major version. The launcher refuses older versions. */
const NODE_MAJOR = 26;

/** @param softLimit undefined if it is unknown or unlimited. */
export function checkOpenFiles({ softLimit }: { readonly softLimit: number | undefined }): Finding {
  const check = 'open files';
  if (softLimit === undefined) return ok(check, 'no known limit');
  const remedy = `raise the limit (ulimit -n, LimitNOFILE) to ${OPEN_FILES_ADVISED}`;
  const advice = `a node needs two files per partition and one per connection: ${remedy}`;
  if (softLimit < OPEN_FILES_MIN) return failure(check, `at most ${softLimit}`, advice);
  return softLimit < OPEN_FILES_GOOD
    ? warning(check, `at most ${softLimit}`, advice)
    : ok(check, `at most ${softLimit}`);
}

export interface MemoryReadings {
  /** Limit of the cgroup; undefined if there is none. */
  readonly limitBytes: number | undefined;
  /** Maximum heap size of V8. */
  readonly heapLimitBytes: number;
}

export function checkMemory({ limitBytes, heapLimitBytes }: MemoryReadings): Finding {
  const check = 'memory';
  const mebibytes = (bytes: number): string => `${Math.round(bytes / MiB)} MiB`;
  if (limitBytes === undefined) return ok(check, `no limit; heap up to ${mebibytes(heapLimitBytes)}`);
  const found = `limit ${mebibytes(limitBytes)}, heap up to ${mebibytes(heapLimitBytes)}`;
  if (limitBytes < MEMORY_GOOD_BYTES) {
    return warning(
      check,
      found,
      `with less than ${mebibytes(MEMORY_GOOD_BYTES)} the kernel may kill a busy node: raise the limit`,
    );
  }
  if (heapLimitBytes > limitBytes) {
    const advice = 'the kernel may kill the node before V8 collects garbage: set --max-old-space-size below the limit';
    return warning(check, found, advice);
  }
  return ok(check, found);
}

/** Reads the memory limit from the text of memory.max (cgroup 2) or memory.limit_in_bytes (cgroup 1). */
export function memoryLimitOf(text: string | undefined): number | undefined {
  const bytes = Number(text?.trim());
  // In version 1 a number near 2^63 means "no limit".
  return Number.isSafeInteger(bytes) && bytes > 0 ? bytes : undefined;
}

export function checkRuntime({
  version,
  threadPoolSize,
}: {
  readonly version: string;
  /** UV_THREADPOOL_SIZE. The command line sets 12 if it is not set. */
  readonly threadPoolSize: number;
}): Finding[] {
  const major = Number.parseInt(version.slice(1), 10);
  const node =
    major === NODE_MAJOR
      ? ok('node', version)
      : warning('node', version, `logdrive is tested on Node.js ${NODE_MAJOR}`);
  const found = `UV_THREADPOOL_SIZE ${threadPoolSize}`;
  const threads =
    threadPoolSize < THREADS_MIN
      ? warning(
          'threads',
          found,
          `reads wait while flushes use all threads: set at least ${THREADS_MIN}, or unset the variable`,
        )
      : ok('threads', found);
  return [node, threads];
}
