/** The largest page of a stream, on its way through a node and a client of the previous release. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { utf8 } from '../../src/client/index.ts';
import { createBroker } from '../../src/index.ts';
import { PageBuilder } from '../../src/partition/streams/page-builder.ts';
import { freePorts } from '../support/free-ports.ts';
import { hasReleased, Released } from '../support/released.ts';

const PAGE_BATCHES = 4_096;

test.runIf(hasReleased)('the previous release forwards and folds a page of 4,096 batches', async () => {
  const build = await Released.build();
  const released = await build.module('logdrive');
  const [first, second, port] = await freePorts(3);
  const peers = { n1: `127.0.0.1:${first}`, n2: `127.0.0.1:${second}` };
  const config = { peers, storage: 'memory', bootstrap: true, log: { level: 'silent' } } as const;
  const brokers = await Promise.all([
    createBroker({ ...config, nodeId: 'n1', peerListen: peers.n1, listen: false }),
    released.createBroker({ ...config, nodeId: 'n2', peerListen: peers.n2, listen: `127.0.0.1:${port}` }),
  ]);
  onTestFinished(async () => void (await Promise.all(brokers.map((broker) => broker.stop()))));
  await Promise.all(brokers.map((broker) => broker.ready()));
  const writer = brokers[0].client();
  // Each node gets one of the two topics.
  const names = ['carts', 'orders'];
  for (const name of names) await writer.admin.createTopic({ name, streams: true, partitions: 1, replicas: 1 });
  const topics = await Promise.all(names.map((name) => writer.admin.describeTopic(name)));
  const { name } = topics.find(({ partitions }) => partitions[0]!.replicas.includes('n1'))!;
  const values = Array.from({ length: PAGE_BATCHES + 10 }, (_, at) => `${at}`);
  const stream = writer.topic(name, utf8).stream('a');
  for (const value of values) await stream.append(value);

  const finish = vi.spyOn(PageBuilder.prototype, 'finish');
  onTestFinished(() => finish.mockRestore());
  const old = await build.client();
  const client = await old.connect(`127.0.0.1:${port}`, { discover: false });
  onTestFinished(() => client.close());
  const folded = await client
    .topic(name, old.utf8)
    .stream('a')
    .fold((all: string, value: string) => `${all} ${value}`, '');
  expect(folded.state).toBe(` ${values.join(' ')}`);
  expect(finish.mock.results.map(({ value }) => value.batches.length)).toContain(PAGE_BATCHES);
});
