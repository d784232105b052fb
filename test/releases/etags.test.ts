/** A node of the previous release knows no entity tags, and resumes at the cursors that are now all event ids. */
import { expect, onTestFinished, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { hasReleased, Released } from '../support/released.ts';

async function start() {
  const { createBroker } = await (await Released.build()).module('logdrive');
  const broker = await createBroker({ storage: 'memory', listen: '127.0.0.1:0', log: { level: 'silent' } });
  onTestFinished(() => broker.stop());
  await broker.ready();
  const client = await connect(broker.url!);
  onTestFinished(() => client.close());
  await client.admin.createTopic({ name: 'shows', streams: true });
  return { url: broker.url!.replace(/^ws/, 'http'), show: client.topic('shows', utf8).stream('a') };
}

test.runIf(hasReleased)('with the previous release, a tag is never undefined, and never accepted', async () => {
  const { show } = await start();
  const tags = [(await show.append('x')).etag, (await show.info()).etag, (await show.fold(() => 1, 0)).etag];
  expect(tags).toEqual(['0-0', '0-0', expect.stringMatching(/^[1-9]\d*-0$/)]);
  for (const ifVersion of tags) {
    await expect(show.append('y', { ifVersion })).rejects.toMatchObject({ code: 'UNSUPPORTED', outcome: 'none' });
    await expect(show.delete({ ifVersion })).rejects.toMatchObject({ code: 'INVALID' });
  }
  expect(await show.info()).toMatchObject({ records: 1 });
});

test.runIf(hasReleased)('the previous release takes a cursor as the event id of a stream without from', async () => {
  const { url, show } = await start();
  await show.append('x');
  const { cursor } = await show.fold(() => 1, 0);
  await show.append('y', { close: true });
  for (const query of ['', '?after=0']) {
    const headers = { accept: 'text/event-stream', 'last-event-id': cursor! };
    const events = await fetch(new URL(`/v1/topics/shows/streams/a${query}`, url), { headers });
    expect((await events.text()).match(/"value":"\w"/g)).toEqual(['"value":"y"']);
  }
});
