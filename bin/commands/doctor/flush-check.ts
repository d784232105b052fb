/**
 * Checks how long the disk takes to confirm a write, and whether that is plausible. A flush that returns faster than
 * the medium can write was confirmed by a cache. That is safe only if the cache has its own power supply, which cannot
 * be detected from inside the machine. So the result is a warning, not a failure.
 */
import { type Finding, failure, ok, warning } from './finding.ts';

export type Medium = 'rotational' | 'solid state' | 'virtual' | 'unknown';

export interface FlushTimes {
  readonly count: number;
  readonly p50Ms: number;
  readonly p90Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
  readonly maxMs: number;
}

export interface FlushReadings {
  readonly medium: Medium;
  /** The cache mode that the device reports. 'write back': it has a volatile cache, which a flush must write out. */
  readonly writeCache: 'write back' | 'write through' | undefined;
  /** The times of 4 KiB writes with O_DSYNC, which is how the log is written. */
  readonly durableWrite: FlushTimes;
  /** The times of 4 KiB writes that are followed by fdatasync. */
  readonly writeAndFlush: FlushTimes;
  /** Median of the same write without a flush, ms. */
  readonly plainWriteMs: number;
}

/** Nothing could be written: the disk is full or read-only, or permissions are missing. */
export interface FlushFailure {
  readonly failed: string;
}

/** A median below this many milliseconds is faster than the medium can be. */
const PLAUSIBLE_MS: Readonly<Record<Medium, number>> = {
  // A platter turns in 8.3 ms (7,200/min); the block to be written passes the head half a turn later on average.
  rotational: 1,
  // The fastest drives with a protected cache take about 20 us for a write, and the kernel adds its part.
  'solid state': 0.02,
  // A virtual disk is one of those drives plus two crossings of the hypervisor.
  virtual: 0.04,
  unknown: 0.02,
};
/** A flush that adds less than this much to a write into the page cache does nothing. */
const PLAIN_FACTOR = 2;
/** Every acknowledged append waits for a flush, so users notice a p99 above this. */
const SLOW_P99_MS = 50;

export function checkFlush(readings: FlushReadings | FlushFailure): Finding {
  const check = 'flush';
  if ('failed' in readings) return failure(check, readings.failed, 'a node must write here: remove the reason');
  const { medium, durableWrite, writeAndFlush, plainWriteMs, writeCache } = readings;
  const times = ({ p50Ms, p99Ms, p999Ms }: FlushTimes): string =>
    [p50Ms, p99Ms, p999Ms].map((each) => each.toFixed(3)).join(' / ');
  const cache = writeCache === undefined ? '' : `, device cache ${writeCache}`;
  const found =
    `4 KiB durable in ${times(durableWrite)} ms (p50 / p99 / p99.9) with O_DSYNC, ` +
    `${times(writeAndFlush)} with fdatasync; medium ${medium}${cache}`;
  const fastest = Math.min(durableWrite.p50Ms, writeAndFlush.p50Ms);
  const isEmpty = fastest < PLAIN_FACTOR * plainWriteMs;
  if (fastest < PLAUSIBLE_MS[medium] || isEmpty) {
    const why = isEmpty
      ? `a flush takes no longer than a write without a flush (${plainWriteMs.toFixed(3)} ms)`
      : `a ${medium} medium cannot store data in ${fastest.toFixed(3)} ms`;
    return warning(
      check,
      found,
      `${why}: a cache confirms the writes. Unless it has its own power supply, a power failure loses acknowledged ` +
        'records. Check the cache mode of the hypervisor and the battery of the RAID controller, or test a power failure',
    );
  }
  if (durableWrite.p99Ms > SLOW_P99_MS) {
    const advice = `one append in a hundred waits longer than ${SLOW_P99_MS} ms for the disk; use a faster disk`;
    return warning(check, found, advice);
  }
  return ok(check, found);
}
