/**
 * A queue has one `holdMs`, after which the jobs of a dead or blocked process return. No worker may lose a lock early,
 * so that is the longest `lockDuration` in use. Each worker announces its own in a cell, at its start and then hourly.
 */
import { describeQueue } from './settings.ts';
import type { Store } from './store.ts';
import { HOUR_MS } from './timing.ts';

interface Hold {
  readonly holdMs: number;
  readonly announcedMs: number;
}

export const HOLD = 'hold';
export const HOLD_MS_MIN = 1_000;
export const ANNOUNCE_MS: number = HOUR_MS;
/** An announcement also outlasts a process that is blocked for the longest `holdMs`. */
const EXPIRY_MS = 3 * HOUR_MS;

export async function announceHold(store: Store, lockMs: number): Promise<void> {
  const own = { holdMs: Math.max(HOLD_MS_MIN, Math.min(lockMs, HOUR_MS)), announcedMs: Date.now() };
  const longer = (old: Hold = own): Hold =>
    old.holdMs > own.holdMs && own.announcedMs - old.announcedMs < EXPIRY_MS ? old : own;
  // A change of the setting can overwrite that of another worker, so both are read again.
  for (;;) {
    const { holdMs } = (await store.cells.update(HOLD, longer))!;
    if ((await describeQueue(store)).holdMs === holdMs) return;
    await store.queue.set({ holdMs });
  }
}
