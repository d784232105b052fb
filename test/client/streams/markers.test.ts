/** Subscriptions to a whole topic that ask for the markers of its streams. */
import { expect, test } from 'vitest';
import { json } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';
import { examplesOf, runExample } from '../support/document-examples.ts';

async function setUp() {
  const broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'chats', streams: true });
  const chats = client.topic('chats', json<string>());
  await chats.stream('ann').appendBatch(['my address', 'my number']);
  await chats.stream('ann').trim(1);
  await chats.stream('ann').trim(2);
  await chats.stream('bob').append('hello', { close: true });
  await chats.stream('ann').delete();
  return { client, chats, [Symbol.asyncDispose]: () => broker.stop() };
}

test('markers say their kind, and other records have no such field', async () => {
  await using world = await setUp();
  const seen: unknown[] = [];
  for await (const record of world.chats.subscribe({ to: 'tail', markers: true })) {
    const before = record.headers.find(({ key }) => key === 'before');
    const offset = before ? ` ${Buffer.from(before.value)}` : '';
    seen.push('marker' in record ? `${record.key} ${record.marker}${offset} ${record.value}` : record.value);
  }
  expect(seen).toEqual([
    'my address',
    'my number',
    'ann trim 1 undefined',
    'ann clear 2 undefined',
    'hello',
    'bob close undefined',
    'ann delete undefined',
  ]);
  expect(() => world.chats.subscribe({ markers: 'yes' as never })).toThrow('markers is true or false');
});

test("the guide's search index forgets what is deleted or trimmed", async () => {
  await using world = await setUp();
  const { code } = examplesOf('docs/streams.md').find(({ heading }) => heading === 'Consumers of the whole topic')!;
  await world.chats.stream('cy').appendBatch(['old', 'new']);
  await world.chats.stream('cy').trim((await world.chats.stream('cy').info())!.version as number);
  let entries: [key: string, offset: number, value: string][] = [];
  let removals = 0;
  const index = {
    add: (...entry: (typeof entries)[number]) => entries.push(entry),
    removeBelow(name: string, below: number): void {
      entries = entries.filter(([key, offset]) => key !== name || offset >= below);
      removals++;
    },
  };
  const running = runExample(code, { chats: world.chats, index });
  await eventually(() => removals === 4, { what: 'the markers' });
  await world.client.drain();
  await running;
  expect(entries.map(([, , value]) => value)).toEqual(['hello', 'new']);
});
