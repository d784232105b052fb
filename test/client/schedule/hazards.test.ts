/** A schedule resumes interrupted runs, and skips or overlaps no run in silence. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Failures } from '../../../src/client/callbacks/failures.ts';
import { bytes } from '../../../src/client/index.ts';
import { decodeState, encodeState, type ScheduleState } from '../../../src/protocol/schedule/index.ts';
import { testBroker } from '../../../src/testing/index.ts';

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const RECORD = { topic: 'mails', value: 'digest' };

async function start() {
  const broker = await testBroker();
  const warn = vi.spyOn(Failures.prototype, 'warn');
  onTestFinished(() => broker.stop().then(() => warn.mockRestore()));
  const client = broker.client();
  const topic = await client.admin.ensureTopic({ name: RECORD.topic });
  /** Changes the stored state, as another process would have. */
  const change = async (changed: (state: ScheduleState) => ScheduleState): Promise<void> => {
    const stream = client.topic('.schedules', bytes).stream('s');
    let state: ScheduleState | undefined;
    for await (const { value } of stream.read({ follow: false })) state = decodeState(value);
    await stream.append(encodeState(changed(state!)));
  };
  return { broker, client, topic, change, warnings: () => warn.mock.calls.map(([line]) => line) };
}

test('it warns of runs that a clock has settled in advance', async () => {
  const { broker, client, change, warnings } = await start();
  await client.schedule('s', { everyMs: HOUR_MS }, RECORD);
  await broker.advance(2 * HOUR_MS);
  expect(warnings()).toEqual([]);
  await change((state) => ({ ...state, afterMs: state.afterMs + DAY_MS }));
  await broker.advance(HOUR_MS);
  expect(warnings()[0]).toContain('Schedule "s" skips all runs until');
});

test.each([
  { days: 1, isRecreated: false },
  { days: 8, isRecreated: false },
  { days: 1, isRecreated: true },
])('an interrupted run is resumed, also if its topic has forgotten it: %j', async ({ days, isRecreated }) => {
  const { broker, client, topic, change } = await start();
  const times = { everyMs: DAY_MS, missed: 'all' } as const;
  await (await client.schedule('s', times, RECORD)).stop();
  await change((state) => {
    const dueMs = state.afterMs + DAY_MS;
    const target = { dueMs, clusterId: client.cluster.id, topic: topic.name, topicId: topic.id, partition: 0 };
    return { ...state, failedMs: dueMs, activeMs: dueMs, target };
  });
  if (isRecreated) {
    await client.admin.deleteTopic(topic.name);
    await client.admin.createTopic({ name: topic.name });
  }
  await broker.advance((days + 1.5) * DAY_MS);
  await client.schedule('s', times, RECORD);
  await broker.advance(1_000);
  expect((await client.topic(topic.name).tail()).offset).toBe(days + 1);
});

test.each([
  ['all', 'INVALID'],
  ['one', 'stored'],
] as const)("with missed: '%s', the ninth change of times with overdue runs is %s", async (missed, outcome) => {
  const { broker, client } = await start();
  const define = async (change: number): Promise<void> => {
    const schedule = await client.schedule('s', { everyMs: HOUR_MS + change, missed }, () =>
      Promise.reject(new Error('down')),
    );
    await schedule.stop();
    await broker.advance(2 * HOUR_MS);
  };
  for (let change = 0; change <= 8; change += 1) await define(change);
  expect(
    await define(9).then(
      () => 'stored',
      ({ code }) => code,
    ),
  ).toBe(outcome);
  if (missed === 'all') await expect(define(9)).rejects.toThrow(`everyMs: ${HOUR_MS + 8}`);
  // The stored times are still accepted.
  await define(8);
});

test.each([true, false])('a handler that has timed out is reported unless it stops: %s', async (stops) => {
  const { broker, client, warnings } = await start();
  let calls = 0;
  await client.schedule('s', { everyMs: HOUR_MS, timeoutMs: 10_000 }, ({ signal }) =>
    ++calls > 1 ? undefined : sleep(HOUR_MS, undefined, stops ? { signal } : {}),
  );
  for (const ms of [HOUR_MS, 10_000, 2_000]) await broker.advance(ms);
  expect(calls).toBe(2);
  expect(warnings()).toEqual(stops ? [] : [expect.stringContaining('Schedule "s" has a handler that outlasts')]);
});
