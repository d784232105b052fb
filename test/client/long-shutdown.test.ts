/** Shutdowns that take long: the notice of what they wait for, and the time limit of a single worker. */
// @module-tag slow
import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import type { Client } from '../../src/client/index.ts';
import { testBroker } from '../../src/testing/index.ts';
import { eventually } from '../support/eventually.ts';

const WORK_MS = 25_000;

async function scene(nodes: 1 | 3 = 1) {
  const broker = await testBroker({ nodes });
  const write = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  onTestFinished(async () => {
    await broker.stop();
    write.mockRestore();
  });
  const client = broker.client();
  const queue = await client.queue('mails');
  const { id } = await queue.enqueue({ value: 'ann' });
  let isRunning = false;
  const work = (): Promise<void> => {
    isRunning = true;
    return sleep(WORK_MS);
  };
  const begun = (): Promise<unknown> => eventually(() => isRunning, { what: 'the start of the work' });
  return { broker, client, queue, id, work, begun, lines: () => write.mock.calls.map(([line]) => String(line)) };
}

/** Starts the work, and returns the call that waits for it. */
type Start = (client: Client, work: () => Promise<void>) => Promise<() => Promise<void>>;

const withWorker =
  (call: 'drain' | 'pause' | 'client'): Start =>
  async (client, work) => {
    const worker = (await client.queue('mails')).work(work);
    return () => (call === 'client' ? client.drain() : worker[call]());
  };

const STARTS: Record<string, Start> = {
  'drain() has waited 10 s for 1 running job of queue "mails".': withWorker('drain'),
  'pause() has waited 10 s for 1 running job of queue "mails".': withWorker('pause'),
  'drain() has waited 10 s for 1 running job of queue "mails"': withWorker('client'),
  'drain() has waited 10 s for 1 unsettled job of queue "mails".': async (client, work) => {
    void (async () => {
      for await (const job of (await client.queue('mails')).jobs()) await work().then(() => job.ack());
    })();
    return () => client.drain();
  },
  'drain() has waited 10 s for the current record of group "audit".': async (client, work) => {
    const records = client.topic('mails').subscribe({ group: 'audit' });
    void (async () => {
      for await (const _ of records) await work();
    })();
    return () => records.drain();
  },
  'stop() has waited 10 s for the run of schedule "report".': async (client, work) => {
    const schedule = await client.schedule('report', { everyMs: 1_000 }, work);
    return () => schedule.stop();
  },
};

describe('a long shutdown', () => {
  test.each(Object.entries(STARTS))('two calls say once: %s', async (notice, start) => {
    const { client, work, begun, lines } = await scene();
    const call = await start(client, work);
    await begun();
    const calls = [call(), call()];
    await sleep(9_900);
    expect(lines()).toEqual([]);
    await sleep(200);
    expect(lines()).toEqual([expect.stringContaining(notice)]);
    await Promise.all(calls);
    expect(lines()).toHaveLength(1);
  });
});

describe('worker.drain({ timeoutMs })', () => {
  test('returns a job whose handler ignores the signal, and leaves the client open', async () => {
    const { queue, id, work, begun, lines } = await scene();
    const worker = queue.work(work);
    await begun();
    const beganMs = Date.now();
    await worker.drain({ timeoutMs: 200 });
    expect(Date.now() - beganMs).toBeLessThan(1_000);
    expect(await queue.getJob(id)).toMatchObject({ state: 'waiting' });
    await sleep(11_000);
    expect(lines()).toEqual([]);
  });

  test.each(['worker', 'client'])('and a later drain() of the client keep the limit of the %s', async (limited) => {
    const { client, queue, work, begun } = await scene();
    const worker = queue.work(work);
    await begun();
    const beganMs = Date.now();
    const limitOf = (name: string) => ({ timeoutMs: name === limited ? 200 : 60_000 });
    await Promise.all([worker.drain(limitOf('worker')), client.drain(limitOf('client'))]);
    expect(Date.now() - beganMs).toBeLessThan(1_000);
  });

  test('fails with TIMEOUT if the cluster cannot take the job back', async () => {
    const { broker, client, queue, work, begun } = await scene(3);
    const worker = queue.work(work);
    await begun();
    for (const { id } of client.cluster.nodes.slice(1)) void broker.kill(id).catch(() => undefined);
    const beganMs = Date.now();
    await expect(worker.drain({ timeoutMs: 200 })).rejects.toMatchObject({ code: 'TIMEOUT' });
    expect(Date.now() - beganMs).toBeLessThan(2_000);
  });

  test('warns of a limit that is no number, and waits', async () => {
    const { queue, id, work, begun, lines } = await scene();
    const worker = queue.work(work);
    await begun();
    await worker.drain({ timeoutMs: '200' as never });
    expect(lines()[0]).toContain('ignores timeoutMs');
    expect(await queue.getJob(id)).toMatchObject({ state: 'completed' });
  });
});
