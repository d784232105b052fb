/** About once an hour, one of a queue's processes bounds TOPIC.state and TOPIC.dead. */

import { mapBounded } from '../base/map-bounded.ts';
import type { LogRecord } from '../client/index.ts';
import { CLAIMS, sweepClaim } from './claims.ts';
import { LETTERS_MS } from './expiry.ts';
import { isFinished, statusOf } from './lookup.ts';
import { reviveScheduler, SCHEDULERS } from './schedulers.ts';
import type { Store } from './store.ts';
import { DAY_MS, HOUR_MS } from './timing.ts';

const LAST_VISIT = 'housekeeping';
const LETTER_HEADER = 'logdrive-dead';

/** Starts a visit in the background if one is due. */
export function keepHouse(store: Store): void {
  if (Math.abs(Date.now() - store.keptHouseMs) < HOUR_MS) return;
  store.keptHouseMs = Date.now();
  visit(store).catch(store.report);
}

async function visit(store: Store): Promise<void> {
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
  await trimLetters(store);
}

/** Trims the old dead letters up to the first whose job is still failed, or is being retried. */
async function trimLetters(store: Store): Promise<void> {
  const letters = store.client.topic(`${store.topic}.dead`);
  for (;;) {
    const { records } = await letters.read({ from: 'earliest' });
    const old = records.filter(({ timestamp, appendTime = timestamp }) => Date.now() - appendTime > LETTERS_MS);
    let end: number | undefined;
    for (const record of old) {
      const job = jobOf(record);
      const status = job === undefined ? undefined : await statusOf(store, { job });
      if (status === undefined || !isFinished(status)) break;
      end = record.offset + 1;
    }
    if (end === undefined) return;
    await store.client.admin.trim(letters.name, end);
  }
}

function jobOf({ headers }: LogRecord<Uint8Array>): string | undefined {
  const header = headers.findLast(({ key }) => key === LETTER_HEADER);
  return header && JSON.parse(new TextDecoder().decode(header.value)).origin;
}
