/** Hours and days pass: all wall clocks move ahead together. */
import type { SimClient } from '../clients/client-world.ts';
import { EPOCH_MS } from '../world/process.ts';
import type { Scheduler } from '../world/scheduler.ts';

export const MINUTE_MS = 60_000;
export const HOUR_MS = 3_600_000;

const SKIPS_MS = [20_000, MINUTE_MS, 7 * MINUTE_MS, 7 * MINUTE_MS, 2 * HOUR_MS, 2 * HOUR_MS, 26 * HOUR_MS];
/** Stays well below the six days after which an operator has to decide about a delivery with an unknown outcome. */
const SKIPPED_MS_MAX = 60 * HOUR_MS;

/** The time that a correct wall clock shows. */
export function trueTimeMs({ nowMs, skippedMs }: Scheduler): number {
  return EPOCH_MS + Math.floor(nowMs + skippedMs);
}

/** Skips time at random moments until the faults end. */
export async function skipTime(it: SimClient): Promise<void> {
  const { world, random } = it;
  const { scheduler } = it.process;
  for (;;) {
    await it.sleep(random.below(2_000));
    if (world.isHealed) return;
    const ms = random.pick(SKIPS_MS);
    if (scheduler.skippedMs + ms > SKIPPED_MS_MAX) continue;
    scheduler.skippedMs += ms;
    it.count('time skipped');
  }
}
