/** What a promotion finds in the target, whenever the mirror or the promotion itself has died. */
// @module-tag slow
import { afterEach, beforeEach, expect, test } from 'vitest';
import { LogError, utf8 } from '../../../src/client/index.ts';
import { copy, Death, HOUR_MS, intercepted, listOf, Mirror, Region, until, withoutRecords } from './support.ts';

let eu: Region;
let us: Region;

beforeEach(async () => {
  [eu, us] = await Promise.all([Region.start(), Region.start()]);
});
afterEach(() => Promise.all([eu, us].map((region) => region[Symbol.asyncDispose]())));

test('can be killed after every step, and never replaces a queue that applications have used since', async () => {
  for (let steps = 1; ; steps++) {
    const topic = `orders-${steps}`;
    await eu.admin.createTopic({ name: topic });
    await eu.admin.ensureQueue({ topic, name: 'mails', from: 'earliest', deadLetters: false });
    await eu.append(topic, 'a', 'b', 'c');
    await eu.work(topic, 'mails', 1);
    const id = await eu.appendLater(topic, 'later');
    await copy(eu, us, [topic], { topics: [topic] });
    const death = new Death(steps);
    const [outcome] = await Promise.allSettled([us.promote([topic], death.of(us.client))]);
    if (outcome.status === 'fulfilled') return void expect(steps).toBeGreaterThan(6);
    expect(outcome.reason).toMatchObject({ code: 'CLOSED' });
    const isWritable = (await us.admin.describeTopic(topic)).mirror!.isPromoted === true;
    const worked = isWritable ? await us.work(topic, 'mails', 1) : [];
    if (isWritable) await us.append(topic, 'd');
    const isUnfinished = (await us.status()).some((row) => row.topic === topic);
    const repeated = await us.promote([topic]);
    expect(repeated).toMatchObject(isUnfinished ? [{ partitions: [{ copied: 3 }] }] : []);
    expect([...worked, ...(await us.work(topic, 'mails', 2 - worked.length))]).toEqual(['b', 'c']);
    expect(await us.delayedIds(topic)).toEqual([id]);
  }
});

test('leaves the queues alone if a node still describes the promoted topic as a copy', async () => {
  await eu.admin.createTopic({ name: 'orders' });
  await eu.admin.ensureQueue({ topic: 'orders', name: 'mails', from: 'earliest', deadLetters: false });
  await eu.append('orders', 'a', 'b');
  await copy(eu, us, ['orders']);
  const stale = [await us.admin.run('listTopics', {})];
  const dying = intercepted(us.client, async (method, _, call) => {
    const result = await call();
    if (method === 'promoteTopic') throw new LogError('CLOSED');
    return result;
  });
  await expect(us.promote(['orders'], dying)).rejects.toMatchObject({ code: 'CLOSED' });
  await us.work('orders', 'mails', 1);
  const lagging = intercepted(
    us.client,
    async (method, [name], call) => (method === 'run' && name === 'listTopics' && stale.pop()) || call(),
  );
  await us.promote(['orders'], lagging);
  expect(await us.work('orders', 'mails', 1)).toEqual(['b']);
});

test.each(['fence', 'release'])('leaves a copy alone that has replaced its topic before the %s', async (step) => {
  await eu.admin.createTopic({ name: 'orders' });
  await eu.admin.ensureQueue({ topic: 'orders', name: 'mails', from: 'earliest', deadLetters: false });
  await eu.append('orders', 'a', 'b');
  await eu.work('orders', 'mails', 1);
  await copy(eu, us, ['orders']);
  const target = intercepted(us.client, async (method, [name], call) => {
    if (step === 'fence' ? method === 'run' && name === 'promoteTopic' : method === 'promoteTopic') {
      await us.admin.deleteTopic('orders');
      await copy(eu, us, ['orders']);
    }
    return await call();
  });
  const [outcome] = await Promise.allSettled([us.promote(['orders'], target)]);
  const { mirror, isPromoting } = await us.admin.describeTopic('orders');
  await us.promote(['orders']);
  expect(await us.queues('orders')).toEqual(['mails']);
  expect(await us.work('orders', 'mails', 1)).toEqual(['b']);
  expect([mirror!.isPromoted, isPromoting]).toEqual([undefined, undefined]);
  expect(outcome).toMatchObject({ reason: { code: 'TOPIC_NOT_FOUND' } });
});

test('keeps the state of a copy that has replaced its topic after the release', async () => {
  await eu.admin.createTopic({ name: 'orders' });
  await eu.admin.ensureQueue({ topic: 'orders', name: 'mails', from: 'earliest', deadLetters: false });
  await eu.append('orders', 'a');
  await copy(eu, us, ['orders']);
  const target = intercepted(us.client, async (method, _, call) => {
    const result = await call();
    if (method !== 'promoteTopic') return result;
    await us.admin.deleteTopic('orders');
    await copy(eu, us, ['orders']);
    return result;
  });
  const [outcome] = await Promise.allSettled([us.promote(['orders'], target)]);
  await us.promote(['orders']);
  expect(await us.queues('orders')).toEqual(['mails']);
  expect(outcome).toMatchObject({ reason: { code: 'TOPIC_NOT_FOUND' } });
});

test('imports no delayed record into an ordinary topic that has replaced the promoted one', async () => {
  await eu.admin.createTopic({ name: 'orders' });
  await eu.appendLater('orders', 'old');
  await copy(eu, us, ['orders']);
  const target = intercepted(us.client, async (method, _, call) => {
    const result = await call();
    if (method !== 'promoteTopic') return result;
    await us.admin.deleteTopic('orders');
    await us.admin.createTopic({ name: 'orders' });
    return result;
  });
  const [outcome] = await Promise.allSettled([us.promote(['orders'], target)]);
  expect(await us.delayedIds('orders')).toEqual([]);
  expect(outcome).toMatchObject({ reason: { code: 'TOPIC_NOT_FOUND' } });
});

test('imports the jobs of a partition that the mirror has added just before the fence', async () => {
  await eu.admin.createTopic({ name: 'orders' });
  await eu.admin.ensureQueue({ topic: 'orders', name: 'mails', from: 'earliest', deadLetters: false });
  await copy(eu, us, ['orders']);
  const target = intercepted(us.client, async (method, [name], call) => {
    if (method === 'run' && name === 'promoteTopic') {
      await eu.admin.setPartitions('orders', 2);
      for (const value of ['done', 'open']) await eu.client.topic('orders', utf8).append({ value, partition: 1 });
      await eu.work('orders', 'mails', 1);
      await copy(eu, us, ['orders']);
    }
    return await call();
  });
  await us.promote(['orders'], target);
  expect(await us.work('orders', 'mails', 1)).toEqual(['open']);
});

test('forgets a canceled record in one round, and a delivered one only when the copy has it', async () => {
  await eu.admin.createTopic({ name: 'reminders' });
  const canceled = await eu.appendLater('reminders', 'canceled');
  await eu.client.topic('reminders', utf8).appendLater({ value: 'delivered' }, { afterMs: HOUR_MS });
  let isBlocked = false;
  {
    await using mirror = new Mirror(eu, us, { source: withoutRecords('reminders', () => isBlocked) });
    await mirror.round('reminders');
    await eu.admin.cancelLater('reminders', canceled);
    await mirror.round('reminders');
    isBlocked = true;
    await eu.broker.advance(2 * HOUR_MS);
    await mirror.logged('too slow');
    await eu.admin.createTopic({ name: 'other' });
    await mirror.round('other');
  }
  expect(await us.promote(['reminders'])).toMatchObject([{ waiting: 1, partitions: [{ copied: 0, sourceTail: 1 }] }]);
  expect(await us.delayedIds('reminders')).not.toContain(canceled);
});

test('follows a trim only when the state and the dead letters that preceded it are copied', async () => {
  await eu.admin.createTopic({ name: 'orders' });
  await eu.admin.ensureQueue({ topic: 'orders', name: 'mails', from: 'earliest' });
  await eu.append('orders', 'a');
  let isBlocked = false;
  await using mirror = new Mirror(eu, us, { source: withoutRecords('orders.dead', () => isBlocked) });
  await mirror.round('orders', 'orders.dead');
  isBlocked = true;
  for await (const job of eu.client.topic('orders', utf8).queue('mails').jobs()) {
    await job.reject('no');
    break;
  }
  await mirror.logged('too slow');
  await eu.admin.trim('orders', 1);
  for (const value of ['b', 'c']) {
    await eu.append('orders', value);
    await mirror.round('orders');
  }
  expect(await us.values('orders')).toEqual(['a', 'b', 'c']);
  isBlocked = false;
  await until('the dead letter', async () => (await us.values('orders.dead')).length === 1);
  await mirror.round('orders', 'orders.dead');
  await until('the trim', async () => (await us.values('orders'))[0] === 'b');
  await us.promote();
  expect(await listOf(us.admin.listJobs('orders', 'mails', { state: 'dead' }))).toHaveLength(1);
});

test('brings newer schedules after a drill', async () => {
  for (const name of ['orders', 'drill']) await eu.admin.createTopic({ name });
  const client = eu.broker.client();
  await client.schedule('invoices', { everyMs: HOUR_MS, missed: 'all' }, () => undefined);
  const runsIn = async (region: Region) => (await listOf(region.client.schedules())).map(({ runs }) => runs);
  await copy(eu, us, ['orders', 'drill']);
  await us.promote(['drill']);
  await eu.broker.advance(HOUR_MS);
  await until('a run', async () => (await runsIn(eu))[0]! > (await runsIn(us))[0]!);
  await client.close();
  await copy(eu, us, ['orders']);
  await us.promote(['orders']);
  expect(await runsIn(us)).toEqual(await runsIn(eu));
});

test('keeps a delayed batch that is larger than a row, and removes a group that the source has deleted', async () => {
  await eu.admin.createTopic({ name: 'orders' });
  const value = 'x'.repeat(900_000);
  await eu.client.topic('orders', utf8).appendLater({ value }, { afterMs: HOUR_MS });
  await eu.admin.savePositions('billing', [{ topic: 'orders', partition: 0, next: 0 }]);
  const groups = async () => (await listOf(us.admin.listGroups())).filter(({ kind }) => kind === 'group');
  await copy(eu, us, ['orders']);
  expect(await groups()).toHaveLength(1);
  await eu.admin.deleteGroup('billing');
  await copy(eu, us, ['orders']);
  expect(await groups()).toEqual([]);
  await us.promote();
  await us.broker.advance(2 * HOUR_MS);
  await until('the record', async () => (await us.values('orders'))[0] === value);
});

test('copies a delayed batch that is larger than a response, and those that are due after it', async () => {
  await eu.admin.createTopic({ name: 'orders' });
  const large = Array.from({ length: 4 }, () => ({ value: new Uint8Array(1_000_000) }));
  await eu.client.topic('orders').appendLater(large, { afterMs: HOUR_MS });
  const id = await eu.appendLater('orders', 'small');
  await copy(eu, us, ['orders']);
  expect(await us.promote()).toMatchObject([{ waiting: 5 }]);
  expect(await us.delayedIds('orders')).toContain(id);
});

test('warns of state that was never copied, and of dead letters that stay a copy', async () => {
  await eu.admin.createTopic({ name: 'orders' });
  await eu.admin.ensureQueue({ topic: 'orders', name: 'mails' });
  await copy(eu, us, ['orders', 'orders.dead']);
  await us.promote(['orders']);
  expect(us.warnings.splice(0)).toEqual([expect.stringContaining('orders.dead, which stays a copy')]);
  await us.admin.deleteTopic('logdrive-mirror');
  await us.promote(['orders.dead']);
  expect(us.warnings).toEqual([expect.stringContaining('never copied in full')]);
});

test('delivers overdue records in the order of their times, whichever round copied them', async () => {
  await eu.admin.createTopic({ name: 'orders' });
  for (const hours of [3, 1, 2]) {
    await eu.client.topic('orders', utf8).appendLater({ value: `hour ${hours}` }, { afterMs: hours * HOUR_MS });
    await copy(eu, us, ['orders']);
  }
  await us.broker.advance(5 * HOUR_MS);
  await us.promote();
  await until('the records', async () => (await us.values('orders')).length === 3);
  expect(await us.values('orders')).toEqual(['hour 1', 'hour 2', 'hour 3']);
});

test('copies no answer after the waiting jobs were imported, because it would not wake its job', async () => {
  await eu.admin.createTopic({ name: 'orders' });
  await eu.admin.ensureQueue({ topic: 'orders', name: 'ship', from: 'earliest', steps: true });
  await eu.append('orders', 'a');
  const [inEu, inUs] = [eu, us].map(({ client }) => client.topic('orders', utf8).queue('ship'));
  const asking = inEu!.work((job) => job.waitFor('approval'));
  const { job } = await until('the wait', async () => {
    return (await listOf(eu.admin.listJobs('orders', 'ship', { state: 'postponed' })))[0];
  });
  await asking.drain();
  await using mirror = new Mirror(eu, us);
  await mirror.round('orders', 'orders.steps', 'orders.dead');
  const tailOfSteps = async (): Promise<number> => (await us.client.topic('orders.steps').tail()).offset;
  const before = await tailOfSteps();
  let answering: Promise<unknown> | undefined;
  const answerInSource = async (): Promise<void> => {
    await inEu!.answer(job, 'approval', 'early');
    const isRefused = (): boolean => mirror.log.includes('"orders.steps" is being promoted');
    await until('the mirror', async () => isRefused() || (await tailOfSteps()) > before);
  };
  const slow = intercepted(us.client, async (method, _, call) => {
    if (method === 'promoteTopic') answering ??= answerInSource();
    if (method === 'promoteTopic') await answering;
    return await call();
  });
  await us.promote(['orders*'], slow);
  expect(await tailOfSteps()).toBe(before);
  const answers: unknown[] = [];
  const worker = inUs!.work(async (woken) => void answers.push(await woken.waitFor('approval')));
  await inUs!.answer(job, 'approval', 'repeated');
  expect(await until('the job', () => answers[0] as string | undefined)).toBe('repeated');
  await worker.drain();
});

test('lets a second promotion wait for the first, instead of deleting the queue that this one imported', async () => {
  await eu.admin.createTopic({ name: 'orders' });
  await eu.admin.ensureQueue({ topic: 'orders', name: 'mails', from: 'earliest', deadLetters: false });
  await eu.append('orders', 'a');
  await copy(eu, us, ['orders']);
  await using other = us.connect();
  let hasDeleted = false;
  const overtaken = intercepted(other, async (_, [operation], call) => {
    const result = await call();
    if (operation !== 'deleteQueue') return result;
    hasDeleted = true;
    await first;
    return result;
  });
  let second: Promise<unknown> | undefined;
  const delayed = intercepted(us.client, async (_, [operation], call) => {
    const result = await call();
    if (operation !== 'setQueue') return result;
    us.hasWaited = false;
    second = us.promote(['orders'], overtaken).catch((error: unknown) => error);
    await until('the second promotion', () => hasDeleted || us.hasWaited);
    return result;
  });
  const first: Promise<unknown> = us.promote(['orders'], delayed);
  await first;
  const outcome = await second;
  expect(await us.queues('orders')).toEqual(['mails']);
  expect(outcome).toEqual([]);
  expect(await us.work('orders', 'mails', 1)).toEqual(['a']);
});

test.each(['promoteTopic', 'setQueue'])('stops before its next step if it loses its lock during %s', async (step) => {
  await eu.admin.createTopic({ name: 'orders' });
  await eu.admin.ensureQueue({ topic: 'orders', name: 'mails', from: 'earliest', deadLetters: false });
  await copy(eu, us, ['orders']);
  const lost = new AbortController();
  await using client = us.connect();
  const lock = client.lock.bind(client);
  client.lock = (name, options) => lock(name, { ...options, signal: lost.signal });
  const losing = intercepted(client, (_, [operation], call) => {
    if (operation === step) lost.abort();
    return call();
  });
  await expect(us.promote(['orders'], losing)).rejects.toMatchObject({ code: 'ABORTED' });
  expect(await us.queues('orders')).toEqual(step === 'setQueue' ? ['mails'] : []);
  expect(await us.admin.describeTopic('orders')).toMatchObject({ isPromoting: true });
  expect(await us.promote(['orders'])).toMatchObject([{ queues: ['mails'] }]);
});

test('warns of steps that stay a copy', async () => {
  await eu.admin.createTopic({ name: 'orders' });
  await eu.admin.ensureQueue({ topic: 'orders', name: 'ship', steps: true, deadLetters: false });
  await copy(eu, us, ['orders', 'orders.steps']);
  await us.promote(['orders']);
  expect(us.warnings).toContainEqual(expect.stringContaining('orders.steps, which stays a copy'));
});

test('warns if the copy ends before the offset at which its streams begin', async () => {
  await eu.admin.createTopic({ name: 'chats' });
  await eu.append('chats', 'a', 'b');
  await eu.admin.enableStreams('chats');
  {
    await using _mirror = new Mirror(eu, us, { source: withoutRecords('chats', () => true) });
    await until('the copy', () => us.admin.describeTopic('chats'));
  }
  await us.promote();
  expect(us.warnings).toContainEqual(
    expect.stringContaining('chats/0: its streams begin at offset 2, after its tail 0'),
  );
});

test('keeps the jobs of a queue whose saved concurrency does not fit the partitions that were added since', async () => {
  await eu.admin.createTopic({ name: 'mails' });
  await eu.admin.ensureQueue({ topic: 'mails', name: 'send', concurrency: 2 });
  await eu.append('mails', 'done', 'done too', 'a', 'b');
  await eu.work('mails', 'send', 2);
  {
    await using mirror = new Mirror(eu, us, { stateMs: HOUR_MS, pollMs: 100 });
    await mirror.round('mails');
    await eu.admin.setQueue('mails', 'send', { concurrency: null });
    await eu.admin.setPartitions('mails', 2);
    await until('the growth', async () => (await us.admin.describeTopic('mails')).partitions.length === 2);
  }
  await us.promote();
  expect(us.warnings).toContainEqual(expect.stringContaining('queue send is paused, and lacks its concurrency of 2'));
  expect(await us.admin.describeQueue('mails', 'send')).toMatchObject({ paused: true });
  await us.admin.setQueue('mails', 'send', { paused: false });
  expect(await us.work('mails', 'send', 2)).toEqual(['a', 'b']);
});

test('keeps the jobs of a queue whose history the target cannot store', async () => {
  await eu.admin.createTopic({ name: 'mails' });
  await eu.admin.ensureQueue({ topic: 'mails', name: 'send', history: true });
  await eu.append('mails', 'done', 'a');
  await eu.work('mails', 'send', 1);
  await us.admin.createTopic({ name: 'mails.steps' });
  await copy(eu, us, ['mails'], { topics: ['mails'] });
  await us.promote(['mails']);
  expect(us.warnings).toContainEqual(expect.stringContaining('queue send lacks its history'));
  expect(await us.work('mails', 'send', 1)).toEqual(['a']);
});
