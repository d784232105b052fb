/** The calls on streams that the cluster refuses while it may have nodes of 0.11.0. */
// @module-tag slow

import { expect, onTestFinished, test } from 'vitest';
import { connect, createBroker, utf8 } from '../../../src/index.ts';
import { LEVEL_MIN } from '../../../src/protocol/feature-level.ts';
import { listOf } from '../../support/copies.ts';

async function start() {
  const log = { level: 'silent' } as const;
  const broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0', featureLevelMax: LEVEL_MIN, log });
  onTestFinished(() => broker.stop());
  await broker.ready();
  const client = await connect(broker.url!);
  onTestFinished(() => client.close());
  await client.admin.createTopic({ name: 'shows', streams: true });
  return { client, shows: client.topic('shows', utf8) };
}

test('below their feature level, ifVersions and last are refused, while folds and trims work', async () => {
  const { client, shows } = await start();
  const appending = shows.appendBatch([{ key: 'a', value: 'x' }], { ifVersions: { a: 'new' } });
  await expect(appending).rejects.toMatchObject({ code: 'UNSUPPORTED', outcome: 'none' });
  await expect(listOf(shows.stream('a').read({ last: 1 }))).rejects.toMatchObject({ code: 'UNSUPPORTED' });
  expect(await shows.stream('a').fold(() => 1, 0)).toEqual({ state: 0, version: 'new', etag: 'new' });
  await shows.stream('a').append('x');
  await client.admin.trim('shows', 1);
  expect((await client.admin.describeTopic('shows')).hasLostRecords).toBeUndefined();
});

test('below their feature level, entity tags are returned, but refused as conditions', async () => {
  const { shows } = await start();
  const show = shows.stream('a');
  const { etag: ifVersion } = await show.append('x');
  expect([(await show.fold(() => 1, 0)).etag, (await show.info()).etag]).toEqual([ifVersion, ifVersion]);
  const calls = [
    () => show.append('y', { ifVersion }),
    () => show.close({ ifVersion }),
    () => show.trim(0, { ifVersion }),
    () => show.delete({ ifVersion }),
  ];
  for (const call of calls) await expect(call()).rejects.toMatchObject({ code: 'UNSUPPORTED', outcome: 'none' });
});

test('below its feature level, a deletion leaves delayed records, and is not refused', async () => {
  const { client, shows } = await start();
  const show = shows.stream('a');
  const { offset } = await show.append('x');
  await show.appendLater('y', { afterMs: 3_600_000 });
  await show.delete({ ifVersion: offset });
  expect(await show.info()).toMatchObject({ isDeleted: true });
  expect(await listOf(client.admin.listLater('shows'))).toHaveLength(1);
});
