/** Answers from a node that lags, or is cut off from its cluster, cost no data and hide no lag. */
// @module-tag slow
import { afterEach, beforeEach, expect, test } from 'vitest';
import { type Client, LogError, nodePlatform, type TopicInfo, utf8 } from '../../../src/client/index.ts';
import { MARKER_HEADER } from '../../../src/protocol/index.ts';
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
    partitions: [{ ...topic.partitions[0]!, tail: 1, streamsFrom: 1 }],
  });
  expect(await promotedStreams(outdated)).toEqual(['first']);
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
