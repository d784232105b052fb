/**
 * Jobs of every size, from an empty value to one that fills a batch, are rejected. Each must get a dead letter with its
 * whole value, although that letter exceeds the batch limit.
 */
import { utf8 } from '../../../src/client/records/codec.ts';
import { crc32c } from '../../../src/partition/index.ts';
import { encodeRecordBatch } from '../../../src/protocol/index.ts';
import type { SimClient } from '../clients/client-world.ts';
import { retry } from '../clients/operators.ts';
import { SESSION_MS } from '../groups/members.ts';
import { Violation } from '../invariants/view.ts';
import { none, settle, untilOver } from '../queues/settling.ts';
import { SESSION } from '../world/cluster.ts';
import type { Workload } from './workload.ts';

export const SCANS = 'scans';
export const SCAN_LETTERS = 'scans.refused';
const QUEUE = 'check';
const SCANS_MAX = 8;

/** The key names the size of the value, so that any record can be checked by itself. */
const contentOf = (key: string): string => ''.padEnd(Number.parseInt(key, 10), key);

export function isWhole({ key, value }: { readonly key?: string | undefined; readonly value?: string }): boolean {
  return key !== undefined && (value ?? '') === contentOf(key);
}

export async function createScans({ sdk: { admin } }: SimClient): Promise<void> {
  await admin.ensureTopic({ name: SCANS });
  await admin.ensureTopic({ name: SCAN_LETTERS });
  await admin.ensureQueue({ topic: SCANS, name: QUEUE, holdMs: SESSION_MS, deadLetters: SCAN_LETTERS });
}

/**
 * Builds its own batches, so that only the batch limit applies, as for a Kafka producer that compresses.
 * @returns the key, if the append was acknowledged.
 */
export async function appendScan(it: SimClient, id: number): Promise<string | undefined> {
  const keyOf = (bytes: number): string => `${String(bytes).padStart(5, '0')} ${id}`;
  const batchOf = (key: string): Uint8Array =>
    encodeRecordBatch([{ key: Buffer.from(key), value: Buffer.from(contentOf(key)) }], { nowMs: 0, crc32c });
  const { recordBytesMax, batchBytesMax } = SESSION;
  const largest = batchBytesMax - (batchOf(keyOf(batchBytesMax)).length - batchBytesMax);
  const key = keyOf(it.random.pick([0, 0, 1, recordBytesMax, it.random.below(largest), largest, largest]));
  const appender = await it.sdk.topic(SCANS).batchAppender(0).catch(none);
  const offset = await appender?.append(batchOf(key), 1).catch(none);
  appender?.close();
  return offset === undefined ? undefined : key;
}

/** Rejects every job until the signal aborts. */
export async function rejectScans(it: SimClient, signal: AbortSignal): Promise<void> {
  const queue = it.sdk.topic(SCANS, utf8).queue(QUEUE);
  await queue.work((job) => job.reject('unreadable').catch(none), { signal }).closed.catch(none);
}

export const EXTREME_SIZES: Workload = {
  name: 'extreme-sizes',
  chance: 0.04,
  create: () => ({ run }),
};

async function run(it: SimClient): Promise<void> {
  await retry(it, [], () => createScans(it));
  const stop = new AbortController();
  const work = async (): Promise<void> => {
    for (; !stop.signal.aborted; await it.sleep(200)) await rejectScans(it, stop.signal);
  };
  await Promise.all([work(), produceAndCheck(it).finally(() => stop.abort())]);
}

async function produceAndCheck(it: SimClient): Promise<void> {
  const owed = new Set<string | undefined>();
  for (let id = 0; id < SCANS_MAX && !it.world.isOver; await it.sleep(it.random.below(400))) {
    const key = await appendScan(it, id++);
    if (key !== undefined) owed.add(key);
  }
  it.world.done['letter of an extreme size'] = owed.size;
  await untilOver(it);
  let from = { offset: 0 };
  await settle(it, async () => {
    const page = await it.sdk.topic(SCAN_LETTERS, utf8).read({ from }).catch(none);
    if (page !== undefined) from = { offset: page.nextOffset };
    for (const letter of page?.records ?? []) {
      if (!isWhole(letter)) throw new Violation(`the letter at ${SCAN_LETTERS}/0@${letter.offset} lacks its value`);
      owed.delete(letter.key);
    }
    const [missing] = owed;
    return missing && `the job "${missing}" has no letter in ${SCAN_LETTERS}`;
  });
}
