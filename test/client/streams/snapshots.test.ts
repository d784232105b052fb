/** fold() from a snapshot, and read() of the last records. */
// @module-tag slow

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type Client, type Folded, type Stream, type StreamReadOptions, utf8 } from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { listOf } from '../../support/copies.ts';

let broker: TestBroker;
let client: Client;
let names = 0;

beforeAll(async () => {
  broker = await testBroker({ nodes: 3 });
  client = broker.client();
  await client.admin.createTopic({ name: 'shows', streams: true, partitions: 2 });
});
afterAll(() => broker.stop());

const newStream = (): Stream<string> => client.topic('shows', utf8).stream(`show ${names++}`);
const fold = (stream: Stream<string>, from?: Folded<string>) => stream.fold((all, value) => all + value, '', { from });

/** The state of the snapshot is in capitals, so a result shows whether the fold has used it. */
async function snapshotOf(stream: Stream<string>): Promise<Folded<string>> {
  const folded = await fold(stream);
  return JSON.parse(JSON.stringify({ ...folded, state: folded.state.toUpperCase() }));
}

type Row = readonly [name: string, expected: string, change: (it: Stream<string>, version: number) => Promise<unknown>];

const ROWS: readonly Row[] = [
  ['is unchanged', 'AB', async () => undefined],
  ['has grown', 'ABcd', (it) => it.appendBatch(['c', 'd'])],
  ['was closed', 'AB', (it) => it.close()],
  ['was deleted', '', (it) => it.delete()],
  ['was deleted, and began again', 'c', (it) => it.delete().then(() => it.append('c'))],
  ['was trimmed below the snapshot', 'AB', (it, version) => it.trim(version)],
  ['was trimmed entirely', 'AB', (it, version) => it.trim(version + 1)],
  ['was trimmed up to the snapshot', 'ABc', (it, version) => it.append('c').then(() => it.trim(version + 1))],
  ['was trimmed past the snapshot', 'TRIMMED', async (it) => it.trim((await it.appendBatch(['c', 'd'])).offset!)],
];

describe('a fold from a snapshot', () => {
  test.for(ROWS)('of a stream that %s gives %j', async ([, expected, change]) => {
    const stream = newStream();
    await stream.appendBatch(['a', 'b']);
    const from = await snapshotOf(stream);
    await change(stream, from.version as number);
    if (expected === 'TRIMMED') return await expect(fold(stream, from)).rejects.toMatchObject({ code: expected });
    const folded = await fold(stream, from);
    expect(folded).toEqual({ ...(await fold(stream)), state: expected });
    expect(await fold(stream, folded)).toEqual(folded);
  });

  test('starts again after the nodes have forgotten the deletion', async () => {
    await using own = await testBroker();
    await own.client().admin.createTopic({ name: 'shows', streams: true });
    const stream = own.client().topic('shows', utf8).stream('a');
    await stream.append('a');
    const from = await snapshotOf(stream);
    await stream.delete();
    await own.advance(5 * 86_400_000);
    await stream.append('b');
    expect((await fold(stream, from)).state).toBe('b');
  });

  test('ignores the snapshot of a new stream, another stream or another topic', async () => {
    await client.admin.createTopic({ name: 'others', streams: true, partitions: 2 });
    const stream = newStream();
    const others = [newStream(), newStream(), newStream(), client.topic('others', utf8).stream(stream.name)];
    const snapshots = [await snapshotOf(stream)];
    await stream.append('a');
    for (const other of others) snapshots.push(await other.append('x').then(() => snapshotOf(other)));
    for (const from of snapshots) expect((await fold(stream, from)).state).toBe('a');
  });

  test('refuses what is no snapshot', async () => {
    const stream = newStream();
    await stream.append('a');
    const good = await snapshotOf(stream);
    const changes = [{ cursor: undefined }, { cursor: 'x' }, { version: 1e6 }, { version: `${good.version}` }];
    for (const from of [null, good.cursor, {}, ...changes.map((change) => ({ ...good, ...change }))]) {
      await expect(fold(stream, from as never)).rejects.toMatchObject({ code: 'INVALID' });
    }
  });
});

describe('the last records', () => {
  const textOf = async (stream: Stream<string>, options: StreamReadOptions): Promise<string> =>
    (await listOf(stream.read(options))).map(({ value }) => value).join('');

  test('are read in pages, without markers and without trimmed records', async () => {
    const stream = newStream();
    expect(await textOf(stream, { last: 2, follow: false })).toBe('');
    const b = (await stream.appendBatch(['a', 'b'])).offset!;
    await newStream().append('x');
    const e = (await stream.appendBatch(['c', 'd', 'e'])).offset!;
    await stream.trim(b);
    await stream.close();
    expect(await textOf(stream, { last: 2 })).toBe('de');
    expect(await textOf(stream, { last: 2, before: e })).toBe('cd');
    expect(await textOf(stream, { last: 1_000, follow: false })).toBe('bcde');
    expect(await textOf(stream, { last: 2, before: b })).toBe('');
    await stream.delete();
    expect(await textOf(stream, { last: 2, follow: false })).toBe('');
  });

  test('are followed by new ones', async () => {
    const stream = newStream();
    await stream.appendBatch(['a', 'b']);
    let text = '';
    for await (const { value } of stream.read({ last: 1 })) {
      text += value;
      if (value === 'b') await stream.append('c', { close: true });
    }
    expect(text).toBe('bc');
  });

  test.for([{ last: 0 }, { last: 1_001 }, { before: 1 }, { last: 1, after: 0 }, { last: 1, before: 1, follow: true }])(
    'refuse %j',
    (options) => expect(() => newStream().read(options)).toThrow(expect.objectContaining({ code: 'INVALID' })),
  );
});
