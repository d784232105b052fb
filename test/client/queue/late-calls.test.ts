/** Handlers that race a step against a timer of their own. branches.test.ts interrupts such handlers at every point. */
import { setTimeout as pause } from 'node:timers/promises';
import { expect, test } from 'vitest';
import type { Outcome } from '../../../src/client/queue/attempt.ts';
import { Reject } from '../../../src/client/queue/job.ts';
import { MemoryJob, type Reach, type SteppingJob } from './support/memory-job.ts';

type Handler = (job: SteppingJob) => Promise<unknown>;

function scene() {
  const stored = new MemoryJob();
  const effects: string[] = [];
  const step = (job: SteppingJob, name: string, ms = 0): Promise<string> =>
    job.step(name, () => pause(ms).then(() => effects.push(name) && name)) as Promise<string>;
  return {
    effects,
    step,
    run: (handler: Handler, reach: Reach = async () => undefined): Promise<Outcome> =>
      stored.run(handler, reach, false),
    racing:
      (stepMs: number): Handler =>
      async (job) =>
        step(job, `after ${await Promise.race([step(job, 'probe', stepMs), pause(1_000, 'timer')])}`),
  };
}

test('a timer that has won wins again, although the result of the step is stored', async () => {
  const { run, racing, effects } = scene();
  const outcomes = [await run(racing(5_000)), await run(racing(5_000))];
  expect(outcomes).toEqual(Array(2).fill({ kind: 'done', result: 'after timer' }));
  expect(effects).toEqual(['after timer', 'probe']);
});

test('a timer that has won wins again, although the step runs again, and is fast', async () => {
  const { run, racing, effects } = scene();
  void run(racing(5_000), (point) => (point.includes('before record 3') ? new Promise(() => undefined) : pause(0)));
  await pause(6_000);
  expect(await run(racing(0))).toEqual({ kind: 'done', result: 'after timer' });
  expect(effects).toEqual(['after timer', 'probe', 'probe']);
});

test('an attempt fails if its timer beats the loading of a step that has won, and the next one continues', async () => {
  const { run, racing, effects } = scene();
  await run(racing(0));
  const slow = await run(racing(0), () => pause(2_000));
  const error = expect.objectContaining({ message: expect.stringContaining('AbortSignal.timeout()') });
  expect(slow).toEqual({ kind: 'failed', error });
  expect(slow).not.toEqual({ kind: 'failed', error: expect.any(Reject) });
  expect(await run(racing(0))).toEqual({ kind: 'done', result: 'after probe' });
  expect(effects).toEqual(['probe', 'after probe']);
});

test('a job of 0.11.0, which stored no late calls, continues although a call overtakes a stored step', async () => {
  const stored = new MemoryJob();
  const entries = [{ attempt: 1 }, { step: 'mail', result: 1 }, { step: 'pack', result: 2 }];
  stored.records.push(...entries.map((entry) => ({ value: Buffer.from(JSON.stringify(entry)), timestamp: 0 })));
  const handler: Handler = (job) =>
    Promise.all([job.step('mail', () => 0), pause(0).then(() => job.step('pack', () => 0))]);
  for (let run = 0; run < 2; run++) {
    expect(await stored.run(handler, async () => undefined, false)).toEqual({ kind: 'done', result: [1, 2] });
  }
});

test('a deployment may remove a late call', async () => {
  const { run, racing, step, effects } = scene();
  await run(racing(5_000));
  expect(await run((job) => step(job, 'probe').then(() => step(job, 'new')))).toEqual({ kind: 'done', result: 'new' });
  expect(effects).toEqual(['after timer', 'probe', 'new']);
});

test('concurrent parts may work outside of steps, and end that work in another order', async () => {
  const { run, step, effects } = scene();
  const handler =
    (delays: readonly number[]): Handler =>
    (job) =>
      Promise.all(delays.map(async (ms, at) => await pause(ms).then(() => step(job, `item ${at}`, 25))));
  const done = { kind: 'done', result: ['item 0', 'item 1', 'item 2', 'item 3'] };
  expect(await run(handler([1, 10, 20, 100]))).toEqual(done);
  const startMs = Date.now();
  expect(await run(handler([40, 2, 1, 1]))).toEqual(done);
  expect(Date.now() - startMs).toBeLessThan(100);
  expect(effects).toEqual(done.result);
});
