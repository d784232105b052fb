/** Loops over jobs() and handlers that await their own shutdown, or leave a job behind. */
// @module-tag slow
import { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { type Client, type Job, utf8, type Worker } from '../../../src/client/index.ts';
import { testBroker } from '../../../src/testing/index.ts';
import { eventually } from '../../support/eventually.ts';

type Mail = Job<string, string>;

async function scene(values: string) {
  const broker = await testBroker();
  onTestFinished(() => broker.stop());
  const [client, { admin }] = [broker.client(), broker.client()];
  await admin.createTopic({ name: 'mails' });
  await admin.ensureQueue({ topic: 'mails', name: 'send', steps: true });
  const topic = client.topic('mails', utf8);
  await topic.appendBatch([...values].map((value) => ({ value })));
  const counts = async () => {
    const { held, waiting } = (await admin.describeQueue('mails', 'send')).partitions[0]!;
    return { held, waiting };
  };
  return { client, counts, queue: topic.queue('send') };
}

/** The virtual time that a call takes. */
async function secondsOf(call: () => Promise<unknown>): Promise<number> {
  const beganMs = Date.now();
  await call();
  return Math.floor((Date.now() - beganMs) / 1_000);
}

describe('a loop that awaits client.drain()', () => {
  test('can still settle its job, and the client closes after that', async () => {
    const { client, queue, counts } = await scene('a');
    for await (const job of queue.jobs()) {
      expect(await secondsOf(() => client.drain())).toBe(8);
      await job.ack();
    }
    await eventually(() => client.state === 'closed', { what: 'the end of the client' });
    expect(await counts()).toEqual({ held: 0, waiting: 0 });
  });

  test.each(['break', 'continue'])('hands back its job after %s', async (how) => {
    const { client, queue, counts } = await scene('a');
    for await (const _ of queue.jobs()) {
      await client.drain();
      if (how === 'break') break;
    }
    await sleep(1_000);
    expect([client.state, await counts()]).toEqual(['closed', { held: 0, waiting: 1 }]);
  });

  test('waits for its first job in the background', async () => {
    const { client, queue, counts } = await scene('a');
    for await (const job of queue.jobs()) {
      void sleep(7_000).then(() => job.ack());
      await client.drain();
      expect(await counts()).toEqual({ held: 0, waiting: 0 });
    }
  });

  test('waits for its jobs in the background, including the current one', async () => {
    const { client, queue, counts } = await scene('ab');
    for await (const job of queue.jobs()) {
      void sleep(job.value === 'a' ? 1_000 : 60_000).then(() => job.ack());
      if (job.value === 'a') continue;
      await client.drain();
      expect(await counts()).toEqual({ held: 0, waiting: 0 });
    }
  });
});

test.each(['in its body', 'in the background'])(
  'a loop that settles its job and awaits client.drain() waits for the job that its twin runs %s',
  async (where) => {
    const { client, queue, counts } = await scene('ab');
    let begun = 0;
    async function consume(isSlow: boolean): Promise<unknown> {
      for await (const job of queue.jobs({ inHand: 1 })) {
        begun += 1;
        await eventually(() => begun === 2, { what: 'both jobs' });
        if (isSlow) {
          const done = sleep(20_000).then(() => job.ack());
          await (where === 'in its body' ? done : sleep(3_000));
          continue;
        }
        await job.ack();
        await client.drain();
        return await counts();
      }
      return undefined;
    }
    const [seen] = await Promise.all([consume(false), consume(true)]);
    expect(seen).toEqual({ held: 0, waiting: 0 });
  },
);

describe('client.drain() waits for long jobs in the background', () => {
  const start = (job: Mail): void => void sleep(job.value === 'a' ? 1_000 : 20_000).then(() => job.ack());

  test('after a signal has ended their loop', async () => {
    const { client, queue, counts } = await scene('ab');
    const stop = new AbortController();
    for await (const job of queue.jobs({ signal: stop.signal })) {
      start(job);
      if (job.value === 'b') stop.abort();
    }
    await client.drain();
    expect(await counts()).toEqual({ held: 0, waiting: 0 });
  });

  test('after a break', async () => {
    const { client, queue, counts } = await scene('ab');
    for await (const job of queue.jobs()) {
      start(job);
      if (job.value === 'b') break;
    }
    await client.drain();
    expect(await counts()).toEqual({ held: 0, waiting: 0 });
  });

  test('that came through Readable.from()', async () => {
    const { client, queue, counts } = await scene('ab');
    Readable.from(queue.jobs()).on('data', start);
    await sleep(500);
    await client.drain();
    expect(await counts()).toEqual({ held: 0, waiting: 0 });
  });

  test('that its caller took with next()', async () => {
    const { client, queue, counts } = await scene('b');
    const jobs = queue.jobs()[Symbol.asyncIterator]();
    start((await jobs.next()).value);
    await client.drain();
    expect(await counts()).toEqual({ held: 0, waiting: 0 });
  });
});

describe('after a loop was left with its job, client.drain()', () => {
  test('hands it back after eight seconds', async () => {
    const { client, queue, counts } = await scene('a');
    for await (const _ of queue.jobs()) break;
    expect([await secondsOf(() => client.drain()), await counts()]).toEqual([8, { held: 0, waiting: 1 }]);
  });

  test.each(['a', 'ab'])('waits for the last job of "%s", which alone runs in the background', async (values) => {
    const { client, queue, counts } = await scene(values);
    for await (const job of queue.jobs()) {
      if (values.endsWith(job.value)) {
        void sleep(7_000).then(() => job.ack());
        break;
      }
      await job.ack();
    }
    await client.drain();
    expect(await counts()).toEqual({ held: 0, waiting: 0 });
  });

  test('waits for a job that a function has taken for its caller', async () => {
    const { client, queue, counts } = await scene('a');
    const take = async (): Promise<Mail | undefined> => {
      for await (const job of queue.jobs()) return job;
      return undefined;
    };
    const job = await take();
    await Promise.all([client.drain(), sleep(7_000).then(() => job!.ack())]);
    expect(await counts()).toEqual({ held: 0, waiting: 0 });
  });

  test('waits eight seconds after a running step', async () => {
    const { client, queue, counts } = await scene('a');
    for await (const job of queue.jobs()) {
      void job.step('print', () => sleep(9_500));
      break;
    }
    expect([await secondsOf(() => client.drain()), await counts()]).toEqual([17, { held: 0, waiting: 1 }]);
  });

  test('waits three times holdMs if the loop has run a job in the background', async () => {
    const { client, queue, counts } = await scene('ab');
    for await (const job of queue.jobs()) {
      if (job.value === 'b') break;
      void sleep(1_500).then(() => job.ack());
    }
    expect([await secondsOf(() => client.drain()), await counts()]).toEqual([90, { held: 0, waiting: 1 }]);
  });
});

const CALLS: Record<string, (worker: Worker, client: Client) => Promise<void>> = {
  'worker.drain()': (worker) => worker.drain(),
  'worker.pause()': (worker) => worker.pause(),
  'client.drain()': (_, client) => client.drain(),
};

describe.each(Object.entries(CALLS))('%s', (_, call) => {
  test('awaited by two handlers, waits for the third, and all jobs complete', async () => {
    const { client, queue, counts } = await scene('abc');
    const ended: string[] = [];
    let begun = 0;
    const worker: Worker = queue.work(async ({ value }) => {
      begun += 1;
      await eventually(() => begun === 3, { what: 'all handlers' });
      await (value === 'c' ? sleep(3_000) : call(worker, client));
      ended.push(value);
    });
    await eventually(() => ended.length === 3, { what: 'the end of the handlers' });
    await client.drain();
    expect([ended[0], await counts()]).toEqual(['c', { held: 0, waiting: 0 }]);
  });

  test('may be made by a function that a handler awaits, and the job completes once', async () => {
    const { client, queue, counts } = await scene('a');
    const shutDown = async (): Promise<void> => {
      await sleep(10);
      await call(worker, client);
    };
    const worker: Worker = queue.work(async () => void (await shutDown()));
    await sleep(11_000);
    expect(await counts()).toEqual({ held: 0, waiting: 0 });
  });

  test.each([
    { race: 'race', through: 'a function', workMs: 9_000 },
    { race: 'race', through: 'nothing', workMs: 20_000 },
    { race: 'any', through: 'a function', workMs: 20_000 },
    { race: 'any', through: 'nothing', workMs: 20_000 },
  ] as const)('in a $race() through $through, waits for the work of the handler', async ({ race, through, workMs }) => {
    const { client, queue } = await scene('a');
    const shutDown = async (): Promise<void> => {
      await sleep(100);
      await call(worker, client);
    };
    let winner: unknown = 'nobody';
    const worker: Worker = queue.work(async () => {
      const members = [sleep(workMs, 'work'), through === 'nothing' ? call(worker, client) : shutDown()];
      winner = await (race === 'any' ? Promise.any(members) : Promise.race(members));
    });
    await sleep(workMs + 1_000);
    expect(winner).toBe('work');
  });

  test('may be the first call of a handler', async () => {
    const { client, queue, counts } = await scene('a');
    const worker: Worker = queue.work(() => call(worker, client));
    await sleep(1_000);
    expect(await counts()).toEqual({ held: 0, waiting: 0 });
  });

  test('started by a handler, but awaited elsewhere, waits for that handler', async () => {
    const { client, queue } = await scene('a');
    const events: string[] = [];
    const worker: Worker = queue.work(async () => {
      void call(worker, client).then(() => events.push('resolved'));
      await sleep(3_000);
      events.push('handled');
    });
    await eventually(() => events.length === 2, { what: 'both ends' });
    expect(events).toEqual(['handled', 'resolved']);
  });
});

test.each([
  ['is an unhandled rejection of the only call', 1, true],
  ['is an unhandled rejection in an engine without call sites too', 1, false],
  ['is a warning if there are several calls, of which the application may handle only one', 2, true],
])('a failure of client.drain() %s', async (_, calls, hasCallSites) => {
  const { client, queue } = await scene('a');
  using warn = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  const unhandled: unknown[] = [];
  const note = (error: unknown): void => void unhandled.push(error);
  process.on('unhandledRejection', note);
  onTestFinished(() => void process.off('unhandledRejection', note));
  const onLost = (): Promise<void> => Promise.reject(new Error('no database'));
  await client.topic('mails').subscribe({ group: 'audit', onLost }).started();
  queue.work(() => sleep(3_000));
  await sleep(1_000);
  const caught: unknown[] = [];
  if (calls === 2) client.drain().catch((error) => caught.push(error));
  if (!hasCallSites) vi.stubGlobal('Error', function OtherError() {});
  // Such as a listener of SIGTERM.
  void client.drain();
  vi.unstubAllGlobals();
  await sleep(5_000);
  const warnings = warn.mock.calls.filter(([text]) => String(text).includes('drain() failed'));
  expect([unhandled.length, caught.length, warnings.length]).toEqual(calls === 1 ? [1, 0, 0] : [0, 1, 1]);
});

test('many handlers that await worker.drain() continue together', async () => {
  const { queue } = await scene('a'.repeat(100));
  let begun = 0;
  const handler = async (): Promise<void> => {
    begun += 1;
    await eventually(() => begun === 100, { what: 'all handlers' });
    await worker.drain();
    await sleep(1_000);
  };
  const worker = queue.work(handler, { concurrency: 100 });
  expect(await secondsOf(() => worker.closed)).toBe(1);
});
