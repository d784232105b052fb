/** The calls of an event store on a stream whose records lie on both sides of the offsets that a restore skips. */
// @module-tag slow
import { DatabaseSync } from 'node:sqlite';
import { expect, onTestFinished, test } from 'vitest';
import { type Folded, type StreamReadOptions, sqlite, utf8 } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { skipOffsets } from '../../support/wide-gap.ts';

async function start() {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const client = broker.client();
  await client.admin.createTopic({ name: 'shows', streams: true });
  const shows = client.topic('shows', utf8);
  const show = shows.stream('a');
  await show.appendBatch(['a', 'b']);
  const fold = (from?: Folded<string>) => show.fold((all, value) => all + value, '', { from });
  /** The state of a snapshot is in capitals, so a result shows whether the fold has used it. */
  const capitals = (folded: Folded<string>) => ({ ...folded, state: folded.state.toUpperCase() });
  return { broker, client, shows, show, fold, capitals };
}

test('versions, snapshots and the last records', async () => {
  const { client, shows, show, fold, capitals } = await start();
  const early = capitals(await fold());
  const resumesAt = await skipOffsets(client, 'shows');
  expect(await fold(early)).toMatchObject({ state: 'AB', version: 1 });
  const pair = (value: string) => ['a', 'b'].map((key) => ({ key, value }));
  await shows.appendBatch(pair('c'), { ifVersions: { a: 1, b: 'new' } });
  const conflict = { code: 'VERSION_CONFLICT', details: { version: resumesAt } };
  await expect(shows.appendBatch(pair('x'), { ifVersions: { a: resumesAt % 2 ** 32 } })).rejects.toMatchObject(
    conflict,
  );
  const late = capitals(await fold(early));
  await shows.appendBatch(pair('d'), { ifVersions: { a: late.version, b: resumesAt + 1 } });
  expect([await fold(), await fold(early), await fold(late)].map(({ state }) => state)).toEqual([
    'abcd',
    'ABcd',
    'ABCd',
  ]);
  const textOf = async (options: StreamReadOptions) =>
    (await Array.fromAsync(show.read({ ...options, follow: false }), ({ value }) => value)).join('');
  expect([await textOf({ last: 3 }), await textOf({ last: 1, before: resumesAt })]).toEqual(['bcd', 'b']);
  await show.trim(2);
  expect((await fold(early)).state).toBe('ABcd');
  await show.delete({ ifVersion: resumesAt + 2 });
  expect(await fold(late)).toEqual({ state: '', version: 'new' });
});

test('a snapshot counts after a trim up to the gap', async () => {
  const { client, show, fold, capitals } = await start();
  const early = capitals(await fold());
  const resumesAt = await skipOffsets(client, 'shows');
  await show.append('c');
  await show.trim(resumesAt);
  expect((await fold(early)).state).toBe('ABc');
});

test('a projection, and the wait for it', async () => {
  const { client, shows, show } = await start();
  const handled: unknown[] = [];
  const options = { group: 'seats', database: sqlite(new DatabaseSync(':memory:')) };
  const project = () => shows.project(options, (records) => handled.push(...records.map(({ value }) => value)));
  const first = project();
  await first.caughtUp();
  await skipOffsets(client, 'shows');
  await first.caughtUp();
  await client.admin.whenHandled('seats', (await show.append('c')).token);
  await first.drain();
  const { token } = await show.append('d');
  await expect(client.admin.whenHandled('seats', token, { timeoutMs: 0 })).rejects.toMatchObject({ code: 'TIMEOUT' });
  await using second = project();
  await second.caughtUp();
  expect(handled).toEqual(['a', 'b', 'c', 'd']);
});
