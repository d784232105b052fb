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
  broker = await testBroker({ nodes: 3, listen: true });
  client = broker.client();
  await client.admin.createTopic({ name: 'shows', streams: true, partitions: 2 });
});
afterAll(() => broker.stop());

const newStream = (): Stream<string> => client.topic('shows', utf8).stream(`show ${names++}`);
const fold = (stream: Stream<string>, from?: Folded<string> | null) =>
  stream.fold((all, value) => all + value, '', { from });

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
  test.each([new Set(['a']), new Date(7), Number.NaN])(
    'refuses JSON that has changed %o, unless it is restored',
    async (part) => {
      const stream = newStream();
      await stream.append('a');
      const step = (): { parts: unknown[] } => ({ parts: [part] });
      const folded = await stream.fold(step, { parts: [] });
      const stored = JSON.parse(JSON.stringify(folded));
      await expect(stream.fold(step, { parts: [] }, { from: stored })).rejects.toThrow('was stored as JSON');
      const { isLossy: _, ...restored } = { ...stored, state: step() };
      expect(await stream.fold(step, { parts: [] }, { from: restored })).toEqual(folded);
    },
  );

  test.for(ROWS)('of a stream that %s gives %j', async ([, expected, change]) => {
    const stream = newStream();
    await stream.appendBatch(['a', 'b']);
    const from = await snapshotOf(stream);
    await change(stream, from.version as number);
    if (expected === 'TRIMMED') return await expect(fold(stream, from)).rejects.toMatchObject({ code: expected });
    const folded = await fold(stream, from);
    expect(folded).toEqual({ ...(await stream.fold(() => '', '', { complete: false })), state: expected });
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

  test('starts at `initial` if `from` is null', async () => {
    const stream = newStream();
    await stream.append('a');
    expect((await fold(stream, null)).state).toBe('a');
  });

  test('refuses what is no snapshot', async () => {
    const stream = newStream();
    await stream.append('a');
    const good = await snapshotOf(stream);
    const changes = [{ cursor: undefined }, { cursor: 'x' }, { version: 1e6 }, { version: `${good.version}` }];
    for (const from of [
      good.cursor,
      {},
      { ...good, state: undefined },
      ...changes.map((change) => ({ ...good, ...change })),
    ]) {
      await expect(fold(stream, from as never)).rejects.toMatchObject({ code: 'INVALID' });
    }
  });
});

describe('the step of a fold', () => {
  class Letters {
    #text = '';
    add(value: string): this {
      this.#text += value;
      return this;
    }
    get text(): string {
      return this.#text;
    }
  }
  const invalid = (text: string) => ({ code: 'INVALID', message: expect.stringContaining(text) });

  test('may change its state in place, without changing `initial` or a shared snapshot', async () => {
    const empty = () => ({
      lists: new Map([['all', [] as string[]]]),
      seen: new Set<string>(),
      nested: [{ at: new Date(0), bytes: Buffer.alloc(1) }],
    });
    const step = (state: ReturnType<typeof empty>, value: string) => {
      const { at, bytes } = state.nested[0]!;
      state.lists.get('all')!.push(value);
      state.seen.add(value);
      at.setTime(at.getTime() + 1);
      bytes.writeUInt8(bytes.readUInt8() + 1);
      return state;
    };
    const stream = newStream();
    const initial = Object.freeze(empty());
    await stream.append('a');
    const from = await stream.fold(step, initial);
    await stream.append('b');
    const folds = await Promise.all([from, from, undefined].map((each) => stream.fold(step, initial, { from: each })));
    for (const { state } of folds) expect(state).toEqual(['a', 'b'].reduce(step, empty()));
    expect([initial, from.state]).toEqual([empty(), step(empty(), 'a')]);
  });

  test('may start over by returning `initial`', async () => {
    const initial: string[] = [];
    const step = (all: string[], value: string) =>
      value === 'clear' ? initial : Object.assign(all, { [all.length]: value });
    const stream = newStream();
    await stream.appendBatch(['a', 'clear', 'b']);
    expect([(await stream.fold(step, initial)).state, initial]).toEqual([['b'], []]);
  });

  test('may return parts of `initial`, which a command does not change then', async () => {
    const initial = { isNew: true, items: [] as string[] };
    const open = () => ({ ...initial, isNew: false });
    const stream = newStream();
    await stream.append('opened');
    const from = await stream.fold(open, initial);
    from.state.items.push('of this cart');
    expect((await newStream().fold(open, initial)).state).toEqual({ isNew: true, items: [] });
    expect((await stream.fold(open, initial, { from })).state).toEqual({ isNew: false, items: [] });
  });

  test('gets a copy of a deep state with a cycle', async () => {
    type Link = { next?: Link };
    const last: Link = {};
    let first = last;
    for (let count = 0; count < 20_000; count++) first = { next: first };
    last.next = first;
    const stream = newStream();
    await stream.append('a');
    const { state } = await stream.fold((same) => same, { first, last });
    expect([state.last.next === state.first, state.first === first]).toEqual([true, false]);
  });

  test('gets an object with a class or methods only from a function, or if it is frozen', async () => {
    const stream = newStream();
    await stream.append('a');
    const folded = await stream.fold(
      (letters, value) => letters.add(value),
      () => new Letters(),
    );
    expect(folded.state.text).toBe('a');
    await expect(newStream().fold((same) => same, new Letters())).rejects.toMatchObject(invalid('Pass a function'));
    const resume = (part: object) => stream.fold((same) => same, [{}], { from: { ...folded, state: [part] } });
    for (const part of [folded.state, { add: () => 1 }, new (class extends Map {})()]) {
      await expect(resume(part)).rejects.toMatchObject(invalid('cannot copy'));
      expect((await resume(Object.freeze(part))).state[0]).toBe(part);
    }
  });

  test('must not return a promise', async () => {
    const stream = newStream();
    await stream.append('a');
    for (const step of [async () => 1, () => Promise.reject(new Error('late'))]) {
      await expect(stream.fold<unknown>(step, 0)).rejects.toMatchObject(invalid('returned a promise'));
    }
    await expect(
      stream.fold<unknown>(
        () => 1,
        async () => 0,
      ),
    ).rejects.toMatchObject(invalid('returned a promise'));
  });
});

test("the refusal of a malformed version names 'new'", async () => {
  await expect(newStream().append('a', { ifVersion: 'NEW' as never })).rejects.toThrow("or 'new'");
});

test('an empty batch appends nothing, and checks its condition', async () => {
  const stream = newStream();
  expect(await stream.appendBatch([], { ifVersion: 'new' })).toMatchObject({ offset: undefined, etag: 'new' });
  const { offset, etag } = await stream.append('a');
  expect(await stream.appendBatch([])).toMatchObject({ offset: undefined, etag: undefined, token: undefined });
  expect(await stream.appendBatch([], { ifVersion: etag })).toMatchObject({ offset, etag, token: undefined });
  const conflict = (details: object) => ({ code: 'VERSION_CONFLICT', details });
  await expect(stream.appendBatch([], { ifVersion: 'new' })).rejects.toMatchObject(conflict({ version: offset, etag }));
  await stream.delete();
  await expect(stream.appendBatch([], { ifVersion: etag })).rejects.toMatchObject(conflict({ etag: 'new' }));
});

test('a reader that starts after an offset has no etag before its first record', async () => {
  const stream = newStream();
  const first = await stream.append('a');
  const read = async () => {
    const reader = stream.read({ after: first.offset, follow: false });
    await listOf(reader);
    return reader.etag;
  };
  await expect(read()).rejects.toMatchObject({ code: 'INVALID', message: expect.stringContaining('no etag') });
  const second = await stream.append('b');
  expect(await read()).toBe(second.etag);
});

test('`from: null` is no `from`', async () => {
  await client.admin.createTopic({ name: 'nulls', streams: true });
  const topic = client.topic('nulls', utf8);
  await topic.stream('a').append('x', { close: true });
  const firstOf = async (records: AsyncIterable<{ readonly value: string }>): Promise<string | undefined> => {
    for await (const { value } of records) return value;
    return undefined;
  };
  for (const options of [{}, { follow: false }, { last: 1 }]) {
    expect(await firstOf(topic.stream('a').read({ from: null, ...options }))).toBe('x');
  }
  expect((await topic.read({ from: null })).records[0]?.value).toBe('x');
  expect(await firstOf(topic.subscribe({ group: 'nulls', from: null }))).toBe('x');
  expect(await listOf(topic.subscribe({ from: null, to: 'tail' }))).toEqual(
    await listOf(topic.subscribe({ to: 'tail' })),
  );
});

test('a stream refuses the cursor of another stream, from the client and from HTTP', async () => {
  await client.admin.createTopic({ name: 'neighbors', streams: true });
  const topic = client.topic('neighbors', utf8);
  const { origin } = new URL(broker.url!.split(',')[0]!.replace(/^ws/, 'http'));
  const url = (name: string): string => `${origin}/v1/topics/neighbors/streams/${name}`;
  const events = { accept: 'text/event-stream' };
  const [ann, bob] = [topic.stream('ann'), topic.stream('bob')];
  await bob.append('b');
  await ann.append('a', { close: true });
  const records = ann.read();
  await listOf(records);
  const cursors = [
    records.cursor!,
    (await fold(ann)).cursor!,
    (await fetch(url('ann'))).headers.get('logdrive-cursor')!,
    ((await (await fetch(`${url('ann')}/fold`)).json()) as { cursor: string }).cursor,
    /^id: (.*)$/m.exec(await (await fetch(url('ann'), { headers: events })).text())![1]!,
  ];
  const refusal = { code: 'STALE_TOKEN', message: expect.stringContaining('another stream') };
  for (const from of cursors) {
    for (const follow of [false, true]) await expect(listOf(bob.read({ from, follow }))).rejects.toMatchObject(refusal);
    for (const headers of [{}, events])
      expect((await fetch(`${url('bob')}?from=${from}`, { headers })).status).toBe(412);
    expect(await listOf(ann.read({ from, follow: false }))).toEqual([]);
  }
  const { cursor } = await topic.read({ maxRecords: 1 });
  expect(await listOf(ann.read({ from: cursor }))).toMatchObject([{ value: 'a' }]);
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
