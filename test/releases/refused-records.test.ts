/** Refusals that precede the check for duplicates. A released producer must not answer them in a next epoch. */
import { describe, expect, test } from 'vitest';
import { type Client, type connect, type Producer, utf8 } from '../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { hasReleased, Released } from '../support/released.ts';

type Key = string | undefined;

/** Creates the topic `notes`, which refuses the key `refused` with `code`, and returns the options of its writer. */
interface Refusal {
  readonly code: string;
  readonly refused: Key;
  prepare(client: Client): Promise<Parameters<typeof connect>[1]>;
}

const REFUSALS: readonly Refusal[] = [
  {
    code: 'INVALID',
    refused: undefined,
    prepare: async ({ admin }) => {
      await admin.createTopic({ name: 'notes', compaction: {} });
      return {};
    },
  },
  {
    code: 'FORBIDDEN',
    refused: 'bob-1',
    prepare: async ({ admin }) => {
      await admin.createTopic({ name: 'notes', streams: true });
      await admin.setUser({ name: 'root', admin: true });
      await admin.createToken('root');
      await admin.setUser({ name: 'ann', append: ['notes/ann-*'] });
      return { auth: { token: (await admin.createToken('ann')).token } };
    },
  },
];

/** Sends one record for each key at once, and returns `ok` or the error code of each. */
function outcomesOf(producer: Producer<string, string>, keys: readonly Key[]): Promise<string[]> {
  const sent = keys.map((key) => producer.send({ key, value: 'v' }));
  return Promise.all(sent.map((ack) => ack.then(() => 'ok').catch(({ code }) => code)));
}

describe.runIf(hasReleased).for(REFUSALS)('after $code, a producer of 0.6.0', ({ code, refused, prepare }) => {
  async function releasedClient(broker: TestBroker): Promise<Client> {
    const options = await prepare(broker.client());
    const released = await (await Released.build('0.6.0')).client();
    return await released.connect(broker.url!, options);
  }

  test('does not store a replay twice', async () => {
    await using broker = await testBroker({ listen: true });
    await using client = await releasedClient(broker);
    const run = (keys: readonly Key[]): Promise<string[]> =>
      outcomesOf(client.topic('notes', utf8).producer({ id: 'import', epoch: 0 }), keys);
    expect(await run(['ann-1', 'ann-2'])).toEqual(['ok', 'ok']);
    const outcomes = await run(['ann-1', 'ann-2', refused]);
    expect(await broker.client().topic('notes').tail()).toMatchObject({ offset: 2 });
    expect(outcomes).toEqual([code, code, code]);
  });

  test('fails a large batch at once, instead of resending its rest many times', async () => {
    await using broker = await testBroker({ listen: true });
    await using client = await releasedClient(broker);
    const producer = client.topic('notes', utf8).producer();
    await producer.send({ key: 'ann-1', value: 'v' });
    const keys = Array.from({ length: 9_000 }, (_, at) => (at % 100 === 99 ? 'ann-2' : refused));
    const first = outcomesOf(producer, keys);
    const flushed = expect(producer.flush()).rejects.toMatchObject({ code });
    expect(await outcomesOf(producer, ['ann-3'])).toEqual(['ok']);
    expect(new Set(await first)).toEqual(new Set([code]));
    await flushed;
  });
});
