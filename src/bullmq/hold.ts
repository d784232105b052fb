/**
 * A queue has one `holdMs`, after which the jobs of a dead or blocked process return. No worker may lose a lock early,
 * so it follows the longest `lockDuration` in use. Each worker announces its own in a cell, at its start and hourly.
 */
import { USABLE_SHARE } from './options.ts';
import { describeQueue } from './settings.ts';
import type { Store } from './store.ts';
import { HOUR_MS } from './timing.ts';

/** When each `holdMs` was last announced. */
type Holds = Readonly<Record<string, number>>;

export const HOLD = 'hold';
export const HOLD_MS_MIN = 1_000;
export const ANNOUNCE_MS: number = HOUR_MS;
/** An announcement also outlasts a process that is blocked for the longest `holdMs`. */
const EXPIRY_MS = 3 * HOUR_MS;
/** Times are rounded up to this, so that the workers of a deployment do not compete to write the cell. */
const GRAIN_MS = 60_000;

export async function announceHold(store: Store, lockMs: number): Promise<void> {
  const [ownMs, nowMs] = [Math.max(HOLD_MS_MIN, Math.ceil(lockMs / USABLE_SHARE)), Date.now()];
  const own = [ownMs, Math.ceil(nowMs / GRAIN_MS) * GRAIN_MS];
  const announce = (old: Holds = {}): Holds =>
    Object.fromEntries([...Object.entries(old).filter(([, atMs]) => nowMs - atMs < EXPIRY_MS), own]);
  // A change of the setting can overwrite that of another worker, so both are read again.
  for (;;) {
    const holds = await store.cells.update(HOLD, announce);
    const holdMs = Math.max(...Object.keys(holds!).map(Number));
    if ((await describeQueue(store)).holdMs === holdMs) return;
    await store.queue.set({ holdMs });
  }
}
