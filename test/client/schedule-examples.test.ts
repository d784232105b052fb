/** Runs the examples of docs/schedules.md against a broker. */
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import { json } from '../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../src/testing/index.ts';
import { eventually } from '../support/eventually.ts';
import { examplesOf, runExample } from './support/document-examples.ts';

const [ofJob, ofHandler, ofStored] = examplesOf('docs/schedules.md');

let broker: TestBroker;

beforeEach(async () => {
  broker = await testBroker();
});

afterEach(() => broker.stop());

/** Runs an example, and then the schedule that it has created. */
async function run(code: string, schedule: string, scope: Readonly<Record<string, unknown>> = {}): Promise<void> {
  await runExample(code, { connect: () => broker.client(), json, ...scope });
  await broker.client().runSchedule(schedule);
}

test('a schedule adds a job', async () => {
  const log = vi.fn();
  await run(ofJob!.code, 'clean', { console: { log }, process: { once: vi.fn() } });
  expect(await eventually(() => log.mock.lastCall, { what: 'the job' })).toEqual(['cleaning', 'uploads']);
});

test('a schedule runs a handler', async () => {
  const report = vi.fn();
  await run(ofHandler!.code, 'report', { client: broker.client(), report });
  const call = await eventually(() => report.mock.lastCall, { what: 'the run' });
  expect(call).toEqual([expect.any(Date), expect.any(AbortSignal)]);
});

test('a stored schedule adds a job after its client has closed', async () => {
  await run(ofStored!.code, 'digest-ada');
  const mails = await broker.client().queue('mails');
  expect(await new Promise((resolve) => mails.work(({ value }) => resolve(value)))).toEqual({ to: 'ada' });
});
