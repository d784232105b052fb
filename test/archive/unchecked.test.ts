/** Checks for forks while the store is away: what may continue unchecked, and what still fails. */
// @module-tag slow
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { StoreError } from '../../src/base/store.ts';
import { type Client, utf8 } from '../../src/client/index.ts';
import { formatCursor, formatReadToken, LogError } from '../../src/protocol/index.ts';
import { lineageOf } from '../../src/protocol/lineage.ts';
import { BackupWriter } from '../../src/tools/backup/writer.ts';
import { MirrorState, stateRows } from '../../src/tools/mirror/state.ts';
import { logdrive } from '../support/command.ts';
import { copy, intercepted, Mirror, until } from '../tools/mirror/support.ts';
import { idOf } from './support/copies.ts';
import { Outage, RECORDS } from './support/outage.ts';
import { WatchedCluster } from './support/replicas.ts';

const OPTIONS = { pollMs: 200, requestTimeoutMs: 10_000 };

async function cursorAt(client: Client, offset: number, term: number): Promise<string> {
  const lineage = lineageOf(await client.admin.describeTopic('t'), 0, await idOf(client));
  return formatCursor([[0, { offset, seen: { lineage, term } }]]);
}

/** Appends a record in a term after the first one. @returns that term. */
async function appendInLaterTerm({ eu }: Outage): Promise<number> {
  await eu.append('t', 'last');
  return (await eu.client.topic('t').tail(0)).term;
}

test('a reader never passes a fork that only the store could show', async () => {
  await using outage = await Outage.start();
  const term = await appendInLaterTerm(outage);
  await outage.evict();
  await outage.eu.append('t', 'new');
  const client = outage.eu.connect(10_000);
  onTestFinished(() => client.close());
  const readAt = async (offset: number) =>
    await client.topic('t', utf8).read({ partition: 0, from: await cursorAt(client, offset, term - 1) });

  outage.fault = 'refuses';
  for (const offset of [RECORDS, RECORDS + 1]) {
    await expect(readAt(offset)).rejects.toMatchObject({ code: 'NOT_YET', details: { archive: 'cursor' } });
  }
  const { id: topicId } = await client.admin.describeTopic('t');
  const token = formatReadToken({ topicId, partition: 0, offset: RECORDS, term: term - 1 });
  await expect(client.topic('t').read({ partition: 0, from: { offset: RECORDS + 1 }, token })).rejects.toMatchObject({
    code: 'NOT_YET',
  });
  // A record on the disk proves a fork, and so does the tail. Only the store knows where the fork begins.
  for (const offset of [RECORDS + 2, RECORDS + 3]) {
    const check = client.admin.run('checkCursor', { topic: 't', cursor: await cursorAt(client, offset, term - 1) });
    await expect(check).rejects.toMatchObject({ code: 'NOT_YET', details: { archive: 'records' } });
  }

  outage.fault = undefined;
  await expect(readAt(RECORDS + 1)).rejects.toMatchObject({ code: 'STALE_TOKEN', details: { resumeOffset: RECORDS } });
});

test('a follower that alone lacks the store lets its leader find a fork', async () => {
  const scene = await new WatchedCluster().start();
  const { cluster, leader: follower } = scene;
  const { term } = scene.replica(follower);
  await scene.transferTo(scene.followers[0]!);
  await scene.fill(6);
  await scene.evicted(12);
  scene.before = ({ id }) => {
    if (id === follower) throw new StoreError('unavailable', 'memory/ is away');
  };
  await cluster.time.advance(1_000);
  const request = { topic: { name: 't' }, partition: 0, bytesMax: 1, waitMs: 0, level: 'any' } as const;
  const { lineage } = await cluster.wait(cluster.broker(follower).read({ ...request, start: { kind: 'latest' } }));
  const start = { kind: 'offset', offset: scene.replica(follower).archive.localOffset } as const;
  const reading = cluster.broker(follower).read({ ...request, start, seen: { lineage: lineage!, term } });
  expect(await cluster.wait(reading.catch((error: unknown) => error))).toMatchObject({ code: 'STALE_TOKEN' });
});

test('a check that the stored terms decide starts no download', async () => {
  const scene = await new WatchedCluster().start();
  const { cluster, leader } = scene;
  await scene.fill(6);
  await scene.evicted(12);
  await cluster.time.advance(5_000);
  const request = { topic: { name: 't' }, partition: 0, bytesMax: 1, waitMs: 0, level: 'any' } as const;
  const { lineage } = await cluster.wait(cluster.broker(leader).read({ ...request, start: { kind: 'latest' } }));
  const cursor = formatCursor([[0, { offset: 1, seen: { lineage: lineage!, term: scene.replica(leader).term } }]]);
  scene.requests.length = 0;
  for (const id of [leader, ...scene.followers]) {
    const check = cluster.broker(id).run('checkCursor', { topic: 't', cursor });
    expect(await cluster.wait(check)).toEqual({ isChecked: true });
  }
  await cluster.time.advance(1_000);
  expect(scene.requests).toEqual([]);
});

/** The next recovery point looks as if the source had since replaced the last record of each partition. */
function misrecordLastBatches(): { mockRestore(): void } {
  const { write } = BackupWriter.prototype;
  const spy = vi.spyOn(BackupWriter.prototype, 'write').mockImplementation(function (this: BackupWriter, block) {
    if (block.kind !== 'end') return write.call(this, block);
    const lastBatches = block.end.lastBatches!.map((marks) => marks.map((mark) => mark && { ...mark, crc: 0 }));
    return write.call(this, { ...block, end: { ...block.end, lastBatches } });
  });
  onTestFinished(() => spy.mockRestore());
  return spy;
}

test.each([true, false])('increments repeat a check until the store answers (a fork: %s)', async (isForked) => {
  await using outage = await Outage.start();
  const folder = mkdtempSync(join(tmpdir(), 'logdrive-unchecked-'));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const save = async (): Promise<string> => {
    const { code, stderr } = await logdrive(['snapshot', 'save', `${folder}/`, '-s', outage.eu.url]);
    expect(code, stderr).toBe(0);
    return stderr;
  };
  const misrecording = isForked ? misrecordLastBatches() : undefined;
  await save();
  misrecording?.mockRestore();
  await outage.evict();
  outage.fault = 'refuses';
  await outage.append(1);
  expect(await save()).toContain(`t/0: the end of the last recovery point at offset ${RECORDS} was not checked`);
  expect.soft(await save()).toContain(`t/0: the end of an earlier recovery point at offset ${RECORDS} was not checked`);

  outage.fault = undefined;
  await sleep(2_000);
  expect((await save()).includes('t is saved whole, because its log differs')).toBe(isForked);
  outage.fault = 'refuses';
  await outage.elect();
  expect(await save()).not.toContain('an earlier recovery point');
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
    client.topic('t').read({ partition: 0, from: cursor }),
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
    await until('the record', async () => (await us.client.topic('t').tail(0)).offset === RECORDS + 2);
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
  expect((await us.client.topic('t').tail(0)).offset).toBe(RECORDS + (finding === 'nothing' ? 3 : 2));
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
  expect((await us.client.topic('t').tail(0)).offset).toBe(RECORDS + 1);
});

test('the status says why a deferred check is still open, and a promotion warns of that check', async () => {
  await using outage = await Outage.start();
  const { eu, us } = outage;
  await copy(eu, us, ['t'], OPTIONS);
  await outage.evict();
  outage.fault = 'refuses';
  const problem = async (): Promise<string> => (await us.status())[0]!.problem ?? '';
  let failure: LogError | undefined;
  const source = (client: Client): Client =>
    intercepted(client, (method, [topic], call) =>
      failure !== undefined && method === 'readBatches' && topic === 't' ? Promise.reject(failure) : call(),
    );
  {
    await using mirror = new Mirror(eu, us, { ...OPTIONS, source });
    const shown = (ending: string) =>
      until(ending, async () => {
        await mirror.round('t');
        return (await problem()).endsWith(ending);
      });
    await shown('because an archive could not be read.');
    failure = new LogError('STORAGE_CORRUPT', 'The disk is damaged.');
    // The read that is in progress must not reach the store.
    await sleep(OPTIONS.requestTimeoutMs);
    outage.fault = undefined;
    await shown('The last attempt to check it failed: The disk is damaged.');
    outage.fault = 'refuses';
    await outage.elect();
    failure = undefined;
    await shown('because an archive could not be read.');
  }
  await us.promote();
  expect(us.warnings).toContainEqual(expect.stringContaining('t/0: The copy has not been checked for a fork'));
});

test('an altered object that the copy already has stops neither a mirror nor a switch', async () => {
  await using outage = await Outage.start();
  const { eu, us } = outage;
  await copy(eu, us, ['t'], OPTIONS);
  await outage.evict();
  outage.alterObjects();
  await outage.append(1);
  await using _ = new Mirror(eu, us, OPTIONS);
  await until('the record', async () => (await us.client.topic('t').tail(0)).offset === RECORDS + 1);
  const { code, stderr } = await logdrive(['mirror', 'switch', '--from', eu.url, '--to', us.url, '-t', 't']);
  expect(code, stderr).toBe(0);
  expect(stderr).toContain('t/0: The copy has not been checked for a fork');
});

test.each(['promoted with a warning', 'deleted and switched'])('a copy with a deferred fork is %s', async (how) => {
  await using outage = await Outage.start();
  const { eu, us } = outage;
  const term = await appendInLaterTerm(outage);
  await copy(eu, us, ['t'], OPTIONS);
  await new MirrorState(stateRows(us.client), await idOf(eu.client)).setTerm('t', 0, term - 1);
  await outage.evict();
  outage.fault = 'refuses';
  await using mirror = new Mirror(eu, us, OPTIONS);
  await mirror.round('t');
  outage.fault = undefined;
  await mirror.logged('has records that its source does not have');
  if (how === 'promoted with a warning') {
    await us.promote();
    expect(us.warnings).toContainEqual(expect.stringContaining('t/0: The copy has records that its source does not'));
  } else {
    await us.admin.deleteTopic('t');
    const { code, stderr } = await logdrive(['mirror', 'switch', '--from', eu.url, '--to', us.url, '-t', 't']);
    expect(code, stderr).toBe(0);
  }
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
