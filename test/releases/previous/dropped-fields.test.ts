/** @compat 0.12.0: its nodes and clients send fields that only 0.11.0 needed. This release omits those fields. */
import { describe, expect, onTestFinished, test } from 'vitest';
import * as today from '../../../src/index.ts';
import { setDemotion } from '../../../src/tools/copy/demotion.ts';
import { listOf } from '../../support/copies.ts';
import { eventually } from '../../support/eventually.ts';
import { freePorts } from '../../support/free-ports.ts';
import { hasReleased, Released } from '../../support/released.ts';

const log = { level: 'silent' } as const;

/** Returns a client of today's node. The other nodes run 0.12.0, and one of them leads the topic `mails`. */
async function besideReleasedLeader(): Promise<today.Client> {
  const released = await (await Released.build()).module('logdrive');
  const ids = ['n1', 'n2', 'n3'];
  const ports = await freePorts(ids.length);
  const peers = Object.fromEntries(ids.map((id, at) => [id, `127.0.0.1:${ports[at]}`]));
  const brokers = await Promise.all(
    ids.map((nodeId) => {
      const config = { nodeId, peers, peerListen: peers[nodeId]!, storage: 'memory', bootstrap: true } as const;
      return (nodeId === 'n3' ? today : released).createBroker({ ...config, listen: false, log });
    }),
  );
  onTestFinished(async () => void (await Promise.all(brokers.map((broker) => broker.stop()))));
  await Promise.all(brokers.map((broker) => broker.ready()));
  const client = brokers[2]!.client();
  await client.admin.createTopic({ name: 'mails', streams: true });
  await client.admin.transferLeader('mails', 0, 'n1');
  return client;
}

describe.runIf(hasReleased)('a leader of 0.12.0', () => {
  test('names the blockers of listed jobs, and exports their options', async () => {
    const client = await besideReleasedLeader();
    await client.admin.ensureQueue({ topic: 'mails', name: 'send', paused: true });
    await client.topic('mails', today.utf8).enqueue({ value: 'a', afterMs: 3_600_000 });
    await client.topic('mails', today.utf8).enqueue({ value: 'b' });
    const waiting = await listOf(client.admin.listJobs('mails', 'send', { state: 'waiting' }));
    expect(waiting.at(-1)).toMatchObject({ blockedBy: 'paused' });
    const exported = await client.admin.run('exportJobs', { topic: 'mails', queue: 'send', partition: 0 });
    expect(exported.level).toBe(12);
  });

  test('frees the name of a finished job on a topic with streams', async () => {
    const client = await besideReleasedLeader();
    await client.admin.ensureQueue({ topic: 'mails', name: 'send' });
    const mails = client.topic('mails', today.utf8);
    const leases = mails.queue('send').leases();
    for (let round = 0; round < 2; round++) {
      expect(await mails.enqueue([{ name: 'nightly', value: 'a' }])).toMatchObject([{ isNew: true }]);
      const [taken] = await leases.take({ waitMs: 5_000 });
      await leases.settle(taken!, { how: 'ack' });
    }
  });

  test("refuses an outbox's record for a closed stream", async () => {
    const client = await besideReleasedLeader();
    await client.topic('mails', today.utf8).stream('ann').append('bye', { close: true });
    const preparing = client
      .outbox('shop', { check: () => 'commit' })
      .prepare({ topic: 'mails', key: 'ann', value: 'a' });
    await expect(preparing).rejects.toMatchObject({ code: 'CLOSED_STREAM' });
  });

  test('reports its flush of the catalog for a demotion', async () => {
    const client = await besideReleasedLeader();
    await setDemotion(client, await client.admin.describeTopic('mails'), { reason: 'switch', clusterId: 'us' });
    expect(await client.admin.describeTopic('mails')).toMatchObject({ demotion: { reason: 'switch' } });
  });
});

test.runIf(hasReleased)(
  "a worker of 0.12.0 reads today's steps, sets a priority, and knows the last attempt",
  async () => {
    const broker = await today.createBroker({ storage: 'memory', listen: '127.0.0.1:0', log });
    onTestFinished(() => broker.stop());
    await broker.ready();
    await using client = await today.connect(broker.url!);
    await using released = await (await (await Released.build()).client()).connect(broker.url!);
    const queue = await client.queue('orders');
    const { id } = await queue.enqueue({ value: 1, maxDeliveries: 2 });
    const first = queue.work(async (job) => {
      await job.step('charge', () => [5n, Number.NaN]);
      await job.waitFor('deployed');
    });
    await eventually(async () => (await queue.getJob(id))?.state === 'postponed', { what: 'the wait' });
    await first.drain();
    await queue.answer(id, 'deployed', true);

    const seen: unknown[] = [];
    (await released.queue('orders')).work(async (job) => {
      seen.push([await job.step('charge', () => 'again'), job.isLastAttempt, (await queue.getJob(id))?.priority ?? 0]);
      if (!job.isLastAttempt) await job.retry({ afterMs: 0, priority: 3 });
    });
    await queue.result(id);
    expect(seen).toEqual([
      [[5n, Number.NaN], false, 0],
      [[5n, Number.NaN], true, 3],
    ]);
  },
);
