/** Loops over jobs() and handlers that start their own shutdown, or leave a job behind. */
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

describe('a loop that starts client.drain()', () => {
  test('can still settle its job, and the client closes after that', async () => {
    const { client, queue, counts } = await scene('a');
    for await (const job of queue.jobs()) {
      void client.drain();
      await sleep(60_000);
      await job.ack();
    }
    await eventually(() => client.state === 'closed', { what: 'the end of the client' });
    expect(await counts()).toEqual({ held: 0, waiting: 0 });
  });

  test('and awaits it after settling its job waits for the job that its twin runs', async () => {
    const { client, queue, counts } = await scene('ab');
    let begun = 0;
    async function consume(isSlow: boolean): Promise<unknown> {
      for await (const job of queue.jobs({ inHand: 1 })) {
        begun += 1;
        await eventually(() => begun === 2, { what: 'both jobs' });
        if (isSlow) await sleep(20_000);
        await job.ack();
        if (isSlow) continue;
        await client.drain();
        return await counts();
      }
      return undefined;
    }
    const [seen] = await Promise.all([consume(false), consume(true)]);
    expect(seen).toEqual({ held: 0, waiting: 0 });
  });
});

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
  test('awaited by a handler does not resolve, and says which await to remove', async () => {
    const { client, queue, counts } = await scene('a');
    using write = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
    const worker: Worker = queue.work(() => call(worker, client));
    await sleep(60_000);
    expect(await counts()).toEqual({ held: 1, waiting: 0 });
    expect(write.mock.calls).toEqual([[expect.stringContaining('remove that await')]]);
    await client.close();
  });

  test('behind a promise that a handler races against its work completes no unfinished job', async () => {
    const { client, queue, counts } = await scene('a');
    let isSent = false;
    const worker: Worker = queue.work(async () => {
      await Promise.race([sleep(60_000).then(() => (isSent = true)), shutdown]);
    });
    const shutdown = (async () => {
      await sleep(1_000);
      await call(worker, client);
    })();
    await sleep(59_000);
    expect(await counts()).toEqual({ held: 1, waiting: 0 });
    await sleep(2_000);
    expect([isSent, await counts()]).toEqual([true, { held: 0, waiting: 0 }]);
  });

  test.each([
    { race: 'race', through: 'a function' },
    { race: 'race', through: 'nothing' },
    { race: 'any', through: 'a function' },
    { race: 'any', through: 'nothing' },
  ] as const)('in a $race() through $through, waits for the work of the handler', async ({ race, through }) => {
    const { client, queue } = await scene('a');
    const shutDown = async (): Promise<void> => {
      await sleep(100);
      await call(worker, client);
    };
    let winner: unknown = 'nobody';
    const worker: Worker = queue.work(async () => {
      const members = [sleep(20_000, 'work'), through === 'nothing' ? call(worker, client) : shutDown()];
      winner = await (race === 'any' ? Promise.any(members) : Promise.race(members));
    });
    await sleep(21_000);
    expect(winner).toBe('work');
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
  ['is an unhandled rejection of the only call', 1],
  ['is a warning if there are several calls, of which the application may handle only one', 2],
])('a failure of client.drain() %s', async (_, calls) => {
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
  // Such as a listener of SIGTERM.
  void client.drain();
  await sleep(5_000);
  const warnings = warn.mock.calls.filter(([text]) => String(text).includes('drain() failed'));
  expect([unhandled.length, caught.length, warnings.length]).toEqual(calls === 1 ? [1, 0, 0] : [0, 1, 1]);
});
