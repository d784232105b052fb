/** Closes the objects of an application while a job is active, and tries calls after each one. */
import { once } from 'node:events';
import { Redis } from 'ioredis';
import { outcomeOf } from './driver.ts';
import type { Side } from './sides.ts';

/** `audit` is another queue, which the processor uses. */
const PARTS = ['queue', 'audit', 'worker', 'events'] as const;
type Part = (typeof PARTS)[number];

export function closingOrders(parts: readonly Part[] = PARTS): Part[][] {
  if (parts.length === 0) return [[]];
  return parts.flatMap((first, at) => closingOrders(parts.toSpliced(at, 1)).map((rest) => [first, ...rest]));
}

/** @returns the result or the error's message of each call. No result depends on whether another call has failed. */
export async function closeInOrder(side: Side, order: Part[], sharesClient: boolean): Promise<Record<string, unknown>> {
  const client = sharesClient ? new Redis({ ...side.connection, maxRetriesPerRequest: null }) : undefined;
  using _client = { [Symbol.dispose]: () => client?.disconnect() };
  await using app = side.open('mails', client);
  await using audit = side.open('audit', client);
  const seen: Record<string, unknown> = {};
  const note = async (what: string, call: () => Promise<unknown>): Promise<void> => {
    const { result, error } = await outcomeOf(call);
    seen[what] = error?.message ?? result ?? 'done';
  };
  const added = await app.queue.add('last', {});
  const tryCalls = async (when: string): Promise<void> => {
    await note(`${when}: queue`, () => app.queue.getJobState(added.id!));
    await note(`${when}: audit`, async () => (await audit.queue.add(when, {})).name);
    await note(`${when}: added job`, () => added.getState());
    await note(`${when}: taken job`, () => taken.updateProgress(1));
  };
  const worker = app.worker(async () => {
    await closing;
    await tryCalls('in the processor');
    return 'sent';
  });
  const closing = once(worker, 'closing');
  const [taken] = await once(worker, 'active');
  const parts = { queue: app.queue, audit: audit.queue, worker, events: app.events() };
  await Promise.all(Object.values(parts).map((part) => part.waitUntilReady()));
  for (const part of order) {
    await note(`closing ${part}`, () => parts[part].close());
    await tryCalls(`after ${part}`);
  }
  await using restarted = side.open('mails');
  await note('result', async () => (await restarted.queue.getJob(added.id!))!.returnvalue);
  return seen;
}
