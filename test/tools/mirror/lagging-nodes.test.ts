/** Answers from a node that lags, or is cut off from its cluster, cost no data and hide no lag. */
// @module-tag slow
import { afterEach, beforeEach, expect, test } from 'vitest';
import { type Client, LogError, nodePlatform, type TopicInfo, utf8 } from '../../../src/client/index.ts';
import { type GroupInfo, MARKER_HEADER, type QueueInfo } from '../../../src/protocol/index.ts';
import { copy, HOUR_MS, intercepted, listOf, Mirror, Region, until } from './support.ts';

let eu: Region;
let us: Region;

beforeEach(async () => {
  [eu, us] = await Promise.all([Region.start(), Region.start()]);
  await eu.admin.createTopic({ name: 'orders' });
  await eu.client.topic('orders', utf8).append({ key: 'first', value: 'a' });
  await copy(eu, us, ['orders']);
});
afterEach(() => Promise.all([eu, us].map((region) => region[Symbol.asyncDispose]())));

/** A client whose plain descriptions of topics are replaced by the result of `change`. */
function describing(client: Client, change: (topic: TopicInfo) => TopicInfo): Client {
  return intercepted(client, async (method, _, call) =>
    method === 'describeTopic' ? change((await call()) as TopicInfo) : call(),
  );
}

/** A client of a cluster whose catalog has no leader while `isLost` returns true. */
function withoutCatalogLeader(client: Client, isLost: () => boolean): Client {
  return intercepted(client, (method, [, fields], call) => {
    const fails = isLost() && method === 'run' && (fields as { linearizable?: boolean }).linearizable === true;
    return fails ? Promise.reject(new LogError('NO_LEADER', 'No majority.')) : call();
  });
}

/** Copies the topic through polls of which the first ten are outdated. @returns the streams after a promotion. */
async function promotedStreams(outdated: (topic: TopicInfo) => TopicInfo): Promise<readonly string[]> {
  let polls = 0;
  const source = (client: Client): Client => describing(client, (topic) => (++polls > 10 ? topic : outdated(topic)));
  await using mirror = new Mirror(eu, us, { source });
  await until('the streams', async () => (await us.admin.describeTopic('orders')).streams);
  await mirror.round('orders');
  await us.promote();
  return (await listOf(us.admin.listStreams('orders'))).map(({ stream }) => stream);
}

test('keeps a stream deleted although the polled node has not learned of streams', async () => {
  await eu.admin.enableStreams('orders');
  await eu.client.topic('orders').stream('first').delete();
  expect(await promotedStreams(({ streams: _, ...topic }) => topic)).toEqual([]);
});

test('does not enable streams early because the polled replica lags', async () => {
  await eu.client.topic('orders', utf8).append({ key: 'first', value: '', headers: { [MARKER_HEADER]: 'delete' } });
  await eu.admin.enableStreams('orders');
  const outdated = (topic: TopicInfo): TopicInfo => ({
    ...topic,
    partitions: [{ ...topic.partitions[0]!, tail: 1, streamsFrom: 1, isStreamsFromFinal: false }],
  });
  expect(await promotedStreams(outdated)).toEqual(['first']);
});

test('enables streams although the leader of the source has damage in records that are already copied', async () => {
  await eu.admin.enableStreams('orders');
  await eu.client.topic('orders', utf8).stream('second').append('b');
  const damaged = (topic: TopicInfo): TopicInfo => ({
    ...topic,
    partitions: [{ ...topic.partitions[0]!, state: 'damaged' }],
  });
  await using _mirror = new Mirror(eu, us, { source: (client) => describing(client, damaged) });
  await until('the record', async () => (await us.values('orders')).includes('b'));
  expect(await us.admin.describeTopic('orders')).toMatchObject({ streams: true, partitions: [{ streamsFrom: 1 }] });
});

test('copies the records after a trim while the catalog of the source has no leader', async () => {
  await eu.append('orders', 'b', 'snapshot');
  await eu.admin.trim('orders', 2);
  await using _mirror = new Mirror(eu, us, { source: (client) => withoutCatalogLeader(client, () => true) });
  await until('the snapshot', async () => (await us.client.topic('orders').tail()).offset === 3);
  expect(await us.values('orders')).toEqual(['snapshot']);
});

test('counts the lag from the last round while the source answers only polls', async () => {
  let [aheadMs, polls] = [0, 0];
  const clock = { ...nodePlatform.clock, nowMs: () => nodePlatform.clock.nowMs() + aheadMs };
  let isCutOff = false;
  const source = (client: Client): Client =>
    describing(
      withoutCatalogLeader(client, () => isCutOff),
      (topic) => {
        polls += 1;
        return topic;
      },
    );
  await using mirror = new Mirror(eu, us, { source, env: { ...nodePlatform, clock } });
  await mirror.round('orders');
  isCutOff = true;
  await mirror.requestRound();
  await mirror.logged('No majority.');
  [aheadMs, polls] = [HOUR_MS, 0];
  await until('further polls', () => polls > 2);
  expect(mirror.lag().get('orders')).toBeGreaterThanOrEqual(3_600);
});

test('keeps the state of a copy that a lagging node of the target describes as it was before a failback', async () => {
  await us.promote();
  const id = await us.appendLater('orders', 'later');
  const before = await eu.admin.describeTopic('orders');
  await copy(us, eu, ['orders']);
  {
    const source = (client: Client): Client => withoutCatalogLeader(client, () => true);
    await using mirror = new Mirror(us, eu, { source, target: (client) => describing(client, () => before) });
    await until('the adoption', () => mirror.lag().has('orders'));
  }
  await eu.promote();
  expect(await eu.delayedIds('orders')).toEqual([id]);
});

test('promotes a copy that a lagging node describes as it was before a failback', async () => {
  await us.promote();
  const before = await eu.admin.describeTopic('orders');
  await copy(us, eu, ['orders']);
  const lagging = describing(eu.client, () => before);
  expect(await eu.promote(['orders'], lagging)).toMatchObject([{ topic: 'orders' }]);
});

test.each([
  { state: 'ok', streamsFrom: 1, isStreamsFromFinal: false },
  { state: 'damaged', streamsFrom: 0, isStreamsFromFinal: false },
])('does not create a copy with the start of the streams of a lagging replica: %j', async (replica) => {
  await us.admin.deleteTopic('orders');
  await eu.client.topic('orders', utf8).append({ key: 'first', value: '', headers: { [MARKER_HEADER]: 'delete' } });
  await eu.admin.enableStreams('orders');
  let answers = 0;
  const source = (client: Client): Client =>
    intercepted(client, async (method, [name], call) => {
      const result = await call();
      if ((method === 'run' ? name : method) !== 'describeTopic' || ++answers > 4) return result;
      const topic = result as TopicInfo;
      return { ...topic, partitions: [{ ...topic.partitions[0]!, tail: 1, storedBytes: undefined, ...replica }] };
    });
  await copy(eu, us, ['orders'], { source });
  await us.promote();
  expect(await listOf(us.admin.listStreams('orders'))).toMatchObject([{ stream: 'first' }]);
});

test('holds a marker back while the switch of its source to streams is unfinished', async () => {
  await eu.admin.enableStreams('orders');
  const topic = eu.client.topic('orders', utf8);
  await topic.append({ key: 'bob', value: 'a' });
  await topic.append({ key: 'bob', value: '', headers: { [MARKER_HEADER]: 'delete' } });
  let [isUnfinished, reads] = [true, 0];
  // The log has begun its streams, and the catalog has not completed the switch yet.
  const source = (client: Client): Client =>
    intercepted(client, async (method, [name], call) => {
      const result = await call();
      if (method === 'readBatches') reads += 1;
      if ((method === 'run' ? name : method) !== 'describeTopic' || !isUnfinished) return result;
      const { streams: _streams, partitions, ...info } = result as TopicInfo;
      const plain = partitions.map(({ streamsFrom: _from, ...one }) => ({ ...one, isStreamsFromFinal: false }));
      return { ...info, partitions: plain };
    });
  const { offset: tail } = await topic.tail();
  const isCopied = async (): Promise<boolean> => (await us.client.topic('orders').tail()).offset === tail;
  {
    await using _mirror = new Mirror(eu, us, { source });
    await until('several reads or a copy', async () => reads > 3 || (await isCopied()));
    isUnfinished = false;
    await until('the streams', async () => (await us.admin.describeTopic('orders')).streams);
    await until('the marker', isCopied);
  }
  expect(await until('the streams', () => listOf(us.admin.listStreams('orders')))).toMatchObject([{ stream: 'first' }]);
});

test.each(['exists', 'is new'])('ignores a history from before a failback if the copy %s', async (when) => {
  const before = await eu.admin.describeTopic('orders');
  await us.promote();
  await copy(us, eu, ['orders']);
  await eu.promote();
  const id = await eu.appendLater('orders', 'later');
  if (when === 'exists') await copy(eu, us, ['orders']);
  else await us.admin.deleteTopic('orders');
  const described = async () => (await listOf(us.admin.listTopics())).find(({ name }) => name === 'orders')?.timelines;
  const timelines = await described();
  {
    let polls = 0;
    const outdated = (): TopicInfo => {
      polls += 1;
      return before;
    };
    await using _mirror = new Mirror(eu, us, { source: (client) => describing(client, outdated) });
    await until('a second poll', () => polls > 1);
  }
  expect(await described()).toEqual(timelines);
  if (when === 'is new') await copy(eu, us, ['orders']);
  await us.promote();
  expect(await us.delayedIds('orders')).toEqual([id]);
});

test('creates a copy while the catalog of the source has no leader', async () => {
  await us.admin.deleteTopic('orders');
  await using _mirror = new Mirror(eu, us, { source: (client) => withoutCatalogLeader(client, () => true) });
  await until('the record', async () => (await us.values('orders')).includes('a'));
});

test.each([false, true])('does not return to an outdated retention (catalog without a leader: %s)', async (isLost) => {
  await eu.admin.setRetention('orders', { maxAgeMs: HOUR_MS });
  await copy(eu, us, ['orders']);
  await eu.append('orders', 'b');
  const outdated = (topic: TopicInfo): TopicInfo => ({ ...topic, retention: { ...topic.retention, maxAgeMs: 1 } });
  const source = (client: Client): Client =>
    describing(
      withoutCatalogLeader(client, () => isLost),
      outdated,
    );
  await using _mirror = new Mirror(eu, us, { source });
  await until('the record', async () => (await us.values('orders')).includes('b'));
  expect((await us.admin.describeTopic('orders')).retention).toEqual({ maxAgeMs: HOUR_MS });
});

test.each(['retention', 'streams'])('completes no round while the polls miss a change of the %s', async (what) => {
  const before = await eu.admin.describeTopic('orders');
  const beforeMs = Date.now();
  await (what === 'streams' ? eu.admin.enableStreams('orders') : eu.admin.setRetention('orders', { maxRecords: 9 }));
  await using mirror = new Mirror(eu, us, { source: (client) => describing(client, () => before) });
  const { state } = await mirror.requestRound();
  const report = await until('a round', async () => {
    await state.rows.refresh();
    const found = state.reportOf('orders');
    return (found?.progress[0]?.syncedAtMs ?? 0) > beforeMs && found;
  });
  expect(report.stateAtMs).toBeLessThanOrEqual(beforeMs);
});

test('keeps the retention when it promotes through a node that reports an earlier one', async () => {
  await eu.admin.ensureQueue({ topic: 'orders', name: 'mails', from: 'earliest' });
  await eu.admin.setRetention('orders', { maxAgeMs: HOUR_MS, settled: true });
  await copy(eu, us, ['orders']);
  const lagging = describing(us.client, (topic) => ({ ...topic, retention: { ...topic.retention, maxAgeMs: 1 } }));
  await us.promote(['*'], lagging);
  expect((await us.admin.describeTopic('orders')).retention).toEqual({ maxAgeMs: HOUR_MS, settled: true });
});

test('keeps the state of a queue in a partition that the describing node has not learned of', async () => {
  await eu.admin.setPartitions('orders', 2);
  await eu.admin.ensureQueue({ topic: 'orders', name: 'mails', from: 'earliest', deadLetters: false });
  await eu.client.topic('orders', utf8).append({ value: 'b', partition: 1 });
  await eu.work('orders', 'mails', 2);
  await copy(eu, us, ['orders']);
  let answers = 0;
  const source = (client: Client): Client =>
    intercepted(client, async (method, _, call) => {
      if (method !== 'describeQueue') return await call();
      const queue = (await call()) as QueueInfo;
      answers += 1;
      return { ...queue, partitions: queue.partitions.slice(0, 1) };
    });
  {
    await using mirror = new Mirror(eu, us, { source });
    for (const round of [1, 2]) {
      await mirror.requestRound();
      await until('an export', () => answers >= round);
    }
  }
  await us.promote();
  const { partitions } = await us.admin.describeQueue('orders', 'mails');
  expect(partitions.map(({ firstOpen }) => firstOpen)).toEqual([1, 1]);
});

test('keeps a group that also reads a topic of which a node of the target has not learned', async () => {
  await eu.admin.savePositions('billing', [{ topic: 'orders', partition: 0, next: 1 }]);
  await copy(eu, us, ['orders']);
  await us.admin.createTopic({ name: 'local' });
  await us.append('local', 'a');
  await us.admin.savePositions('billing', [{ topic: 'local', partition: 0, next: 1 }]);
  await eu.admin.deleteGroup('billing');
  const target = (client: Client): Client =>
    intercepted(client, async (method, _, call) => {
      if (method !== 'describeGroup') return await call();
      const group = (await call()) as GroupInfo;
      return { ...group, partitions: group.partitions.filter(({ topic }) => topic !== 'local') };
    });
  await copy(eu, us, ['orders'], { target });
  const { partitions } = await us.admin.describeGroup('billing');
  expect(partitions).toContainEqual(expect.objectContaining({ topic: 'local', next: 1 }));
});
