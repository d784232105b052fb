/** Lists of streams whose parts come from nodes of an older version. */
import { expect, test } from 'vitest';
import { listStreams, type StreamListsParts } from '../../../src/features/streams/lists.ts';

test('a page of 0.2.0 that leaves out trimmed streams is not the last one', async () => {
  const newest = Array.from({ length: 50 }, (_, at) => 50 - at);
  const row = (last: number) => ({ stream: `s${last}`, version: last, last, isClosed: false, writtenAtMs: last });
  const ask: StreamListsParts['ask'] = async ({ before = 0, max = 0 }) => {
    const page = newest.filter((last) => last < before).slice(0, max);
    return { listed: page.filter((last) => last % 3 !== 0).map(row) };
  };
  const parts = { env: { clock: { nowMs: () => 0, monotonicMs: () => 0 } }, mayHaveTails: () => false, ask };
  const partitions = [{ groupId: 1, partition: 0, replicas: ['n1'] }];
  const listed: string[] = [];
  for (let after: string | undefined; ; ) {
    const page = await listStreams(partitions, { topic: 't', max: 7, after }, parts);
    listed.push(...page.streams.map(({ stream }) => stream));
    after = page.next;
    if (after === undefined) break;
  }
  expect(listed).toEqual(newest.filter((last) => last % 3 !== 0).map((last) => `s${last}`));
});
