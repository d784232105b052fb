/** By default, fold() returns the state of the whole stream, or fails. */
// @module-tag slow
import { describe, expect, onTestFinished, test } from 'vitest';
import { type Client, json, type Stream } from '../../../src/client/index.ts';
import { MARKER_HEADER, RELOCATED_HEADER } from '../../../src/protocol/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';

const DAY_MS = 86_400_000;

interface Scene {
  readonly broker: TestBroker;
  readonly account: Stream<number>;
  /** Removes all records so far, of all streams. */
  expire(): Promise<void>;
  mark(marker: string): Promise<unknown>;
}

type Row = readonly [name: string, expected: readonly number[] | 'TRIMMED', history: (it: Scene) => Promise<unknown>];

const ROWS: readonly Row[] = [
  ['is new', [], async () => undefined],
  ['has lost nothing', [1, 2], ({ account }) => account.appendBatch([1, 2])],
  [
    'was trimmed by its owner',
    'TRIMMED',
    async ({ account }) => account.trim((await account.appendBatch([1, 2])).offset!),
  ],
  ['was trimmed entirely', 'TRIMMED', async ({ account }) => account.trim((await account.append(1)).offset! + 1)],
  [
    'was trimmed and deleted, and began again',
    [3],
    async ({ account }) => {
      await account.trim((await account.appendBatch([1, 2])).offset!);
      await account.delete();
      await account.append(3);
    },
  ],
  [
    'began again days after its trim and its deletion',
    [3],
    async ({ account, broker }) => {
      await account.trim((await account.appendBatch([1, 2])).offset!);
      await account.delete();
      await broker.advance(5 * DAY_MS);
      await account.append(3);
    },
  ],
  [
    'began again after its trim and its deletion, days ago',
    [3, 4],
    async ({ account, broker }) => {
      await account.trim((await account.appendBatch([1, 2])).offset!);
      await account.delete();
      await account.append(3);
      await broker.advance(5 * DAY_MS);
      await account.append(4);
    },
  ],
  [
    'was trimmed days ago',
    'TRIMMED',
    async ({ account, broker }) => {
      await account.append(1);
      await account.delete();
      await account.trim((await account.appendBatch([2, 3])).offset!);
      await broker.advance(5 * DAY_MS);
    },
  ],
  [
    'has lost its start',
    'TRIMMED',
    async ({ account, expire }) => {
      await account.append(1);
      await expire();
      await account.append(2);
    },
  ],
  [
    'has lost all records, and looks new',
    'TRIMMED',
    async ({ account, expire }) => {
      await account.append(1);
      await expire();
    },
  ],
  [
    'has lost what its trim kept',
    'TRIMMED',
    async ({ account, expire }) => {
      await account.trim((await account.appendBatch([1, 2])).offset!);
      await expire();
      await account.append(3);
    },
  ],
  [
    'was trimmed after the loss',
    'TRIMMED',
    async ({ account, expire }) => {
      await account.append(1);
      await expire();
      await account.trim((await account.appendBatch([2, 3])).offset!);
    },
  ],
  [
    'was deleted after the loss',
    [],
    async ({ account, expire }) => {
      await expire();
      await account.append(1);
      await account.delete();
    },
  ],
  [
    'was deleted after the loss, and began again',
    [2],
    async ({ account, expire }) => {
      await expire();
      await account.append(1);
      await account.delete();
      await account.append(2);
    },
  ],
  [
    'has its create marker',
    [1],
    async ({ account, expire, mark }) => {
      await expire();
      await mark('create');
      await account.append(1);
    },
  ],
  [
    'was relocated after the loss',
    'TRIMMED',
    async ({ account, expire }) => {
      await expire();
      const { offset } = await account.append(2);
      await account.trim((await account.append(2, { headers: { [RELOCATED_HEADER]: `${offset} 1` } })).offset!);
    },
  ],
];

/** A client that may read only the stream `account`. */
async function visitorOf(broker: TestBroker): Promise<Client> {
  const { admin } = broker.client();
  await admin.setUser({ name: 'root', admin: true });
  await admin.createToken('root');
  await admin.setUser({ name: 'visitor', read: ['accounts/account'] });
  return broker.client({ auth: { token: (await admin.createToken('visitor')).token } });
}

describe('a complete fold of a stream that', () => {
  test.for(ROWS)('%s: %j, also after a restart', async ([, expected, history]) => {
    const broker = await testBroker();
    onTestFinished(() => broker.stop());
    const client = broker.client();
    await client.admin.createTopic({ name: 'accounts', streams: true });
    const topic = client.topic('accounts', json<number>());
    const account = topic.stream('account');
    await topic.stream('other').append(0);
    const expire = async (): Promise<void> => {
      await client.admin.setRetention('accounts', { maxAgeMs: DAY_MS });
      await broker.advance(3 * DAY_MS);
      await client.admin.setRetention('accounts', {});
      const { earliest, offset } = await topic.tail();
      expect(earliest).toBe(offset);
    };
    const mark = (marker: string): Promise<unknown> =>
      client
        .topic('accounts')
        .stream('account')
        .append(new Uint8Array(0), { headers: { [MARKER_HEADER]: marker } });
    await history({ broker, account, expire, mark });
    const visitor = (await visitorOf(broker)).topic('accounts', json<number>()).stream('account');
    const fold = (stream: Stream<number>): Promise<unknown> =>
      stream
        .fold((all: number[], value) => [...all, value], [])
        .then(
          ({ state }) => state,
          (error: { code: string }) => error.code,
        );
    expect([await fold(account), await fold(visitor)]).toEqual([expected, expected]);
    await broker.kill('n1');
    await broker.restart();
    expect(await fold(visitor)).toEqual(expected);
    await account.fold(() => 0, 0, { complete: false });
  });
});

test.for([{ maxAgeMs: DAY_MS }, { maxBytes: 1e9 }, { maxRecords: 1e6 }])(
  'the retention %j refuses a complete fold until it is removed',
  async (retention) => {
    await using broker = await testBroker();
    const client = broker.client();
    await client.admin.createTopic({ name: 'accounts', streams: true, retention });
    const account = client.topic('accounts', json<number>()).stream('a');
    await account.append(1);
    await expect(account.fold(() => 1, 0)).rejects.toMatchObject({ code: 'INVALID', retriable: false });
    expect((await account.fold(() => 1, 0, { complete: false })).state).toBe(1);
    await broker.client().admin.setRetention('accounts', {});
    expect((await account.fold(() => 1, 0)).state).toBe(1);
  },
);

test('`complete` is a boolean', async () => {
  await using broker = await testBroker();
  const folded = broker
    .client()
    .topic('accounts')
    .stream('a')
    .fold(() => 0, 0, { complete: 'yes' as never });
  await expect(folded).rejects.toMatchObject({ code: 'INVALID' });
});
