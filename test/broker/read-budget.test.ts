/** The memory for readers: who waits, who gets less, and who is disconnected. */
import { afterEach, describe, expect, test } from 'vitest';
import { type Outlet, ReadBudget, ReadMemory } from '../../src/broker/reads/read-budget.ts';
import { append, started, THREE } from './support/clients.ts';
import { crashAll } from './support/endings.ts';
import { SimTime, simEnv } from './support/sim-env.ts';

const MIB = 1024 * 1024;
const PAGE = new Uint8Array(4 * MIB);
afterEach(crashAll);

const openOutlet = () => ({ isClosed: () => false, abort: () => undefined });

/** A budget with room for two fresh pages and six slow ones. */
function scene() {
  const time = new SimTime();
  const metrics = { add: () => undefined, set: () => undefined, observe: () => undefined };
  const budget = new ReadBudget(simEnv(time, 1, []), metrics, 32 * MIB);
  /** Starts a reader that takes nothing until `isSent` is set. */
  const reader = (
    { isEager = false, storedBytes = PAGE.length, reading = Promise.resolve() } = {},
    shared?: Outlet,
  ) => {
    const state = { reads: 0, bytes: 0, isSent: false, isClosed: false, error: undefined as unknown };
    const outlet = { isClosed: () => state.isClosed, abort: () => Object.assign(state, { isClosed: true }) };
    const memory = new ReadMemory(budget, shared ?? outlet, PAGE.length);
    const read = async (bytesMax: number) => {
      state.reads += 1;
      await reading;
      // The largest records are batches of their own.
      return { batches: [PAGE.subarray(0, storedBytes === PAGE.length ? bytesMax : storedBytes)] };
    };
    memory.read(PAGE.length, isEager, read).then(
      ({ batches }) => {
        state.bytes = batches[0]!.length;
        memory.sending(state.bytes, () => state.isSent);
      },
      (error) => Object.assign(state, { error }),
    );
    return state;
  };
  return { time, budget, reader };
}

describe('the budget for readers', () => {
  test('makes fast readers wait in order, for whole pages', async () => {
    const { time, reader } = scene();
    const readers = Array.from({ length: 6 }, () => reader());
    for (const served of [2, 4, 6]) {
      await time.advance(20);
      expect(readers.map(({ bytes }) => bytes)).toEqual(readers.map((_, at) => (at < served ? PAGE.length : 0)));
      for (const each of readers.slice(0, served)) each.isSent = true;
    }
  });

  test('lets slow readers delay others by a second, and then shortens pages until they are done', async () => {
    const { time, reader } = scene();
    const slow = [reader(), reader()];
    const others = Array.from({ length: 50 }, () => reader());
    await time.advance(990);
    expect(others.filter(({ reads }) => reads > 0)).toEqual([]);
    await time.advance(30);
    expect(new Set(others.map(({ bytes }) => bytes))).toEqual(new Set([128 * 1024]));
    for (const each of [...slow, ...others]) each.isSent = true;
    await time.advance(20);
    const later = reader();
    await time.advance(0);
    expect(later.bytes).toBe(PAGE.length);
  });

  test('keeps nobody waiting behind the many reads of a connection that takes nothing', async () => {
    const { time, reader } = scene();
    const outlet = openOutlet();
    const many = Array.from({ length: 64 }, () => reader({}, outlet));
    const other = reader();
    await time.advance(0);
    expect(other.bytes).toBe(PAGE.length);
    await time.advance(5_000);
    expect(many.filter(({ reads }) => reads > 0)).toHaveLength(1);
  });

  test('serves connections round robin', async () => {
    const { time, reader } = scene();
    const [first] = [reader(), reader()];
    const outlet = openOutlet();
    const waiting = [reader({}, outlet), reader({}, outlet), reader()];
    first!.isSent = true;
    await time.advance(20);
    waiting[0]!.isSent = true;
    await time.advance(20);
    expect(waiting.map(({ reads }) => reads)).toEqual([1, 0, 1]);
  });

  test('disconnects the slow readers that do not fit, and keeps the earlier ones', async () => {
    const { time, reader } = scene();
    const readers = Array.from({ length: 12 }, () => reader({ storedBytes: 3 * MIB }));
    await time.advance(10_000);
    expect(readers.map(({ isClosed }) => isClosed)).toEqual(readers.map((_, at) => at >= 8));
  });

  test('never makes a small read from memory wait, and keeps no large one while it waits', async () => {
    const { time, reader } = scene();
    const first = [reader(), reader()];
    const [small, large] = [reader({ isEager: true, storedBytes: 1_000 }), reader({ isEager: true })];
    await time.advance(20);
    expect([small.bytes, large.bytes]).toEqual([1_000, 0]);
    first[0]!.isSent = true;
    await time.advance(20);
    expect(large).toMatchObject({ reads: 2, bytes: PAGE.length });
  });

  test('keeps no room for records that arrive after their subscription has ended', async () => {
    const { budget } = scene();
    for (let at = 0; at < 2; at++) {
      const memory = new ReadMemory(budget, openOutlet(), PAGE.length);
      const reading = memory.read(PAGE.length, true, async () => ({ batches: [PAGE] }));
      memory.close();
      await reading;
    }
    expect(budget.hasRoom(openOutlet())).toBe(true);
  });

  test('reads nothing for a reader that has left, and blames none for a read that hangs', async () => {
    const { time, reader } = scene();
    const hanging = Array.from({ length: 8 }, () => reader({ reading: new Promise(() => undefined) }));
    const gone = reader();
    gone.isClosed = true;
    await time.advance(10_000);
    expect(hanging.filter(({ reads, isClosed }) => reads === 1 && !isClosed)).toHaveLength(8);
    hanging[7]!.isClosed = true;
    await time.advance(20);
    expect(gone).toMatchObject({ reads: 0, error: { code: 'CLOSED' } });
  });
});

test.each(['with', 'without'])('a long poll on a node %s a replica skips nothing while it waits', async (kind) => {
  const cluster = await started(THREE, { readBytesMax: 4 * MIB });
  await cluster.createTopic('t', { replicas: 1 });
  const { partitions } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 't' }));
  const broker = cluster.broker(THREE.find((id) => partitions[0]!.replicas.includes(id) === (kind === 'with'))!);
  const memoryOf = () => broker.readMemory(openOutlet(), MIB);
  let isSent = false;
  memoryOf().sending(MIB, () => isSent);
  const request = { topic: { name: 't' }, partition: 0, start: { kind: 'latest' }, level: 'any' } as const;
  let isAnswered = false;
  const reading = broker.read({ ...request, bytesMax: MIB, waitMs: 5_000, memory: memoryOf() }).finally(() => {
    isAnswered = true;
  });
  await cluster.time.advance(50);
  await cluster.wait(append(cluster, 't', ['x'.repeat(100_000)]));
  await cluster.time.advance(200);
  expect(isAnswered).toBe(false);
  isSent = true;
  expect(await cluster.wait(reading, 100)).toMatchObject({ fromOffset: 0, nextOffset: 1 });
});
