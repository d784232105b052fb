/** A broker and a client for one scenario. */
import type { Client, QueueOptions, WorkQueue } from '../../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../../src/testing/index.ts';
import { eventually } from '../../../support/eventually.ts';
import { crashWorker } from './crash.ts';
import { HOUR_MS } from './scenario.ts';

export type Queue = WorkQueue<unknown, string>;

/** A lease that only crash() ends, even if the worker's process is starved before it is killed. */
export const SHORT_LEASE: QueueOptions = { holdMs: 60_000, backoffMs: [1] };

export class LogdriveSide implements AsyncDisposable {
  readonly broker: TestBroker;
  readonly client: Client;

  static async start(): Promise<LogdriveSide> {
    return new LogdriveSide(await testBroker({ listen: true }));
  }

  private constructor(broker: TestBroker) {
    this.broker = broker;
    this.client = broker.client();
  }

  /** The queue's leases outlast the test. */
  queue(options: QueueOptions = {}, name = 'jobs'): Promise<Queue> {
    return this.client.queue(name, { holdMs: HOUR_MS, ...options });
  }

  /** Waits until the queue has this many jobs in the state. */
  async reach(queue: Queue, state: keyof Awaited<ReturnType<Queue['counts']>>, count: number): Promise<void> {
    const isReached = async (): Promise<boolean> => {
      if ((await queue.counts())[state] !== count) return false;
      // A job counts as dead while it is still on its way to the dead letters.
      const { partitions } = await this.client.admin.describeQueue(queue.name, queue.name);
      return partitions.every(({ leaving }) => leaving === 0);
    };
    await eventually(isReached, { what: `${count} ${state} jobs` });
  }

  /** Resolves when the lease of the last killed worker has expired. Create the queue with `SHORT_LEASE`. */
  async crash(queue: Queue, times = 1): Promise<void> {
    for (let n = 0; n < times; n++) {
      await crashWorker('logdrive', this.broker.url!, queue.name);
      // A longer advance would be a leap, which expires no lease.
      while ((await queue.counts()).running > 0) await this.broker.advance(3_000);
      await this.reach(queue, 'running', 0);
    }
    await queue.set({ holdMs: HOUR_MS });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.broker.stop();
  }
}
