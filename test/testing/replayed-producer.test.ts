/** A named producer that sends its input again, after a stream of that input was closed. */
import { expect, test } from 'vitest';
import { utf8 } from '../../src/client/index.ts';
import { testBroker } from '../../src/testing/index.ts';

test('a refusal of the new part of a batch does not make the producer append the repeated part again', async () => {
  await using broker = await testBroker();
  const client = broker.client();
  await client.admin.createTopic({ name: 'chats', streams: true });
  const chats = client.topic('chats', utf8);
  const run = async (keys: readonly string[]) => {
    const producer = chats.producer({ id: 'import', epoch: 0, replay: true, lingerMs: 20 });
    return await Promise.allSettled(keys.map((key) => producer.send({ key, value: key })));
  };
  await chats.stream('closed').append('first');
  await run(['open']);
  await chats.stream('closed').close();
  const results = await run(['open', 'closed']);
  const { records } = await chats.read({ from: 'earliest' });
  expect(records.map(({ value }) => value).filter((value) => value !== '')).toEqual(['first', 'open']);
  const failed = { status: 'rejected', reason: { code: 'CLOSED_STREAM', outcome: 'unknown' } };
  expect(results).toMatchObject([failed, failed]);
});
