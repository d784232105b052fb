/** Passes that rewrite segments merge them, which must not keep old records from retention. */
// @module-tag slow
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

const DAY = 86_400_000;

test.each([
  ['erasing', { streams: true }],
  ['compaction', { compaction: { tombstoneRetentionMs: DAY } }],
])('with daily %s, records outlive maxAgeMs by about a quarter', async (_, settings) => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.ensureTopic({ name: 'notes', retention: { maxAgeMs: 8 * DAY }, ...settings });
  const notes = client.topic('notes', utf8);
  const offsets: number[] = [];
  for (let day = 0; day < 24; day += 1) {
    offsets.push((await notes.append({ key: 'draft', value: 'x'.repeat(5_000) })).offset!);
    if ('streams' in settings) await notes.stream('draft').delete();
    await broker.advance(DAY);
    expect((await notes.tail(0)).earliest).toBeGreaterThanOrEqual(offsets.at(-12) ?? 0);
  }
});
