/** An existing topic becomes a copy without losing anything that its source never had. */
// @module-tag slow
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { type Client, nodePlatform, type TopicInfo, utf8 } from '../../../src/client/index.ts';
import { LogError, MARKER_HEADER } from '../../../src/protocol/index.ts';
import { switchOver } from '../../../src/tools/mirror/switch.ts';
import { tailOf } from '../../../src/tools/mirror/topics.ts';
import { copy, Death, intercepted, listOf, Mirror, QUICK, Region, until } from './support.ts';

let eu: Region;
let us: Region;

beforeEach(async () => {
  [eu, us] = await Promise.all([Region.start(), Region.start()]);
});
afterEach(() => Promise.all([eu, us].map((region) => region[Symbol.asyncDispose]())));

async function failOver(topic: string): Promise<void> {
  await copy(eu, us, [topic], { topics: [topic] });
  await us.promote([topic]);
}

test('asks before it deletes records above the fork, even if the source has nothing left to compare', async () => {
  await eu.admin.createTopic({ name: 'orders' });
  await eu.append('orders', 'a', 'b');
  await failOver('orders');
  await eu.append('orders', 'never copied');
  await us.append('orders', 'c', 'd', 'e');
  await us.admin.trim('orders', 4);
  {
    await using mirror = new Mirror(us, eu, { discarded: ['orders/0:2-4'] });
    expect(await mirror.flags()).toEqual(['orders/0:2-3']);
    const [row] = await until('a refusal in the status', async () => (await eu.status()).length > 0 && eu.status());
    expect(row).toMatchObject({ topic: 'orders', problem: expect.stringContaining('--discard-from orders/0:2-3') });
  }
  expect(await eu.values('orders')).toEqual(['a', 'b', 'never copied']);
  await copy(us, eu, ['orders'], { discarded: ['orders/0:2-3'] });
  expect(await eu.values('orders')).toEqual(['e']);
});

test('needs no flag and keeps the records if nothing lies above the fork, in both directions', async () => {
  const { id } = await eu.admin.createTopic({ name: 'orders' });
  await eu.append('orders', 'a');
  await failOver('orders');
  await us.admin.setPartitions('orders', 2);
  await us.append('orders', 'b');
  await copy(us, eu, ['orders']);
  await eu.promote();
  await eu.append('orders', 'c');
  await copy(eu, us, ['orders']);
  expect(await us.values('orders')).toEqual(['a', 'b', 'c']);
  const [first, second] = await Promise.all([eu, us].map(({ admin }) => admin.describeTopic('orders')));
  expect([first!.id, first!.partitions.length, first!.timelines!.length]).toEqual([id, 2, 3]);
  expect(second!.timelines).toEqual(first!.timelines);
});

test('keeps a stream although the first cluster was switched to streams at an earlier offset', async () => {
  await eu.admin.createTopic({ name: 'chats' });
  await eu.client.topic('chats', utf8).append({ key: 'bob', value: 'a' });
  await failOver('chats');
  await eu.admin.enableStreams('chats');
  await us.client.topic('chats', utf8).append({ key: 'bob', value: '', headers: { [MARKER_HEADER]: 'delete' } });
  await us.admin.enableStreams('chats');
  await copy(us, eu, ['chats'], { discarded: ['chats/0:1-1'] });
  await eu.promote();
  expect(await until('the streams', () => listOf(eu.admin.listStreams('chats')))).toMatchObject([{ stream: 'bob' }]);
});

test('waits for an unfinished switch to streams in the first cluster before it compares', async () => {
  await eu.admin.createTopic({ name: 'chats' });
  await eu.client.topic('chats', utf8).append({ key: 'bob', value: 'a' });
  await failOver('chats');
  await us.client.topic('chats', utf8).append({ key: 'bob', value: '', headers: { [MARKER_HEADER]: 'delete' } });
  await us.admin.enableStreams('chats');
  const switched = eu.admin.enableStreams('chats');
  await until('the start of the switch', async () => {
    await expect(eu.admin.setPartitions('chats', 1)).rejects.toThrow('has streams');
    return true;
  });
  await using mirror = new Mirror(us, eu);
  await switched;
  expect(await mirror.flags()).toEqual(['chats/0:1-1']);
});

/** Runs `change` once, just before the mirror fences the topic. */
function beforeFence(change: () => Promise<unknown>): (client: Client) => Client {
  let changed: Promise<unknown> | undefined;
  return (client) =>
    intercepted(client, async (method, [operation], call) => {
      if (method === 'setMirror' || operation === 'setDemotion') changed ??= change();
      await changed;
      return await call();
    });
}

test('asks before it deletes a partition that was added just before the fence', async () => {
  await eu.admin.createTopic({ name: 'orders' });
  await failOver('orders');
  await eu.append('orders', 'named');
  const target = beforeFence(async () => {
    // The region's own client may cache the old number of partitions.
    await using client = eu.connect();
    await client.admin.setPartitions('orders', 2);
    await client.topic('orders', utf8).append({ value: 'not named', partition: 1 });
  });
  await using mirror = new Mirror(us, eu, { target, discarded: ['orders/0:0-1'] });
  await until('a flag or a copy', async () => mirror.log.includes('--discard-from') || !(await eu.values('orders'))[0]);
  expect((await eu.admin.describeTopic('orders')).partitions).toMatchObject([{ tail: 1 }, { tail: 1 }]);
  expect(await mirror.flags()).toEqual(['orders/0:0-1', 'orders/1:0-1']);
});

async function recreateOrders(): Promise<void> {
  // The region's own client may cache the old topic.
  await using client = eu.connect();
  await client.admin.deleteTopic('orders');
  await client.admin.createTopic({ name: 'orders' });
  await client.topic('orders', utf8).append({ value: 'never copied' });
}

test('does not apply new settings of the source to a topic that has replaced the copy', async () => {
  await us.admin.createTopic({ name: 'orders' });
  let replaced: Promise<unknown> | undefined;
  const target = (client: Client): Client =>
    intercepted(client, async (_, [operation], call) => {
      if (operation === 'setPartitions') replaced ??= recreateOrders();
      await replaced;
      return await call();
    });
  await using mirror = new Mirror(us, eu, { target });
  await mirror.round('orders');
  await us.admin.setPartitions('orders', 2);
  expect(await mirror.flags()).toEqual(['orders/0:0-1']);
  expect((await eu.admin.describeTopic('orders')).partitions).toHaveLength(1);
  expect((await eu.admin.describeTopic('orders')).mirror).toBeUndefined();
});

test('keeps the records of a topic that is recreated just before the fence', async () => {
  await eu.admin.createTopic({ name: 'orders' });
  await eu.append('orders', 'a');
  await failOver('orders');
  await us.append('orders', 'b');
  await us.admin.trim('orders', 1);
  await using mirror = new Mirror(us, eu, { target: beforeFence(recreateOrders) });
  const partition = async () => (await eu.admin.describeTopic('orders')).partitions[0]!;
  await until(
    'a flag or a trim',
    async () => mirror.log.includes('--discard-from') || (await partition()).earliest > 0,
  );
  expect(await partition()).toMatchObject({ earliest: 0, tail: 1 });
  expect(await mirror.flags()).toEqual(['orders/0:0-1']);
});

test('notices a switch to streams just before the fence', async () => {
  await eu.admin.createTopic({ name: 'chats' });
  await eu.client.topic('chats', utf8).append({ key: 'bob', value: 'a' });
  await failOver('chats');
  await us.client.topic('chats', utf8).append({ key: 'bob', value: '', headers: { [MARKER_HEADER]: 'delete' } });
  await us.admin.enableStreams('chats');
  await using mirror = new Mirror(us, eu, { target: beforeFence(() => eu.admin.enableStreams('chats')) });
  await until(
    'a flag or a copy',
    async () => mirror.log.includes('--discard-from') || (await tailOf(eu.client, 'chats', 0)) > 1,
  );
  expect(await until('the streams', () => listOf(eu.admin.listStreams('chats')))).toMatchObject([{ stream: 'bob' }]);
  expect(await mirror.flags()).toEqual(['chats/0:1-1']);
});

test('asks before it copies a marker to a related topic whose streams begin after its tail', async () => {
  // These are a copy that was promoted before it reached the start of its streams, and a restore of that topic.
  const mirror = { source: 'lost', clusterId: 'lost', topicId: 1000, epoch: 1 };
  const spec = { name: 'chats', streams: true, mirror } as const;
  await eu.admin.createTopic({
    ...spec,
    streamsFrom: [5],
    timelines: [{ clusterId: 'lost', number: 1000, firstOffsets: [] }],
  });
  const { timelines } = await eu.admin.promoteTopic('chats');
  await us.admin.createTopic({ ...spec, timelines: timelines! });
  await us.admin.promoteTopic('chats');
  const stream = us.client.topic('chats', utf8).stream('bob');
  await stream.append('a');
  await stream.delete();
  await using running = new Mirror(us, eu);
  await until(
    'a flag or a copy',
    async () => running.log.includes('--discard-from') || (await tailOf(eu.client, 'chats', 0)) > 1,
  );
  expect(await until('the streams', () => listOf(eu.admin.listStreams('chats')))).toEqual([]);
  expect(await running.flags()).toEqual(['chats/0:0-0@1']);
});

test('needs no flag if the streams begin at different offsets, but no marker lies between them', async () => {
  await eu.admin.createTopic({ name: 'chats' });
  await eu.client.topic('chats', utf8).append({ key: 'bob', value: 'a' });
  await failOver('chats');
  await eu.admin.enableStreams('chats');
  const topic = us.client.topic('chats', utf8);
  await topic.append({ key: 'ann', value: 'b' });
  await topic.append({ value: 'no key' });
  await us.admin.enableStreams('chats');
  await topic.append({ key: 'bob', value: '', headers: { [MARKER_HEADER]: 'delete' } });
  await copy(us, eu, ['chats']);
  await eu.promote();
  expect(await until('the streams', () => listOf(eu.admin.listStreams('chats')))).toMatchObject([{ stream: 'ann' }]);
});

test('needs no flag if the streams of the promoted copy begin later, within the common records', async () => {
  await eu.admin.createTopic({ name: 'chats' });
  await copy(eu, us, ['chats']);
  await eu.admin.enableStreams('chats');
  await eu.client.topic('chats', utf8).stream('bob').append('a');
  // The polled node has not learned of the streams, so the copy passes their start.
  const source = (client: Client): Client =>
    intercepted(client, async (method, _, call) => {
      if (method !== 'describeTopic') return await call();
      const { streams: _streams, partitions, ...topic } = (await call()) as TopicInfo;
      const plain = partitions.map(({ streamsFrom: _from, isStreamsFromFinal: _final, ...partition }) => partition);
      return { ...topic, partitions: plain };
    });
  {
    await using _mirror = new Mirror(eu, us, { source });
    await until('the record', async () => (await us.values('chats')).length === 1);
  }
  await us.promote();
  await us.admin.enableStreams('chats');
  await copy(us, eu, ['chats']);
  expect(await eu.admin.describeTopic('chats')).toMatchObject({ partitions: [{ streamsFrom: 0, tail: 1 }] });
});

test.each(['source is trimmed', 'copy starts over'])(
  'reports records that it had trimmed until the %s',
  async (how) => {
    await eu.admin.createTopic({ name: 'orders' });
    await eu.append('orders', 'a', 'b');
    await failOver('orders');
    await eu.admin.trim('orders', 1);
    await us.append('orders', 'c');
    let discarded: readonly string[];
    {
      await using mirror = new Mirror(us, eu);
      discarded = await mirror.flags();
      const row = await until('a round', async () => (await eu.status()).find((one) => one.stateAtMs && one.problem));
      expect(row).toMatchObject({ copied: 3, syncedAtMs: undefined, problem: expect.stringContaining('0 below 1') });
      const parts = { env: nodePlatform, intervals: QUICK, source: us.client, target: eu.client, topics: ['*'] };
      await expect(switchOver({ ...parts, timeoutMs: 500, log: () => {}, warn: () => {} })).rejects.toThrow(
        'lacks old',
      );
    }
    if (how === 'source is trimmed') await us.admin.trim('orders', 1);
    await copy(us, eu, ['orders'], how === 'source is trimmed' ? {} : { discarded });
    expect(await eu.values('orders')).toEqual(how === 'source is trimmed' ? ['b', 'c'] : ['a', 'b', 'c']);
  },
);

test('does not undo a promotion, and a flag is void after the next one', async () => {
  await eu.admin.createTopic({ name: 'orders' });
  await failOver('orders');
  const flagsOf = async (discarded: readonly string[]): Promise<readonly string[]> => {
    await using mirror = new Mirror(eu, us, { discarded });
    const flags = await mirror.flags();
    expect(await us.status()).toEqual([]);
    return flags;
  };
  const flags = await flagsOf([]);
  await copy(eu, us, ['orders'], { discarded: flags });
  await us.promote();
  expect(await flagsOf(flags)).not.toEqual(flags);
});

describe('undoing a promotion', () => {
  let discarded: readonly string[];
  let promotedToken: number;

  beforeEach(async () => {
    await eu.admin.createTopic({ name: 'orders' });
    await failOver('orders');
    promotedToken = await us.lockToken();
    await using mirror = new Mirror(eu, us);
    discarded = await mirror.flags();
  });

  function withoutAdmin(client: Client): Client {
    return intercepted(client, (_, [operation], call) =>
      operation === 'raiseFencingTokens' ? Promise.reject(new LogError('FORBIDDEN')) : call(),
    );
  }

  test('raises the fencing tokens of the source, but only with the flags', async () => {
    // A process that still runs in the first cluster must not fence the applications of the promoted topic.
    expect(await eu.lockToken()).toBeLessThan(promotedToken);
    await copy(eu, us, ['orders'], { discarded });
    expect(await eu.lockToken()).toBeGreaterThan(await us.lockToken());
  });

  test('keeps the promotion without the token of an administrator', async () => {
    {
      await using mirror = new Mirror(eu, us, { discarded, source: withoutAdmin });
      await mirror.logged('the token of an administrator');
      expect(mirror.log).toContain('topic "orders"');
    }
    expect((await us.admin.describeTopic('orders')).mirror).toMatchObject({ isPromoted: true });
    expect((await us.admin.describeTopic('orders')).demotion).toBeUndefined();
    await copy(eu, us, ['orders'], { discarded });
    expect(await eu.lockToken()).toBeGreaterThan(promotedToken);
  });

  test('differs from a failback, which needs no administrator', async () => {
    await copy(us, eu, ['orders'], { source: withoutAdmin });
    await eu.promote();
    await copy(eu, us, ['orders'], { source: withoutAdmin });
  });
});

test('asks before it cancels a delayed record that the source never received', async () => {
  await eu.admin.createTopic({ name: 'reminders' });
  const copied = await eu.appendLater('reminders', 'copied');
  await failOver('reminders');
  const lost = await eu.appendLater('reminders', 'never copied');
  let flags: readonly string[];
  {
    await using mirror = new Mirror(us, eu);
    flags = await mirror.flags();
    expect(mirror.log).toContain(`not known to have received: ${lost}.`);
  }
  expect(await eu.delayedIds('reminders')).toEqual([copied, lost].sort());
  await copy(us, eu, ['reminders'], { discarded: flags });
  expect(await eu.delayedIds('reminders')).toEqual([]);
});

test('follows what the source did to delayed records and queues, and keeps a queue that it never had', async () => {
  await eu.admin.createTopic({ name: 'orders' });
  for (const name of ['kept', 'deleted']) await eu.admin.ensureQueue({ topic: 'orders', name, deadLetters: false });
  const [kept, canceled] = [await eu.appendLater('orders', 'kept'), await eu.appendLater('orders', 'canceled')];
  await failOver('orders');
  await eu.admin.ensureQueue({ topic: 'orders', name: 'own', deadLetters: false });
  expect(await us.admin.cancelLater('orders', canceled)).toBe(true);
  await us.admin.deleteQueue('orders', 'deleted');
  const added = await us.appendLater('orders', 'added');
  await copy(us, eu, ['orders']);
  await eu.promote();
  expect(await eu.delayedIds('orders')).toEqual([kept, added].sort());
  expect(await eu.queues('orders')).toEqual(['kept', 'own']);
});

test.each([
  ['kept', []],
  ['created again', ['lost']],
])('can be killed after every step of the takeover of a topic that is %s', async (_, lost) => {
  for (let steps = 1; ; steps++) {
    const name = `orders-${steps}`;
    await eu.admin.createTopic({ name });
    await eu.append(name, 'a');
    const [kept, canceled] = [await eu.appendLater(name, 'kept'), await eu.appendLater(name, 'canceled')];
    await failOver(name);
    await eu.append(name, ...lost);
    await us.append(name, 'b');
    await us.admin.cancelLater(name, canceled);
    const options = { topics: [name], discarded: [`${name}/0:1-2`] };
    const death = new Death(steps);
    {
      await using mirror = new Mirror(us, eu, { ...options, target: death.of });
      await until('its death or the copy', () => death.hasHappened || mirror.lag().has(name));
      if (mirror.lag().has(name)) return void expect(steps).toBeGreaterThan(4);
    }
    await copy(us, eu, [name], options);
    expect(await eu.delayedIds(name)).toEqual([]);
    await eu.promote([name]);
    expect([await eu.values(name), await eu.delayedIds(name)]).toEqual([['a', 'b'], [kept]]);
  }
});

test.each([
  [{ partitions: 2, streams: true }, { partitions: 8, streams: true }, '8 partitions, not 2'],
  [{ partitions: 2 }, { partitions: 1 }, '1 partitions, not 2'],
  [{}, { compaction: {} }, 'its compaction'],
  [{ streams: true }, {}, 'it has no streams'],
  [{}, { streams: true }, 'it has streams'],
  [{}, { firstOffsets: [5] }, 'begins at a later offset'],
] as const)('replaces an empty topic with other settings only on request: %j, %j', async (original, other, why) => {
  await eu.admin.createTopic({ name: 'chats', ...original });
  await us.admin.createTopic({ name: 'chats', ...other });
  let discarded: readonly string[];
  {
    await using mirror = new Mirror(eu, us);
    discarded = await mirror.flags();
    expect(mirror.log).toContain(why);
  }
  expect((await us.admin.describeTopic('chats')).mirror).toBeUndefined();
  await copy(eu, us, ['chats'], { discarded });
  const [first, second] = await Promise.all(
    [eu, us].map(async ({ admin }) => {
      const { partitions, streams, compaction } = await admin.describeTopic('chats');
      return [partitions.map(({ earliest }) => earliest), streams, compaction];
    }),
  );
  expect(second).toEqual(first);
});

test('compares every record of topics without a common timeline', async () => {
  const fill = async (region: Region, name: string, values: string): Promise<void> => {
    await region.admin.createTopic({ name });
    await region.client.topic(name, utf8).appendBatch([...values].map((value) => ({ value, timestamp: 1 })));
  };
  for (const name of ['equal', 'differs', 'trimmed']) await fill(us, name, 'abcd');
  await fill(eu, 'equal', 'abc');
  await fill(eu, 'differs', 'aXc');
  await fill(eu, 'trimmed', 'abc');
  await us.admin.trim('trimmed', 1);
  await using mirror = new Mirror(us, eu);
  await mirror.round('equal');
  expect(await eu.values('equal')).toEqual([...'abcd']);
  await mirror.logged('--discard-from differs/0:1-3\n');
  await mirror.logged('--discard-from trimmed/0:0-3\n');
});

test('follows added partitions although its old queues have a concurrency limit', async () => {
  await eu.admin.createTopic({ name: 'mails' });
  const limited = { topic: 'mails', concurrency: 2, deadLetters: false } as const;
  await eu.admin.ensureQueue({ ...limited, name: 'send' });
  await failOver('mails');
  await eu.admin.ensureQueue({ ...limited, name: 'uncopied' });
  await us.admin.setQueue('mails', 'send', { concurrency: null });
  await us.admin.setPartitions('mails', 2);
  await us.append('mails', 'a');
  {
    await using mirror = new Mirror(us, eu);
    await mirror.logged('concurrency');
    expect(mirror.log).not.toContain('Remove it first');
    await mirror.round('mails');
  }
  await eu.promote();
  expect((await eu.admin.describeTopic('mails')).partitions).toHaveLength(2);
  expect(await eu.work('mails', 'send', 1)).toEqual(['a']);
  expect(await eu.admin.describeQueue('mails', 'uncopied')).toMatchObject({ paused: true });
});
