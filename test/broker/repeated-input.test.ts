/**
 * A restarted producer resends its input with different batch boundaries while leaders change. Each record is in the
 * log once and in order, and every response has its offset (P7).
 */
// @module-tag slow
import { afterEach, describe, expect, test } from 'vitest';
import type { AppendResult } from '../../src/api/index.ts';
import { offsetAt } from '../../src/protocol/index.ts';
import { Prng } from '../raft/support/prng.ts';
import { append, leaderOf, PRODUCER, started, THREE, valuesOn } from './support/clients.ts';
import { crashAll } from './support/endings.ts';
import type { SimCluster } from './support/sim-cluster.ts';

afterEach(crashAll);

const RECORDS = 60;

interface Sent {
  readonly sequence: number;
  readonly count: number;
  readonly answer: Promise<AppendResult | undefined>;
}

/** Sends the input up to `end` in batches of random size, without waiting for responses. */
function run(cluster: SimCluster, random: Prng, end: number): Sent[] {
  const sent: Sent[] = [];
  for (let sequence = 0; sequence < end;) {
    const count = Math.min(end - sequence, 1 + random.below(9));
    const values = Array.from({ length: count }, (_, at) => `v${sequence + at}`);
    const on = random.pick(THREE);
    const producer = { id: PRODUCER, epoch: 3, sequence };
    const answer = append(cluster, 't', values, { on, producer, timeoutMs: 2_000 }).catch(() => undefined);
    sent.push({ sequence, count, answer });
    sequence += count;
    // Other producers append too, so that the records are not all adjacent.
    if (random.chance(0.2)) void append(cluster, 't', ['other'], { on }).catch(() => undefined);
  }
  return sent;
}

describe('input that is resent with different batch boundaries', () => {
  test.each(Array.from({ length: 12 }, (_, at) => at + 1))('is in the log once and in order: %i', async (seed) => {
    const random = new Prng(seed);
    const cluster = await started(THREE);
    await cluster.createTopic('t');
    const answered: { record: number; offset: number | undefined; isDuplicate: boolean }[] = [];
    for (let end = 0; end < RECORDS;) {
      end = Math.min(RECORDS, end + random.below(25));
      const sent = run(cluster, random, end);
      await cluster.time.advance(random.below(6));
      const leader = await leaderOf(cluster, 't');
      const others = THREE.filter((id) => id !== leader);
      // An isolated leader cannot replicate its appends, and truncates them later.
      if (leader !== undefined && random.chance(0.7)) {
        for (const id of others) {
          cluster.cut.add(`${id}>${leader}`);
          cluster.cut.add(`${leader}>${id}`);
        }
        void run(cluster, random, end);
        await cluster.time.advance(random.below(1_500));
        cluster.cut.clear();
      }
      for (const { sequence, count, answer } of sent) {
        const result = await cluster.wait(answer);
        for (let at = 0; result !== undefined && at < count; at += 1) {
          const isDuplicate = result.isDuplicate || at < (result.partly?.knownCount ?? 0);
          answered.push({ record: sequence + at, offset: offsetAt(result, at), isDuplicate });
        }
      }
    }
    // Batches on different routes may be reordered. Some are then refused, and the next run resends them.
    let isWhole = false;
    for (let runs = 0; runs < 10 && !isWhole; runs += 1) {
      const results = await cluster.wait(Promise.all(run(cluster, random, RECORDS).map(({ answer }) => answer)));
      isWhole = results.every((result) => result !== undefined);
    }
    expect(isWhole).toBe(true);
    const log = await valuesOn(cluster, (await leaderOf(cluster, 't'))!, 't');
    const ours = log.map((line) => line.split(':') as [string, string]).filter(([, value]) => value !== 'other');
    expect(ours.map(([, value]) => value)).toEqual(Array.from({ length: RECORDS }, (_, at) => `v${at}`));
    for (const { record, offset } of answered) {
      if (offset !== undefined) expect(`${offset}:v${record}`).toBe(`${ours[record]![0]}:v${record}`);
    }
    expect(answered.some(({ offset }) => offset !== undefined)).toBe(true);
    // A record is reported as new at most once.
    const news = answered.filter(({ isDuplicate }) => !isDuplicate).map(({ record }) => record);
    expect(new Set(news).size).toBe(news.length);
  });
});
