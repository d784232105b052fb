/** Reads at the end of a log, with a client and a leader of the previous release. */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, onTestFinished, test, vi } from 'vitest';
import { utf8 } from '../../src/client/index.ts';
import { createBroker } from '../../src/index.ts';
import { Reads } from '../../src/partition/reads.ts';
import { testBroker } from '../../src/testing/index.ts';
import { freePorts } from '../support/free-ports.ts';
import { hasReleased, Released } from '../support/released.ts';

afterEach(() => void vi.restoreAllMocks());

test.runIf(hasReleased)('a client of the previous release reads without a majority, but not from the end', async () => {
  await using broker = await testBroker({ nodes: 3, listen: true });
  const released = await (await Released.build()).client();
  const client = await released.connect(broker.url!.split(',')[0]!, { discover: false });
  onTestFinished(() => client.close());
  await client.admin.createTopic({ name: 'orders' });
  const orders = client.topic('orders', released.utf8);
  for (const value of ['book', 'pen']) await orders.append({ value });
  await sleep(500);
  for (const node of ['n2', 'n3']) await broker.kill(node);
  await sleep(5_000);
  const startMs = Date.now();
  expect((await orders.read({ from: { offset: 1 } })).records).toMatchObject([{ value: 'pen' }]);
  const next = await orders.subscribe()[Symbol.asyncIterator]().next();
  expect(next.value).toMatchObject({ value: 'book' });
  expect(Date.now() - startMs).toBeLessThan(1_000);
  await expect(orders.read({ from: 'latest' })).rejects.toMatchObject({ code: 'NO_LEADER' });
});

test.runIf(hasReleased)('a lagging follower finds the end of the log at a leader of the previous release', async () => {
  const released = await (await Released.build()).module('logdrive');
  const ids = ['n1', 'n2', 'n3'];
  const ports = await freePorts(ids.length);
  const peers = Object.fromEntries(ids.map((id, at) => [id, `127.0.0.1:${ports[at]}`]));
  const brokers = await Promise.all(
    ids.map((nodeId) => {
      const config = { nodeId, peers, peerListen: peers[nodeId]!, storage: 'memory', bootstrap: true } as const;
      return (nodeId === 'n3' ? createBroker : released.createBroker)({
        ...config,
        listen: false,
        log: { level: 'silent' },
      });
    }),
  );
  onTestFinished(async () => void (await Promise.all(brokers.map((broker) => broker.stop()))));
  await Promise.all(brokers.map((broker) => broker.ready()));
  const writer = brokers[0]!.client();
  await writer.admin.createTopic({ name: 'orders' });
  const append = (value: string) => writer.topic('orders').append({ value: Buffer.from(value) });
  await writer.admin.transferLeader('orders', 0, 'n1');
  await sleep(1_000);
  const applied = vi.spyOn(Reads.prototype, 'applied');
  await append('a');
  await sleep(500);
  // The follower's readers see nothing new until this barrier is lifted.
  const [reads] = applied.mock.contexts as Reads[];
  reads!.raiseBarrier(reads!.appliedIndex + 100, (await writer.admin.describeTopic('orders')).partitions[0]!.term);
  for (const value of ['b', 'c']) await append(value);

  const orders = brokers[2]!.client().topic('orders', utf8);
  expect(await orders.read({ level: 'any' })).toMatchObject({ node: 'n3', nextOffset: 1 });
  expect(await orders.read()).toMatchObject({ node: 'n1', nextOffset: 3 });
  expect(await orders.read({ from: { last: 1 }, level: 'any' })).toMatchObject({
    node: 'n1',
    records: [{ value: 'c' }],
  });
  const subscription = orders.subscribe({ from: 'latest' });
  await subscription.started();
  await append('d');
  expect((await subscription[Symbol.asyncIterator]().next()).value).toMatchObject({ value: 'd' });
});
