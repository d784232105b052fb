/** `job.isLastAttempt` agrees with what the queue does after the failure. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import type { Job, QueueOptions } from '../../../src/client/index.ts';
import { eventually } from '../../support/eventually.ts';
import { connect, shareBroker } from '../support/shared-broker.ts';

shareBroker();

interface Case {
  readonly settings: QueueOptions;
  readonly own?: number;
  /** Runs before each failure. */
  readonly work?: (job: Job<unknown, string>) => unknown;
  readonly failures: number;
}

const stepInSecond = (job: Job<unknown, string>): unknown => job.deliveries === 2 && job.step('print', () => 1);

test.each<[string, Case]>([
  ['queue-limit', { settings: { maxDeliveries: 3 }, failures: 3 }],
  ['own-limit', { settings: { maxDeliveries: 5 }, own: 2, failures: 2 }],
  ['new-step', { settings: { maxDeliveries: 2 }, work: stepInSecond, failures: 3 }],
  ['whole-job', { settings: { maxDeliveries: 2, retries: 'job' }, work: stepInSecond, failures: 2 }],
  ['single-attempt', { settings: { maxDeliveries: 1 }, work: (job) => job.step('print', () => 1), failures: 1 }],
])(
  'only the failure that makes a job dead is its last attempt: %s',
  async (name, { settings, own, work, failures }) => {
    const queue = await connect().queue(name, { ...settings, backoffMs: [10] });
    const seen: unknown[] = [];
    const handler = async (job: Job<unknown, string>): Promise<never> => {
      await work?.(job);
      throw new Error('no stamps');
    };
    queue.work(handler, { onFailed: ({ isLastAttempt }) => seen.push(isLastAttempt) });
    const { id } = await queue.enqueue({ value: 'ann', maxDeliveries: own });
    await expect(queue.result(id)).rejects.toMatchObject({ code: 'JOB_FAILED' });
    expect(seen).toEqual([...Array(failures - 1).fill(false), true]);
  },
);

test('a crash with a budget of its own is no attempt', async () => {
  const [client, settings] = [connect(), { maxDeliveries: 2, holdMs: 1_000 }];
  const dying = await client.queue('crash', settings);
  await dying.enqueue({ value: 'ann' });
  dying.work(() => client.close());
  await eventually(() => client.state === 'closed', { what: 'the crash' });
  await sleep(settings.holdMs);
  for await (const job of (await connect().queue('crash')).jobs()) {
    expect([job.deliveries, job.isLastAttempt]).toEqual([2, false]);
    await job.ack();
    break;
  }
});
