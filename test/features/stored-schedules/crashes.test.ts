/** A run is neither lost, doubled nor miscounted, wherever its leader dies or its append fails. */
// @module-tag slow
import { afterEach, describe, expect, test, vi } from 'vitest';
import { ScheduleAuthors } from '../../../src/api/schedule-authors.ts';
import { Produce } from '../../../src/broker/appends/produce.ts';
import { LogError } from '../../../src/client/index.ts';
import { eventually } from '../../support/eventually.ts';
import { HOUR_MS, HOURLY, MAIL, type Scene, startScene } from './support.ts';

afterEach(() => {
  vi.restoreAllMocks();
});

/** Replaces the next append of a run. Resolves with a function that sends the original request. */
function interceptAppend(instead: (send: () => Promise<unknown>) => Promise<unknown>): Promise<() => Promise<unknown>> {
  const { append } = ScheduleAuthors.prototype;
  return new Promise((resolve) => {
    vi.spyOn(ScheduleAuthors.prototype, 'append').mockImplementationOnce(function (this: ScheduleAuthors, ...args) {
      const send = (): Promise<unknown> => append.apply(this, args);
      resolve(send);
      return instead(send);
    });
  });
}

const never = (): Promise<never> => new Promise(() => undefined);
const timeout = (): Promise<never> => Promise.reject(new LogError('TIMEOUT', undefined, { outcome: 'unknown' }));

/** Clients cannot see which node leads the table. */
async function restartEachNode({ broker, root }: Scene): Promise<void> {
  for (const { id } of root.cluster.nodes) {
    await broker.kill(id);
    await broker.restart();
  }
}

describe.each([
  ['a plain record', MAIL],
  ['a job with options', { ...MAIL, priority: 3 }],
])('%s', (_, record) => {
  test.each([
    ['before its append', () => never()],
    ['after its append', (send: () => Promise<unknown>) => send().then(never)],
  ])('is appended maxRuns times if the leader dies %s, and the next run is due by then', async (_, instead) => {
    const scene = await startScene(3);
    const { admin, broker, pass, values } = scene;
    await admin.storeSchedule('digest', { ...HOURLY, maxRuns: 2 }, record);
    const intercepted = interceptAppend(instead);
    await broker.advance(HOUR_MS);
    await intercepted;
    await broker.advance(HOUR_MS);
    await restartEachNode(scene);
    for (let hour = 0; hour < 3; hour += 1) await pass(HOUR_MS);
    expect(await values()).toHaveLength(2);
    expect(await admin.describeSchedule('digest')).toMatchObject({ runs: 2, status: 'finished' });
  });

  test('whose request arrives after its retry is refused', async () => {
    const { admin, broker, pass, values } = await startScene();
    await admin.storeSchedule('digest', HOURLY, record);
    const intercepted = interceptAppend(timeout);
    await broker.advance(HOUR_MS);
    const sendLate = await intercepted;
    await eventually(async () => (await admin.describeSchedule('digest')).runs === 1, { what: 'the retry' });
    await expect(sendLate()).rejects.toMatchObject({ code: 'PRODUCER_FENCED' });
    await pass(0);
    expect(await values()).toHaveLength(1);
  });
});

test.each([
  [
    'paused and resumed',
    ({ admin }: Scene) => admin.pauseSchedule('digest').then(() => admin.resumeSchedule('digest')),
  ],
  ['moved to another topic', ({ admin }: Scene) => admin.storeSchedule('digest', HOURLY, { ...MAIL, topic: 'other' })],
  ['left with more partitions', ({ admin }: Scene) => admin.setPartitions('mails', 7, { anyOrder: true })],
])('a run whose answer was lost is counted once if its schedule is %s meanwhile', async (_, change) => {
  const scene = await startScene();
  const { admin, broker, pass, values } = scene;
  await admin.createTopic({ name: 'other' });
  await admin.storeSchedule('digest', HOURLY, MAIL);
  const intercepted = interceptAppend((send) => send().then(timeout));
  await broker.advance(HOUR_MS);
  await intercepted;
  await change(scene);
  await eventually(async () => (await admin.describeSchedule('digest')).runs === 1, { what: 'the count' });
  await pass(0);
  const { partitions } = await admin.describeTopic('mails');
  expect([partitions.reduce((sum, { tail }) => sum + tail, 0), await values('other')]).toEqual([1, []]);
  expect(await admin.describeSchedule('digest')).toMatchObject({ runs: 1, status: 'waiting' });
});

test.each([
  ['is due', false],
  ['is in flight', true],
])('a run that %s again after a loss is done if its topic has a later run', async (_, isInFlight) => {
  const { admin, broker, pass, values } = await startScene();
  await admin.storeSchedule('digest', { ...HOURLY, missed: 'all' }, MAIL);
  const { append } = ScheduleAuthors.prototype;
  vi.spyOn(ScheduleAuthors.prototype, 'append').mockImplementationOnce(async function (this: ScheduleAuthors, ...args) {
    const [author, request] = args;
    // These are the two runs whose entries the table has lost.
    for (const seconds of [0, 3_600]) {
      const producer = { ...request.producer!, epoch: request.producer!.epoch + seconds };
      await append.call(this, author, { ...request, batch: Uint8Array.from(request.batch), producer });
    }
    return await (isInFlight ? timeout() : append.apply(this, args));
  });
  await broker.advance(HOUR_MS);
  await eventually(async () => (await admin.describeSchedule('digest')).runs === 1, { what: 'the first run' });
  for (let hour = 0; hour < 2; hour += 1) await pass(HOUR_MS);
  expect(await values()).toHaveLength(3);
  expect(await admin.describeSchedule('digest')).toMatchObject({ runs: 3, status: 'waiting' });
});

test('a run that lost entries have only fenced is still appended', async () => {
  const { admin, broker, values } = await startScene();
  await admin.storeSchedule('digest', HOURLY, MAIL);
  const { append } = Produce.prototype;
  vi.spyOn(Produce.prototype, 'append').mockImplementationOnce(async function (this: Produce, request, ...rest) {
    await append.call(this, { ...request, isFence: true }, rest[0]);
    return await append.call(this, request, ...rest);
  });
  await broker.advance(HOUR_MS);
  await eventually(async () => (await admin.describeSchedule('digest')).runs === 1, { what: 'the run' });
  expect(await values()).toHaveLength(1);
});

test('a topic that answers no append holds up only its own schedules', async () => {
  const { admin, broker, values } = await startScene();
  await admin.createTopic({ name: 'stuck' });
  const { id } = await admin.describeTopic('stuck');
  const { append } = ScheduleAuthors.prototype;
  vi.spyOn(ScheduleAuthors.prototype, 'append').mockImplementation(function (this: ScheduleAuthors, author, request) {
    return 'id' in request.topic && request.topic.id === id ? never() : append.call(this, author, request);
  });
  const stuck = { ...MAIL, topic: 'stuck' };
  await Promise.all(Array.from({ length: 300 }, (_, at) => admin.storeSchedule(`stuck-${at}`, HOURLY, stuck)));
  await admin.storeSchedule('digest', HOURLY, MAIL);
  await broker.advance(HOUR_MS);
  await eventually(async () => (await values()).length === 1, { what: 'the run of the other topic' });
});
