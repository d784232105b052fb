/**
 * Measures the used fraction of V8's heap limit or of the container's memory limit. The process ends at either.
 *
 * The container also pays for memory that V8 does not report as used: code, stacks, TLS state and free heap pages. The
 * resident size includes it, but stays high after memory is freed, and would keep an idle node shedding load. So the
 * difference counts only up to a limit.
 */
import { freemem } from 'node:os';
import { getHeapStatistics } from 'node:v8';

const UNREPORTED_BYTES_MAX = 96 * 1024 * 1024;
/** The same limit as a fraction of a small container. */
const UNREPORTED_SHARE_MAX = 0.4;
/** Above this fraction of a container, the node sheds load (broker/nodes/shedding.ts). */
const USABLE_SHARE = 0.8;

export function memoryGauge(): () => number {
  const containerBytes = process.constrainedMemory() || Number.POSITIVE_INFINITY;
  const unreportedMax = Math.min(UNREPORTED_BYTES_MAX, UNREPORTED_SHARE_MAX * containerBytes);
  return () => {
    const { used_heap_size: heap, external_memory: buffers, heap_size_limit: heapLimit } = getHeapStatistics();
    const reported = heap + buffers;
    const used = Math.min(Math.max(reported, residentBytes()), reported + unreportedMax);
    return Math.max(heap / heapLimit, used / containerBytes);
  };
}

/** The memory that background work may take: a third of what the container or the machine has left. */
export function spareMemoryBytes(): number {
  const containerBytes = process.constrainedMemory() || Number.POSITIVE_INFINITY;
  return Math.min(USABLE_SHARE * containerBytes - residentBytes(), freemem()) / 3;
}

/** Undefined while the process has no free file descriptor, which the reading needs. */
export function readResidentBytes(): number | undefined {
  try {
    return process.memoryUsage.rss();
  } catch {
    return undefined;
  }
}

/** The peak needs no file descriptor, and is an upper bound. */
function residentBytes(): number {
  return readResidentBytes() ?? process.resourceUsage().maxRSS * 1024;
}
