/** The rule for aborts, as a table: each cause of an abort, each way to stop, each kind of work. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from 'vitest';
import type { Client, Job, Worker, WorkQueue } from '../../../src/client/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';
import { listOf } from '../../support/copies.ts';
import { eventually } from '../../support/eventually.ts';
import { pairwise } from '../../support/pairwise.ts';
import { block } from '../../support/virtual/block.ts';

type Mail = Job<unknown, string>;
/** Does parts of the work, and returns how many. */
type Parts = (context: { readonly signal: AbortSignal }) => Promise<number>;

const PARTS = 20;
/** The result of any later attempt. */
const RERUN = -1;
const PART_MS = 100;
const LEASE_MS = 1_000;
const TIMEOUT_MS = 500;

async function partsUntil(isOver: () => boolean, signal?: AbortSignal): Promise<number> {
  let done = 0;
  for (; done < PARTS && !isOver(); done += 1) await sleep(PART_MS, undefined, { signal });
  return done;
}

const STOPS: Record<string, Parts> = {
  'leaves its loop': (context) => partsUntil(() => context.signal.aborted),
  throws: ({ signal }) => partsUntil(() => false, signal),
  'catches the abort': ({ signal }) => partsUntil(() => false, signal).catch(() => 0),
  'races against the signal': ({ signal }) =>
    Promise.race([
      partsUntil(() => false),
      new Promise<number>((resolve) => signal.addEventListener('abort', () => resolve(0))),
    ]),
  'first reads the signal after the abort': async (context) => {
    await sleep(TIMEOUT_MS + 2 * PART_MS);
    return await partsUntil(() => context.signal.aborted);
  },
};

interface Running {
  readonly client: Client;
  /** The worker or subscription. */
  readonly worker?: Pick<Worker, 'drain'> | undefined;
  readonly cancel?: () => Promise<unknown>;
}

const CAUSES = {
  'client.drain()': ({ client }: Running) => client.drain({ timeoutMs: TIMEOUT_MS }),
  'its own drain()': ({ worker }: Running) => worker!.drain({ timeoutMs: TIMEOUT_MS }),
  'client.close()': ({ client }: Running) => client.close(),
  'an expired lease': () => block(2 * LEASE_MS),
  timeoutMs: () => undefined,
  'a cancellation': ({ cancel }: Running) => cancel!(),
} as const;
type Cause = keyof typeof CAUSES;

let broker: TestBroker;
let scenes = 0;

beforeAll(async () => {
  broker = await testBroker();
});
afterAll(() => broker.stop());

/** A queue with one job. Its name also serves for a group or a schedule. */
async function scene(settings = {}) {
  scenes += 1;
  const name = `mails-${scenes}`;
  const [client, other] = [broker.client(), broker.client()];
  const warn = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(async () => {
    await Promise.all([client.close(), other.close()]);
    warn.mockRestore();
  });
  const queue = await other.queue(name, { holdMs: LEASE_MS, backoffMs: [10], ...settings });
  const { id } = await queue.enqueue({ value: 'ann' });
  const warnings = (): string => warn.mock.calls.filter(([line]) => String(line).includes(`"${name}"`)).join('\n');
  return { name, client, other, queue, own: await client.queue(name), id, warnings };
}

async function stateOf(queue: WorkQueue<unknown, string>, id: string) {
  const { state, steps = [] } = await queue.getJob(id);
  return { state, steps: steps.filter(({ kind }) => kind === 'step').map(({ name }) => name) };
}

/** `begun` resolves once the work has begun. */
function watched(parts: Parts): { readonly parts: Parts; readonly begun: Promise<void> } {
  let onBegin: () => void;
  const begun = new Promise<void>((resolve) => {
    onBegin = resolve;
  });
  const first: Parts = (context) => {
    onBegin();
    return parts(context);
  };
  return { parts: first, begun };
}

async function ackEach(queue: WorkQueue<unknown, string>, handle: (job: Mail) => Promise<unknown>): Promise<void> {
  for await (const job of queue.jobs()) await handle(job).then((result) => job.ack(result));
}

const JOB_KINDS: Record<string, (job: Mail, parts: Parts) => Promise<unknown>> = {
  'a handler': (job, parts) => parts(job),
  'a step': (job, parts) => job.step('send', () => parts(job)),
  'a step whose error is caught': (job, parts) => job.step('send', () => parts(job)).catch(() => 0),
  'a step in a loop': (job, parts) => job.step('send', () => parts(job)),
};

const JOB_CASES = Object.keys(JOB_KINDS).flatMap((kind) =>
  (Object.keys(CAUSES) as Cause[])
    .filter((cause) => !kind.endsWith('loop') || !['timeoutMs', 'its own drain()'].includes(cause))
    .flatMap((cause) => Object.keys(STOPS).map((stop) => [kind, cause, stop] as const)),
);

test.each(pairwise(JOB_CASES))('%s after %s is not done if it %s', async (kind, cause, stop) => {
  const handle = JOB_KINDS[kind]!;
  const isLoop = kind.endsWith('loop');
  const { client, queue, own, id } = await scene();
  const { parts, begun } = watched(STOPS[stop]!);
  const options = { concurrency: 1, ...(cause === 'timeoutMs' && { timeoutMs: TIMEOUT_MS }) };
  const attempts: Promise<unknown>[] = [];
  const attempt = (job: Mail): Promise<unknown> => {
    attempts.push(handle(job, attempts.length === 0 ? parts : async () => RERUN));
    return attempts.at(-1)!;
  };
  const worker = isLoop ? undefined : own.work(attempt, options);
  if (isLoop) ackEach(own, attempt).catch(() => undefined);
  await begun;
  await CAUSES[cause]({ client, worker, cancel: () => queue.dropJobs({ job: id }) });
  await Promise.allSettled(attempts);
  queue.work((job) => handle(job, async () => RERUN));
  if (cause !== 'a cancellation') expect(await queue.result(id)).toBe(RERUN);
  else {
    await sleep(LEASE_MS);
    expect(await stateOf(queue, id)).toEqual({ state: 'dropped', steps: [] });
  }
});

describe.each(['client.drain()', 'client.close()', 'an expired lease', 'timeoutMs'] as const)('after %s', (cause) => {
  test.each(Object.keys(STOPS))('the run of a schedule is repeated if it %s', async (stop) => {
    const { name, client, other } = await scene();
    const { parts, begun } = watched(STOPS[stop]!);
    const times = { everyMs: 3_600_000, sessionMs: LEASE_MS };
    const done: Promise<number>[] = [];
    const run: Parts = (context) => {
      done.push(done.length === 0 ? parts(context) : Promise.resolve(PARTS));
      return done.at(-1)!;
    };
    await client.schedule(name, { ...times, ...(cause === 'timeoutMs' && { timeoutMs: TIMEOUT_MS }) }, run);
    await client.runSchedule(name);
    await begun;
    await CAUSES[cause]({ client });
    await other.schedule(name, times, run);
    await eventually(() => done.length === 2, { what: 'the second attempt' });
  });
});

describe.each(['client.drain()', 'its own drain()', 'client.close()', 'an expired lease'] as const)(
  'after %s',
  (cause) => {
    test.each(Object.keys(STOPS))('the record of a group is repeated if its loop %s', async (stop) => {
      const { name, client, other } = await scene();
      const { parts, begun } = watched(STOPS[stop]!);
      let deliveries = 0;
      const join = (own: Client) => own.topic(name).subscribe({ group: name, sessionMs: LEASE_MS, saveMs: 50 });
      const consume = async (records: ReturnType<typeof join>): Promise<void> => {
        for await (const { partition } of records) {
          if (++deliveries === 1) await parts({ signal: records.signalOf(partition) }).catch(() => undefined);
        }
      };
      const worker = join(client);
      void consume(worker);
      await begun;
      await CAUSES[cause]({ client, worker });
      void consume(join(other));
      await eventually(() => deliveries === 2, { what: 'the second delivery' });
    });
  },
);

describe('work that ends just after the time limit of a drain', () => {
  const LATE_MS = TIMEOUT_MS + PART_MS;

  async function drained(handler: (job: Mail) => unknown, settings = {}) {
    const { client, queue, own, id, warnings } = await scene(settings);
    await new Promise<void>((resolve) => {
      own.work((job) => {
        resolve();
        return handler(job);
      });
    });
    await client.drain({ timeoutMs: TIMEOUT_MS });
    return { ...(await stateOf(queue, id)), warnings: warnings() };
  }

  test('counts if it has never read the signal', async () => {
    const job = await drained((mail) => mail.step('send', () => sleep(LATE_MS)));
    expect(job).toEqual({ state: 'completed', steps: ['send'], warnings: '' });
  });

  test('counts if it calls ack()', async () => {
    const job = await drained(async (mail) => mail.ack(await STOPS['leaves its loop']!(mail)));
    expect(job).toEqual({ state: 'completed', steps: [], warnings: '' });
  });

  test('keeps the steps that returned before the abort, and warns of the later one', async () => {
    const job = await drained(async (mail) => {
      await mail.step('print', () => mail.signal.aborted);
      await mail.step('send', () => sleep(LATE_MS));
    });
    expect(job).toEqual({ state: 'waiting', steps: ['print'], warnings: expect.stringContaining('step "send"') });
  });

  test('begins no step whose result would be discarded', async () => {
    const send = vi.fn();
    const job = await drained(async (mail) => mail.step('send', send.bind(await STOPS['leaves its loop']!(mail))));
    expect([job.state, send.mock.calls]).toEqual(['waiting', []]);
  });

  test('does not count if the handler has returned in time, but its step stops', async () => {
    const job = await drained((mail) => void mail.step('send', () => STOPS['leaves its loop']!(mail)).catch(() => 0));
    expect(job).toMatchObject({ state: 'waiting', steps: [] });
  });

  test('is dead if it may start only once', async () => {
    const job = await drained(STOPS['leaves its loop']!, { maxDeliveries: 1, maxCrashes: null });
    expect(job).toMatchObject({ state: 'dead', warnings: expect.stringContaining('result of a handler') });
  });

  test('waits if it has one delivery, but may survive a crash', async () => {
    expect(await drained(STOPS['leaves its loop']!, { maxDeliveries: 1, maxCrashes: 5 })).toMatchObject({
      state: 'waiting',
    });
  });

  test('counts for a schedule that has never read the signal', async () => {
    const { name, client, other } = await scene();
    const { parts, begun } = watched(() => sleep(LATE_MS, PARTS));
    await client.schedule(name, { everyMs: 3_600_000 }, parts);
    await client.runSchedule(name);
    await begun;
    await client.drain({ timeoutMs: TIMEOUT_MS });
    expect(await listOf(other.schedules())).toContainEqual(expect.objectContaining({ name, runs: 1 }));
  });
});

test('a handler that stops for its timeout uses a delivery', async () => {
  const { queue, id } = await scene({ maxDeliveries: 2 });
  queue.work(STOPS['leaves its loop']!, { timeoutMs: TIMEOUT_MS });
  await expect(queue.result(id)).rejects.toMatchObject({ code: 'JOB_FAILED' });
  expect(await queue.getJob(id)).toMatchObject({ state: 'dead', deliveries: 2 });
});

test.each(['returns', 'awaits'])('a handler that blocks for too long and then %s is told of holdMs', async (next) => {
  const { queue, id, warnings } = await scene();
  queue.work(async ({ deliveries }) => {
    if (deliveries > 1) return;
    block(2 * LEASE_MS);
    if (next === 'awaits') await sleep(PART_MS);
  });
  await queue.result(id);
  // A late result counts as long as the cluster has not taken the job back.
  const { deliveries } = await queue.getJob(id);
  expect(warnings().includes('holdMs (1000 ms)')).toBe(deliveries > 1);
});

test('a canceled job causes no warning', async () => {
  const { queue, id, warnings } = await scene();
  const { parts, begun } = watched(STOPS['leaves its loop']!);
  const worker = queue.work(parts, { onCompleted: () => undefined });
  await begun;
  await queue.dropJobs({ job: id });
  await worker.drain();
  expect(warnings()).toBe('');
});
