/**
 * Warms up a system with a fixed number of operations. A JIT compiler optimizes code after a number of calls, so a
 * warm-up by time would leave a slower system colder.
 */
import { forEachBelow } from './peers/pace.ts';
import { median } from './statistics.ts';

export const WARM_UP_OPERATIONS = 25_000;
/** The number of operations at the start of a warm-up from which the cold figures are taken. */
export const COLD_OPERATIONS = 1_000;

export interface ColdFigures {
  readonly p50Ms: number;
  readonly perSecond: number;
}

/** Runs the operations in `lanes` parallel loops. */
export async function warmUp(lanes: number, operate: (lane: number) => Promise<unknown>): Promise<ColdFigures> {
  const tookMs: number[] = [];
  const begunMs = performance.now();
  await forEachBelow(COLD_OPERATIONS, lanes, async (_, lane) => {
    const sentMs = performance.now();
    await operate(lane);
    tookMs.push(performance.now() - sentMs);
  });
  const perSecond = (COLD_OPERATIONS * 1_000) / (performance.now() - begunMs);
  await forEachBelow(WARM_UP_OPERATIONS - COLD_OPERATIONS, lanes, (_, lane) => operate(lane));
  return { p50Ms: median(tookMs), perSecond };
}
