/**
 * Copies the records that wait for a topic into the state of the mirror, where they sleep until a promotion. What the
 * source has sent is left out once the copy has it: so some of them may come twice, and none is missing.
 */
import type { Clock } from '../../src/base/env.ts';
import type { Client } from '../../src/client/index.ts';
import { isRefusal } from '../backup/refusal.ts';
import { endedRows, type MirrorState, type WaitingBatch, waitingRows, writeState } from './state.ts';

/** Of a topic. The next ones that are due come first, and the others when these were sent. */
const WAITING_MAX = 100_000;
const BYTES_AT_ONCE = 1024 * 1024;

interface Waiting {
  readonly dueMs: number;
  readonly bytes: number;
  /** When the source did not have it any more. */
  endedAtMs?: number;
}

export class WaitingCopy {
  readonly #clock: Clock;
  readonly #clusterId: string;
  readonly #known = new Map<string, Map<string, Waiting>>();

  constructor(clock: Clock, clusterId: string, state: MirrorState | undefined) {
    this.#clock = clock;
    this.#clusterId = clusterId;
    for (const [topic, rows] of state?.waiting ?? []) {
      this.#known.set(topic, new Map(rows.map(({ id, dueMs, bytes }) => [id, { dueMs, bytes }])));
    }
  }

  /** @param syncedAtMs Everything that the source had appended until then is copied. */
  async follow(source: Client, target: Client, topic: string, syncedAtMs: number): Promise<void> {
    const known = this.#known.get(topic) ?? new Map<string, Waiting>();
    this.#known.set(topic, known);
    const listed = new Set<string>();
    let [hasNew, lastMs] = [false, 0];
    for await (const { id, dueMs } of listWaiting(source, topic, false)) {
      listed.add(id);
      hasNew ||= !known.has(id);
      lastMs = dueMs;
    }
    if (hasNew) await this.#add(source, target, topic, known);
    const isAll = listed.size < WAITING_MAX;
    const ended: string[] = [];
    for (const [id, waiting] of known) {
      if (listed.has(id) || !(isAll || waiting.dueMs < lastMs)) continue;
      waiting.endedAtMs ??= this.#clock.nowMs();
      if (syncedAtMs > waiting.endedAtMs) ended.push(id);
    }
    await writeState(
      target,
      ended.flatMap((id) => endedRows(this.#clusterId, topic, id, known.get(id)!.bytes)),
    );
    for (const id of ended) known.delete(id);
  }

  async #add(source: Client, target: Client, topic: string, known: Map<string, Waiting>): Promise<void> {
    let [added, addedBytes]: [WaitingBatch[], number] = [[], 0];
    const write = async (): Promise<void> => {
      await writeState(
        target,
        added.flatMap((waiting) => waitingRows(this.#clusterId, topic, waiting)),
      );
      for (const { id, dueMs, bytes } of added) known.set(id, { dueMs, bytes });
      [added, addedBytes] = [[], 0];
    };
    for await (const { id, partition, dueMs, batch: text } of listWaiting(source, topic, true)) {
      if (known.has(id)) continue;
      const batch = Buffer.from(text!, 'base64');
      added.push({ id, partition, dueMs, bytes: batch.length, batch });
      addedBytes += batch.length;
      if (addedBytes >= BYTES_AT_ONCE) await write();
    }
    await write();
  }
}

type Listed = ReturnType<Client['admin']['listLater']>;

async function* listWaiting({ admin }: Client, topic: string, batches: boolean): Listed {
  let count = 0;
  try {
    for await (const row of admin.listLater(topic, { batches })) {
      yield row;
      count += 1;
      if (count === WAITING_MAX) return;
    }
  } catch (error) {
    // A source with older nodes has none.
    if (!isRefusal(error, 'UNSUPPORTED')) throw error;
  }
}
