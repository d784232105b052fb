/** Workers of the previous release with today's node, and today's workers with a node of the previous release. */
// @module-tag slow
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test } from 'vitest';
import * as today from '../../src/index.ts';
import { eventually } from '../support/eventually.ts';
import { hasReleased, PREVIOUS, Released } from '../support/released.ts';

const PAIRS = [
  { node: PREVIOUS, worker: 'today' },
  { node: 'today', worker: PREVIOUS },
] as const;
const FAN_OUT = 3_000;

type Pair = (typeof PAIRS)[number];

async function load(version: Pair['node']): Promise<typeof today> {
  return version === 'today' ? today : await (await Released.build(version)).module('logdrive');
}

async function withJob(pair: Pair, settings: object) {
  const [{ createBroker }, { connect, utf8 }] = [await load(pair.node), await load(pair.worker)];
  const dataDir = mkdtempSync(join(tmpdir(), 'logdrive-workers-'));
  const start = async (listen: string) => {
    const started = await createBroker({ dataDir, listen, log: { level: 'silent' } });
    await started.ready();
    return started;
  };
  let broker = await start('127.0.0.1:0');
  const { host } = new URL(broker.url!);
  const client = await connect(host, { reconnect: { minDelayMs: 20, maxDelayMs: 100 } });
  onTestFinished(async () => {
    await client.close();
    await broker.stop();
    rmSync(dataDir, { recursive: true });
  });
  await client.admin.createTopic({ name: 'mails' });
  await client.admin.ensureQueue({ topic: 'mails', name: 'send', ...settings });
  const topic = client.topic('mails', utf8);
  await topic.append({ value: 'first' });
  const stopUntil = async (isOver: () => boolean): Promise<void> => {
    await broker.stop();
    await eventually(isOver, { what: 'the end of the outage' });
    broker = await start(host);
  };
  return { client, topic, stopUntil };
}

describe.runIf(hasReleased).each(PAIRS)('a worker of $worker with a node of $node', (pair) => {
  test('completes a fan-out and its retries at the highest concurrency', async () => {
    const { topic } = await withJob(pair, { backoffMs: [50] });
    const done = new Set<number>();
    const worker = topic.queue('send').work(
      async (job) => {
        if (job.offset === 0) await topic.appendBatch(Array(FAN_OUT).fill({ value: 'mail' }));
        if (job.offset % 500 === 1 && job.deliveries === 1) await job.retry();
        else done.add(job.offset);
      },
      { concurrency: 1_000 },
    );
    await Promise.race([worker.closed, eventually(() => done.size > FAN_OUT, { what: 'all jobs' })]);
    await expect(worker.drain()).resolves.toBeUndefined();
  });

  test('does not start an at-most-once job again after an outage', async () => {
    const { client, topic, stopUntil } = await withJob(pair, { holdMs: 1_000, maxDeliveries: 1 });
    const signals: AbortSignal[] = [];
    topic.queue('send').work(({ signal }) => {
      signals.push(signal);
      return new Promise((resolve) => signal.addEventListener('abort', resolve));
    });
    const isDead = async (): Promise<boolean> => (await client.topic('mails.dead').tail()).offset > 0;
    // After a stall, the job may be dead without having started.
    await eventually(async () => signals.length > 0 || (await isDead()), { what: 'the start' });
    await stopUntil(() => signals.every(({ aborted }) => aborted));
    await eventually(isDead, { what: 'the dead letter' });
    expect(signals.length).toBeLessThanOrEqual(1);
  });
});
