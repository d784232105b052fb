/** A group has a position in every partition before it gets a record. */
// @module-tag slow
import { expect, test } from 'vitest';
import { startTopic } from '../support/grown-topic.ts';

test.each(['latest', 'earliest'] as const)(
  'a consumer at %s saves all starts before its first record',
  async (from) => {
    const { broker, admin, open, write } = await startTopic(4, 3);
    await write(1);
    const { partitions } = await admin.describeTopic('accounts');
    const starts = partitions.map(({ tail }) => (from === 'latest' ? tail : 0));
    const subscription = open(broker.client()).subscribe({ group: 'billing', from, saveMs: 3_600_000 });
    const first = subscription[Symbol.asyncIterator]().next();
    if (from === 'latest') {
      await subscription.started();
      await open().append({ value: 0, partition: 0 });
    }
    await first;
    expect((await admin.describeGroup('billing')).partitions.map(({ next }) => next)).toEqual(starts);
  },
);
