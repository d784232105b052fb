/** A record that was read goes to the partition of its key when it is appended again. */
// @module-tag slow
import { expect, test } from 'vitest';
import { type NewRecord, type Topic, utf8 } from '../../src/client/index.ts';
import { partitionOfKey } from '../../src/protocol/index.ts';
import { testBroker } from '../../src/testing/index.ts';

type Way = (topic: Topic<string, string>, record: NewRecord<string, string>) => Promise<unknown>;

const WAYS: Readonly<Record<string, Way>> = {
  append: (topic, record) => topic.append(record),
  appendBatch: (topic, record) => topic.appendBatch([record]),
  appendLater: (topic, record) => topic.appendLater(record, { afterMs: 0 }),
  enqueue: (topic, record) => topic.enqueue(record),
  producer: (topic, record) => topic.producer().send(record),
};

test.each(Object.entries(WAYS))('%s ignores the partition of a record that was read', async (_, way) => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'users', partitions: 4 });
  const users = client.topic('users', utf8);
  const key = 'ann';
  const home = partitionOfKey(Buffer.from(key), 4);
  const other = (home + 1) % 4;
  await users.append({ key, value: 'chosen', partition: other });
  const read = (await users.read({ partition: other })).records[0]!;
  await way(users, { ...read, value: 'same topic' });
  await way(users, Object.assign({ ...read, value: 'other topic', partition: 9 }, { topic: 'signups' }));
  await way(users, { key, value: 'named', partition: other });
  const places: Record<string, number> = {};
  for await (const { value, partition } of users.subscribe()) {
    places[value] = partition;
    if (Object.keys(places).length === 4) break;
  }
  expect(places).toEqual({ chosen: other, 'same topic': home, 'other topic': home, named: other });
});
