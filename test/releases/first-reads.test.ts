/** The cursor of a first read says when that read began, and must survive a rolling upgrade and a rollback. */
import { expect, onTestFinished, test } from 'vitest';
import { formatCursor, parseCursor } from '../../src/protocol/index.ts';
import { hasReleased, Released } from '../support/released.ts';

test.runIf(hasReleased)('the previous release resumes at a cursor with a beginning', async () => {
  const build = await Released.build();
  const { utf8 } = await build.client();
  const { createBroker } = await build.module('logdrive');
  const broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0', log: { level: 'silent' } });
  onTestFinished(() => broker.stop());
  await broker.ready();
  const client = broker.client();
  await client.admin.createTopic({ name: 'table' });
  const table = client.topic('table', utf8);
  for (const value of ['a', 'b']) await table.append({ value });
  const { seen } = parseCursor((await table.read()).cursor).get(0)!;
  const url = new URL('/v1/topics/table/records?offset=earliest', broker.url!.replace(/^ws/, 'http'));

  // The second lineage is that of a copy, which has its own timeline from offset 1 on.
  const ofCopy = `0000000a-7.${seen.lineage}.0.0000000a-7.1`;
  for (const lineage of [seen.lineage, ofCopy]) {
    const part = { offset: 1, seen: { ...seen, lineage }, beganAtMs: Date.now() };
    const from = formatCursor([[0, part]]);
    expect(parseCursor(from).get(0)).toEqual(part);
    expect((await table.read({ from })).records).toMatchObject([{ value: 'b' }]);
    const events = await fetch(url, { headers: { accept: 'text/event-stream', 'last-event-id': from } });
    expect(events.status).toBe(200);
    await events.body!.cancel();
  }
  const from = formatCursor([[0, { offset: 2, seen: { ...seen, lineage: ofCopy }, beganAtMs: Date.now() }]]);
  await expect(table.read({ from })).rejects.toMatchObject({ code: 'STALE_TOKEN', details: { resumeOffset: 1 } });
});
