/** Reads with a limit on records, which may take two reads of the partition. */
import { expect, test } from 'vitest';
import type { ReadRequest, ReadResult } from '../../src/broker/api.ts';
import { readFew } from '../../src/broker/reads/few-records.ts';
import { batchOf } from './support/sim-cluster.ts';

const REQUEST = { topic: { name: 't' }, partition: 0, bytesMax: 1_000_000, waitMs: 0, level: 'linearizable' } as const;

/** A partition to which records are appended between the reads. */
function growing(nodes: readonly string[]): (request: ReadRequest) => Promise<ReadResult> {
  let reads = 0;
  return async ({ level }) => {
    const at = reads++;
    const batch = batchOf([`${at}`]);
    new DataView(batch.buffer, batch.byteOffset).setBigUint64(0, BigInt(at));
    const range = { fromOffset: at, nextOffset: at + 1, earliest: 0, tail: at + 2, compacted: false };
    const stamp = { level: level ?? 'any', node: nodes[at]!, appliedOffset: at + 2, term: 1 };
    return { topicId: 1, batches: [batch], appendTimes: [at], ...range, ...stamp };
  };
}

test('a read in two parts has the tail of the second one, and the level of the first', async () => {
  const result = await readFew(growing(['n1', 'n1']), { ...REQUEST, start: { kind: 'earliest' } }, 10);
  expect(result).toMatchObject({ fromOffset: 0, nextOffset: 2, tail: 3, appliedOffset: 3, level: 'linearizable' });
  expect(result.batches).toHaveLength(2);
});

test('a second part from another replica is left out, which may be behind', async () => {
  const result = await readFew(growing(['n1', 'n2']), { ...REQUEST, start: { kind: 'earliest' } }, 10);
  expect(result).toMatchObject({ nextOffset: 1, tail: 2, node: 'n1' });
  expect(result.batches).toHaveLength(1);
});
