/** Requests of a mirror or a promotion that reach the target late, or for a second time. */
// @module-tag slow
import { afterEach, beforeEach, expect, test } from 'vitest';
import { nodePlatform } from '../../../src/client/index.ts';
import { MirrorState, stateRows } from '../../../src/tools/mirror/state.ts';
import { deliver, Recorder } from './recorder.ts';
import { copy, HOUR_MS, listOf, Mirror, Region, until } from './support.ts';

const MAILS = { topic: 'orders', name: 'mails', from: 'earliest', deadLetters: false } as const;

let eu: Region;
let us: Region;
let recorder: Recorder;

beforeEach(async () => {
  [eu, us] = await Promise.all([Region.start(), Region.start()]);
  recorder = new Recorder();
  await eu.admin.createTopic({ name: 'orders' });
});
afterEach(() => Promise.all([eu, us].map((region) => region[Symbol.asyncDispose]())));

async function retentionIn({ admin }: Region): Promise<number | undefined> {
  return (await admin.describeTopic('orders')).retention.maxAgeMs;
}

test('a row of a replaced mirror skips no job', async () => {
  await eu.admin.ensureQueue(MAILS);
  await eu.append('orders', 'a');
  const jobs = eu.client.topic('orders').queue('mails').jobs()[Symbol.asyncIterator]();
  await jobs.next();
  recorder.withheld = 'item orders queues mails/0/0';
  {
    await using _mirror = new Mirror(eu, us, { platform: recorder.platform });
    await until('the row of the open jobs', () => recorder.find(recorder.withheld!).length > 0);
  }
  await eu.append('orders', 'b');
  await jobs.next();
  await copy(eu, us, ['orders']);
  await deliver(recorder.find(recorder.withheld).slice(0, 1));
  await us.promote();
  expect((await us.admin.describeQueue('orders', 'mails')).partitions).toMatchObject([{ waiting: 2 }]);
  expect((await us.work('orders', 'mails', 2)).toSorted()).toEqual(['a', 'b']);
});

test('a mirror cannot replace its own rows with a failed write, nor those of its successor', async () => {
  const stop = new AbortController();
  await using client = us.connect(1_000, recorder.platform);
  const stateOf = (token: number, target = us.client): MirrorState => {
    const holder = { env: nodePlatform, sourceId: 'eu', targetId: 'us', token, signal: stop.signal };
    return new MirrorState(stateRows(target, undefined, holder), 'eu');
  };
  const [first, second, reader] = [stateOf(2 ** 40, client), stateOf(2 ** 40 + 1), stateOf(0)];
  const stored = () => reader.rows.refresh().then(() => reader.promotionOf('orders'));
  const write = (state: MirrorState, value: number) => state.setPromotion('orders', [value]);

  await until('the first write', () => write(first, 1).then(() => true));
  recorder.withheld = '[2222]';
  await until('a failed write', () => write(first, 2222).catch(() => recorder.find('[2222]').length > 0));
  await until('the fence', () => first.rows.refreshFenced().then(() => true));
  await deliver(recorder.find('[2222]').slice(0, 1));
  expect(await stored()).toEqual([1]);

  await write(second, 3);
  await until('the refusal', () => write(first, 4).catch(({ code }) => code === 'PRODUCER_FENCED'));
  await until('the refusal of a new claim', () => write(first, 4).catch(({ code }) => code === 'PRODUCER_FENCED'));
  expect(await stored()).toEqual([3]);
});

test('of two mirrors that claim the same epoch, the later one writes, also after the claims were trimmed', async () => {
  const stateOf = (token: number): MirrorState => {
    const holder = { env: nodePlatform, sourceId: 'eu', targetId: 'us', token, signal: new AbortController().signal };
    return new MirrorState(stateRows(us.client, undefined, holder), 'eu');
  };
  const [first, second, third] = [stateOf(1), stateOf(2), stateOf(3)];
  await Promise.allSettled([first.rows.refreshFenced(), second.rows.refreshFenced()]);
  await second.setPromotion('orders', [2]);
  await expect(first.setPromotion('orders', [1])).rejects.toMatchObject({ code: 'PRODUCER_FENCED' });
  await us.admin.trim('logdrive-mirror', (await us.client.topic('logdrive-mirror').tail()).offset);
  await until('a write', () => third.setPromotion('orders', [3]).then(() => true));
  await third.rows.refresh();
  expect(third.promotionOf('orders')).toEqual([3]);
});

test('a retention does not replace a later one, before or after the promotion', async () => {
  await using mirror = new Mirror(eu, us, { platform: recorder.platform });
  await mirror.round('orders');
  for (const maxAgeMs of [HOUR_MS, 2 * HOUR_MS]) {
    await eu.admin.setRetention('orders', { maxAgeMs });
    await until('the retention', async () => (await retentionIn(us)) === maxAgeMs);
  }
  await deliver(recorder.find('setRetention').slice(0, 1));
  await us.promote();
  expect(await retentionIn(us)).toBe(2 * HOUR_MS);
  await us.admin.setRetention('orders', { maxAgeMs: 3 * HOUR_MS });
  await deliver(recorder.find('setRetention'));
  expect(await retentionIn(us)).toBe(3 * HOUR_MS);
});

test('positions, deletions and imports do not change a promoted topic', async () => {
  const position = { topic: 'orders', partition: 0 };
  await eu.append('orders', 'a', 'b');
  await eu.admin.ensureQueue(MAILS);
  await eu.admin.savePositions('billing', [{ ...position, next: 1 }]);
  await eu.admin.setGroup('billing', { expiresAfterMs: HOUR_MS });
  {
    await using mirror = new Mirror(eu, us, { platform: recorder.platform });
    await mirror.round('orders');
    await eu.admin.deleteQueue('orders', 'mails');
    await eu.admin.deleteGroup('billing');
    await mirror.round('orders');
    await eu.admin.ensureQueue(MAILS);
    await mirror.round('orders');
  }
  await using promoter = us.connect(undefined, recorder.platform);
  await us.promote(['orders'], promoter);
  await us.work('orders', 'mails', 1);
  await us.admin.setQueue('orders', 'mails', { paused: true });
  await us.admin.savePositions('billing', [{ ...position, next: 2 }]);
  await us.admin.setGroup('billing', { expiresAfterMs: 2 * HOUR_MS });
  const described = () => Promise.all([listOf(us.admin.listQueues('orders')), us.admin.describeGroup('billing')]);
  for (const operation of ['savePositions', 'setGroup', 'deleteGroup', 'importJobs', 'setQueue', 'deleteQueue']) {
    await deliver(recorder.find(operation));
    const group = { expiresAfterMs: 2 * HOUR_MS, partitions: [{ next: 2 }] };
    expect(await described(), operation).toMatchObject([[{ paused: true }], group]);
  }
  await us.admin.setQueue('orders', 'mails', { paused: false });
  expect(await us.work('orders', 'mails', 1)).toEqual(['b']);
});

test.each([
  ['in place', []],
  ['with a new topic', ['lost']],
])('the steps of a failback %s do not undo a later promotion', async (_, lost) => {
  await eu.append('orders', 'a');
  const id = await eu.appendLater('orders', 'reminder');
  await copy(eu, us, ['orders']);
  await us.promote();
  await eu.append('orders', ...lost);
  const discarded = lost.map(() => 'orders/0:1-2');
  await copy(us, eu, ['orders'], { topics: ['orders'], discarded, platform: recorder.platform });
  const { timelines } = await eu.admin.describeTopic('orders');
  const steps = [...recorder.find('setMirror'), ...recorder.find(lost.length > 0 ? 'deleteTopic' : 'cancelLater')];
  await deliver(steps.toReversed());
  expect(await eu.admin.describeTopic('orders')).toMatchObject({ timelines });
  await eu.promote(['orders']);
  await deliver(steps);
  await eu.append('orders', 'b');
  expect(await eu.values('orders')).toEqual(['a', 'b']);
  expect(await eu.delayedIds('orders')).toEqual([id]);
});

test('the target refuses a condition that is malformed or names another mirror', async () => {
  await copy(eu, us, ['orders']);
  const { id, mirror } = await us.admin.describeTopic('orders');
  const deleting = (ifCopy: string) => us.admin.run('deleteTopic', { topic: 'orders', ifCopy });
  await expect(deleting('orders')).rejects.toMatchObject({ code: 'INVALID' });
  await expect(deleting(`${id}@${mirror!.epoch + 1}`)).rejects.toMatchObject({ code: 'PRODUCER_FENCED' });
  await expect(deleting(`${id + 100}`)).rejects.toMatchObject({ code: 'TOPIC_NOT_FOUND' });
  await deleting(`${id}@${mirror!.epoch}`);
});
