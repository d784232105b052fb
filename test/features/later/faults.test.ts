/**
 * Delayed records while nodes end and start: each acknowledged one comes once, not before its time, in due order, and
 * a cancelled one never.
 */
// @module-tag slow
import { afterEach, expect, test } from 'vitest';
import type { AppendResult } from '../../../src/api/index.ts';
import { decodeRecords, LogError } from '../../../src/protocol/index.ts';
import { THREE } from '../../broker/support/clients.ts';
import { crashAll, endLater } from '../../broker/support/endings.ts';
import { SimCluster } from '../../broker/support/sim-cluster.ts';
import { Prng } from '../../raft/support/prng.ts';
import { amount, firstSeed } from '../../support/amount.ts';
import { cancel, later } from './support/later.ts';

afterEach(crashAll);

interface Wanted {
  readonly value: string;
  readonly partition: number;
  ack: AppendResult | undefined;
  /** 'perhaps': nobody knows whether it was accepted, or cancelled. */
  fate: 'comes' | 'never' | 'perhaps';
}

interface Found {
  readonly value: string;
  readonly appendTimeMs: number;
}

const PARTITIONS = 2;

async function found(cluster: SimCluster, partition: number): Promise<readonly Found[]> {
  const all: Found[] = [];
  for (let offset = 0; ;) {
    const start = { kind: 'offset', offset } as const;
    const request = { topic: { name: 'orders' }, partition, start, bytesMax: 1e6, waitMs: 0 } as const;
    const page = await cluster.wait(cluster.broker('n1').read({ ...request, level: 'linearizable' }));
    if (page.batches.length === 0) return all;
    for (const [at, batch] of page.batches.entries()) {
      for (const { value } of decodeRecords(batch, offset)) {
        all.push({ value: Buffer.from(value).toString(), appendTimeMs: page.appendTimes![at]! });
      }
    }
    offset = page.nextOffset;
  }
}

async function run(seed: number): Promise<void> {
  const random = new Prng(seed);
  const cluster = new SimCluster(THREE, {}, { seed });
  endLater(cluster);
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('orders', { partitions: PARTITIONS });
  const wanted: Wanted[] = [];
  const calls: Promise<unknown>[] = [];
  const isUp = (id: string): boolean => cluster.node(id).broker !== undefined;
  const append = (): void => {
    const one: Wanted = {
      value: `v${wanted.length}`,
      partition: random.below(PARTITIONS),
      ack: undefined,
      fate: 'perhaps',
    };
    wanted.push(one);
    const producer = { id: wanted.length.toString(16).padStart(32, '0'), epoch: 0, sequence: 0 };
    // As a client does: again with another node, while nobody knows.
    const send = async (): Promise<void> => {
      for (let attempt = 0; attempt < 20; attempt += 1) {
        const on = random.pick(THREE.filter(isUp));
        const when = { delayMs: random.below(6_000) };
        try {
          one.ack = await later(cluster, [one.value], when, { partition: one.partition, on, producer });
          one.fate = 'comes';
          return;
        } catch (error) {
          if (!LogError.is(error)) throw error;
        }
      }
    };
    calls.push(send());
  };
  const cancelOne = (): void => {
    const one = random.pick(wanted.filter(({ fate }) => fate === 'comes'));
    if (one === undefined) return;
    const ack = one.ack!;
    one.fate = 'perhaps';
    const settle = (isCancelled: boolean): void => {
      one.fate = isCancelled ? 'never' : 'comes';
    };
    calls.push(cancel(cluster, ack).then(settle, () => undefined));
  };
  for (let step = 0; step < 60; step += 1) {
    const draw = random.next();
    if (draw < 0.75) for (let left = 1 + random.below(3); left > 0; left -= 1) append();
    else if (draw < 0.9) cancelOne();
    else {
      const id = random.pick(THREE);
      if (THREE.every(isUp)) await cluster.crash(id);
    }
    await cluster.time.advance(random.below(500));
    const down = THREE.find((id) => !isUp(id));
    if (down !== undefined && random.chance(0.3)) await cluster.start(down);
  }
  for (const id of THREE) if (!isUp(id)) await cluster.start(id);
  await cluster.wait(Promise.race([Promise.all(calls), cluster.time.advance(25_000)]), 30_000);
  await cluster.time.advance(20_000);
  for (let partition = 0; partition < PARTITIONS; partition += 1) {
    const records = await found(cluster, partition);
    const values = records.map(({ value }) => value);
    const own = wanted.filter((one) => one.partition === partition);
    const context = `seed ${seed}, partition ${partition}`;
    expect(`${context}: ${values.length}`).toBe(`${context}: ${new Set(values).size}`);
    const missing = own.filter(({ fate, value }) => fate === 'comes' && !values.includes(value));
    const undead = own.filter(({ fate, value }) => fate === 'never' && values.includes(value));
    const early = own.filter(({ value, ack }) =>
      records.some((one) => one.value === value && one.appendTimeMs < (ack?.dueMs ?? 0)),
    );
    expect({ context, missing, undead, early }).toEqual({ context, missing: [], undead: [], early: [] });
    const dues = values.flatMap((value) => own.find((one) => one.value === value)?.ack ?? []);
    const sorted = [...dues].sort((a, b) => a.dueMs! - b.dueMs! || a.baseOffset! - b.baseOffset!);
    expect({ context, order: dues.map(({ baseOffset }) => baseOffset) }).toEqual({
      context,
      order: sorted.map(({ baseOffset }) => baseOffset),
    });
  }
  await crashAll();
}

const FIRST = firstSeed();

test('every acknowledged record comes once, whatever is killed', async () => {
  for (let seed = FIRST; seed < FIRST + amount(3, 100); seed += 1) await run(seed);
});
