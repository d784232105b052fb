/** Checks for forks while the store is away: what may continue unchecked, and what still fails. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { type Client, utf8 } from '../../src/client/index.ts';
import { formatCursor } from '../../src/protocol/index.ts';
import { lineageOf } from '../../src/protocol/lineage.ts';
import { MirrorState, stateRows } from '../../src/tools/mirror/state.ts';
import { intercepted, Mirror, until } from '../tools/mirror/support.ts';
import { idOf } from './support/copies.ts';
import { Outage, RECORDS } from './support/outage.ts';

const OPTIONS = { pollMs: 200, requestTimeoutMs: 10_000 };

async function cursorAt(client: Client, offset: number, term: number): Promise<string> {
  const lineage = lineageOf(await client.admin.describeTopic('t'), 0, await idOf(client));
  return formatCursor([[0, { offset, seen: { lineage, term } }]]);
}

/** Appends a record in a term after the first one. @returns that term. */
async function appendInLaterTerm({ eu }: Outage): Promise<number> {
  await eu.append('t', 'last');
  return (await eu.client.topic('t').tail()).term;
}

test('only a reader of the first record on the disk continues unchecked, and only while the store is away', async () => {
  await using outage = await Outage.start();
  const term = await appendInLaterTerm(outage);
  await outage.evict();
  await outage.eu.append('t', 'new');
  const client = outage.eu.connect(10_000);
  onTestFinished(() => client.close());
  const readAt = async (offset: number) =>
    await client.topic('t', utf8).read({ from: await cursorAt(client, offset, term - 1) });

  outage.fault = 'refuses';
  expect((await readAt(RECORDS + 1)).records).toMatchObject([{ value: 'new' }]);
  await expect(readAt(RECORDS)).rejects.toMatchObject({ code: 'NOT_YET', details: { archive: 'cursor' } });
  // A record on the disk proves a fork, and so does the tail. Only the store knows where the fork begins.
  for (const offset of [RECORDS + 2, RECORDS + 3]) {
    const check = client.admin.run('checkCursor', { topic: 't', cursor: await cursorAt(client, offset, term - 1) });
    await expect(check).rejects.toMatchObject({ code: 'NOT_YET', details: { archive: 'records' } });
  }

  outage.fault = undefined;
  await expect(readAt(RECORDS + 1)).rejects.toMatchObject({ code: 'STALE_TOKEN', details: { resumeOffset: RECORDS } });
});

test('nothing continues unchecked in a topic that has accepted a loss', async () => {
  await using outage = await Outage.start();
  const { admin, client } = outage.eu;
  const [clusterId, { id }] = [await idOf(client), await admin.describeTopic('t')];
  const timelines = [id, 2 ** 49].map((number, at) => ({ clusterId, number, firstOffsets: [at, at] }));
  await admin.run('setMirror', {
    topic: 't',
    mirror: { source: 'us', clusterId: 'us', topicId: 1, epoch: 1 },
    timelines,
  });
  await admin.run('promoteTopic', { topic: 't' });
  await outage.evict();
  outage.fault = 'refuses';
  await outage.eu.append('t', 'new');
  const cursor = await cursorAt(client, RECORDS, 1);
  const outcomes = await Promise.allSettled([
    client.topic('t').read({ from: cursor }),
    admin.run('checkCursor', { topic: 't', cursor }),
    outage.consume('done', 1),
  ]);
  expect(outcomes.map(({ status }) => status)).toEqual(['rejected', 'rejected', 'rejected']);
  expect(outcomes.slice(0, 2)).toMatchObject(Array(2).fill({ reason: { details: { archive: 'records' } } }));
});

test.each(['nothing', 'a term', 'a record'])('a deferred check outlasts its mirror, and finds %s', async (finding) => {
  await using outage = await Outage.start();
  const { eu, us } = outage;
  const term = await appendInLaterTerm(outage);
  const state = new MirrorState(stateRows(us.client), await idOf(eu.client));
  {
    await using mirror = new Mirror(eu, us, OPTIONS);
    await mirror.round('t');
  }
  // This is how the copy looks after the source was set back, and has reused the last offset.
  if (finding === 'a term') await state.setTerm('t', 0, term - 1);
  await us.admin.createTopic({ name: 'other' });
  await us.append('other', ...Array<string>(RECORDS + 1).fill('lost'));
  const target = (client: Client): Client =>
    intercepted(client, (method, [topic, options], call) => {
      const isCompared = finding === 'a record' && method === 'readBatches' && topic === 't';
      return isCompared && (options as { partition: number }).partition === 0
        ? client.topic('other').readBatches(options as object)
        : call();
    });
  await outage.evict();
  outage.fault = 'refuses';
  await eu.append('t', 'new');
  const problem = async (): Promise<string | undefined> => (await us.status())[0]!.problem;
  {
    await using mirror = new Mirror(eu, us, { ...OPTIONS, target });
    await until('the record', async () => (await us.client.topic('t').tail()).offset === RECORDS + 2);
    await mirror.round('t');
    expect(await problem()).toContain(`not been checked for a fork before offset ${RECORDS + 1} of term`);
  }

  outage.fault = undefined;
  await sleep(2_000);
  await using _ = new Mirror(eu, us, { ...OPTIONS, target });
  if (finding === 'nothing') await until('the check', async () => (await problem()) === undefined);
  else await until('the fork', async () => (await problem())?.includes('has records that its source does not have'));
  await eu.append('t', 'newer');
  await sleep(2_000);
  expect((await us.client.topic('t').tail()).offset).toBe(RECORDS + (finding === 'nothing' ? 3 : 2));
});

test.each(['running', 'restarted'])('a %s mirror checks before it copies what the store returns', async (how) => {
  await using outage = await Outage.start();
  const { eu, us } = outage;
  const term = await appendInLaterTerm(outage);
  const state = new MirrorState(stateRows(us.client), await idOf(eu.client));
  {
    await using mirror = new Mirror(eu, us, OPTIONS);
    await mirror.round('t');
  }
  await state.setTerm('t', 0, term - 1);
  await eu.append('t', 'another log');
  await outage.evict();
  outage.fault = 'refuses';
  const isStopped = async () => (await us.status())[0]!.problem?.includes('has records that its source does not have');
  {
    await using mirror = new Mirror(eu, us, OPTIONS);
    await until('the deferral', async () => {
      await state.rows.refresh();
      return state.deferredChecksOf('t', 0).length > 0;
    });
    await sleep(15_000);
    if (how === 'running') {
      outage.fault = undefined;
      await sleep(5_000);
      await mirror.requestRound();
      await until('the fork', isStopped);
    }
  }
  outage.fault = undefined;
  await sleep(2_000);
  await using _ = new Mirror(eu, us, OPTIONS);
  await until('the fork', isStopped);
  expect((await us.client.topic('t').tail()).offset).toBe(RECORDS + 1);
});

test('a mirror logs once that it copies the position of a group without its check', async () => {
  await using outage = await Outage.start();
  {
    await using mirror = new Mirror(outage.eu, outage.us, OPTIONS);
    await mirror.round('t');
  }
  await outage.evict();
  outage.fault = 'refuses';
  await using mirror = new Mirror(outage.eu, outage.us, OPTIONS);
  await mirror.round('t');
  await mirror.round('t');
  expect(mirror.log.match(/t\/0: position 3 of group midway was not checked for a fork/g)).toHaveLength(1);
});

test('a mirror that waits for evicted records does not check its cursor again', async () => {
  await using outage = await Outage.start();
  await outage.evict();
  outage.fault = 'refuses';
  let opened = 0;
  const target = (client: Client): Client =>
    intercepted(client, (method, [topic], call) => {
      if (method === 'batchAppender' && topic === 't') opened += 1;
      return call();
    });
  await using mirror = new Mirror(outage.eu, outage.us, { ...OPTIONS, target });
  await sleep(35_000);
  outage.fault = undefined;
  await mirror.round('t');
  expect(opened).toBe(2);
});
