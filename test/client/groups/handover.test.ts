/** What happens to the record in flight, to seeks and to signals when a partition changes hands. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { type GroupSubscribeOptions, utf8 } from '../../../src/client/index.ts';
import { eventually } from '../../support/eventually.ts';
import { connect, shareBroker } from '../support/shared-broker.ts';

shareBroker();

let topics = 0;

/** A topic of two partitions, whose second one has three records. A second consumer gets that partition. */
async function setUp() {
  const name = `handover-${++topics}`;
  const { admin } = connect();
  await admin.createTopic({ name, partitions: 2 });
  const topic = () => connect().topic(name, utf8);
  await topic().appendBatch(['a', 'b', 'c'].map((value) => ({ value, partition: 1 })));
  return {
    join: (options: Partial<GroupSubscribeOptions> = {}) => topic().subscribe({ group: name, ...options }),
    saved: async () => (await admin.describeGroup(name)).partitions.map(({ next }) => next),
  };
}

/** Takes the first record, and lets a second consumer ask for its partition. */
async function beginHandover(options: Partial<GroupSubscribeOptions> = {}) {
  const group = await setUp();
  const first = group.join(options);
  const records = first[Symbol.asyncIterator]();
  await records.next();
  const signal = first.signalOf(1);
  const second = group.join();
  await eventually(() => !first.position.has(1), { what: 'the partition to be revoked' });
  return { ...group, first, second, records, signal };
}

test('the signal aborts after the last record is saved, and before the next consumer has the partition', async () => {
  const { second, records, signal, saved } = await beginHandover();
  expect(signal.aborted).toBe(false);
  const atAbort = new Promise((resolve) =>
    signal.addEventListener('abort', () => resolve([second.partitions, saved()])),
  );
  void records.next();
  expect(await Promise.all((await atAbort) as unknown[])).toEqual([[], [0, 1]]);
});

test('caughtUp() waits for a partition that is being handed over', async () => {
  const { second, records } = await beginHandover();
  void second.run(() => undefined);
  const caughtUp = second.caughtUp();
  await sleep(1_000);
  void records.next();
  expect([...(await caughtUp)]).toEqual([[1, 3]]);
});

test('drain() waits for the record of a partition that is being handed over', async () => {
  const { first, records, signal, saved } = await beginHandover();
  const drained = first.drain();
  await sleep(1_000);
  expect(signal.aborted).toBe(false);
  await Promise.all([records.next(), drained]);
  expect(await saved()).toEqual([0, 1]);
});

test("drain() waits for a handover's onLost, which can still save", async () => {
  const onLost = async (partitions: readonly number[]): Promise<void> => {
    if (partitions.includes(1)) await sleep(1_000).then((): Promise<void> => first.save({ 1: 1 }));
  };
  const { first, records, saved } = await beginHandover({ saveMs: false, onLost });
  await Promise.all([records.next(), first.drain()]);
  expect((await saved())[1]).toBe(1);
});

test('the signal also aborts if revokeMs passes during drain()', async () => {
  const lost: number[] = [];
  const onLost = (partitions: readonly number[]) => void lost.push(...partitions);
  const { first, signal } = await beginHandover({ revokeMs: 2_000, onLost });
  await first.drain();
  expect([signal.reason.code, lost.sort()]).toEqual(['CONSUMER_FENCED', [0, 1]]);
});

test('a loop that seeks back to its record during a handover leaves it to the next consumer', async () => {
  const { first, second, records } = await beginHandover();
  first.seek({ offset: 0 }, 1);
  void records.next();
  expect((await second[Symbol.asyncIterator]().next()).value).toMatchObject({ partition: 1, offset: 0 });
});

test('a seek just before drain() is saved', async () => {
  const { join, saved } = await setUp();
  const subscription = join();
  await subscription.started();
  subscription.seek('latest', 1);
  await subscription.drain();
  expect(await saved()).toEqual([0, 3]);
});

test('a consumer that has saved once also stores the start of a partition that it gains later', async () => {
  const { join, saved } = await setUp();
  const first = join({ from: 'latest', saveMs: false });
  await first.started();
  const second = join({ from: 'latest', saveMs: false });
  await second.save();
  await second.caughtUp();
  await second.drain();
  expect(await saved()).toEqual([undefined, 3]);
});

test('a group that never saves gets no positions, also when a consumer leaves', async () => {
  const { join, saved } = await setUp();
  const [first, second] = [join({ from: 'latest', saveMs: false }), join({ from: 'latest', saveMs: false })];
  await Promise.all([first.caughtUp(), second.caughtUp()]);
  const [staying, leaving] = first.partitions.includes(0) ? [first, second] : [second, first];
  await leaving.drain();
  await eventually(() => staying.position.size === 2, { what: 'the partition to move' });
  await sleep(2_000);
  expect([staying.position.get(1), await saved()]).toEqual([3, [undefined, undefined]]);
});
