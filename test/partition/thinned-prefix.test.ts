/** When the readers of a replica see the compacted entries that it receives. */
import { expect, test } from 'vitest';
import { compactEntry } from '../../storage/log/compacted-entry.ts';
import { entries } from './support/entries.ts';
import { Replica } from './support/replica.ts';

test('a compaction gap is visible only after the superseding record has arrived', async () => {
  const replica = await Replica.open();
  const [first, thinned, between, later] = entries({}, {}, {}, {});
  replica.feed([first!], { commit: 1 });
  await replica.settle(10);
  expect(replica.partition.reads.tail).toBe(1);

  // The leader has removed the second record, because the fourth has the same key and is committed.
  replica.feed([compactEntry(thinned!, new Uint8Array(0))], { previous: first!, commit: 4 });
  replica.feed([between!], { previous: thinned!, commit: 4 });
  await replica.settle(10);
  expect(replica.partition.status).toMatchObject({ commit: 3, tail: 1, appliedIndex: 1 });
  expect(await replica.wait(replica.partition.reads.read(1, 1_000))).toEqual({ kind: 'at-tail' });

  replica.feed([later!], { previous: between!, commit: 4 });
  await replica.settle(10);
  expect(replica.partition.status).toMatchObject({ commit: 4, tail: 4, appliedIndex: 4 });
  expect(await replica.wait(replica.partition.reads.read(1, 1_000))).toMatchObject({
    nextOffset: 4,
    isCompacted: true,
  });
});
