/** Bounds TOPIC.state. About once an hour, one of a queue's processes visits every cell. */

import { mapBounded } from '../base/map-bounded.ts';
import { CLAIMS, sweepClaim } from './claims.ts';
import { reviveScheduler, SCHEDULERS } from './schedulers.ts';
import type { Store } from './store.ts';
import { DAY_MS, HOUR_MS } from './timing.ts';

const LAST_VISIT = 'housekeeping';

/** Starts a visit in the background if one is due. */
export function keepHouse(store: Store): void {
  if (Math.abs(Date.now() - store.keptHouseMs) < HOUR_MS) return;
  store.keptHouseMs = Date.now();
  visitCells(store).catch(store.report);
}

async function visitCells(store: Store): Promise<void> {
  const { cells } = store;
  const nowMs = Date.now();
  const last = await cells.read<number>(LAST_VISIT);
  if (Math.abs(nowMs - (last.value ?? 0)) < HOUR_MS || !(await cells.swap(last, nowMs))) return;
  if (last.value === undefined) return;
  await mapBounded(cells.list(), async ({ stream: name, writtenAtMs }) => {
    if (name.startsWith(CLAIMS) && !(await sweepClaim(store, name.slice(CLAIMS.length)))) return;
    if (name.startsWith(SCHEDULERS)) await reviveScheduler(store, name.slice(SCHEDULERS.length));
    const cell = await cells.read(name);
    if (cell.value !== undefined && (cell.records > 1 || nowMs - writtenAtMs > DAY_MS)) await cells.rewrite(cell);
  });
}
