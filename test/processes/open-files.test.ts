/** A node whose limit on open files is below its limit on connections. */
import { execFileSync, spawnSync } from 'node:child_process';
import { connect as dial, type Socket } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { connect, utf8 } from '../../src/client/index.ts';
import { eventually } from '../support/eventually.ts';
import { freePorts } from '../support/free-ports.ts';
import { HANG_MS } from '../support/real-time.ts';
import { TestCluster } from './support/test-cluster.ts';
import { TestNode } from './support/test-node.ts';

const FILES = 256;
const WARNING = 'the limit on open files is too low';
const hasPrlimit = spawnSync('prlimit', ['--version']).status === 0;

test.runIf(hasPrlimit)('clients of all ports leave files to the logs', async () => {
  await using cluster = await TestCluster.create({ nodes: 1, start: false });
  const { id, dataDir, clientPort, peerPort } = cluster.node('n1');
  const [kafka, shared] = (await freePorts(2)) as [number, number];
  const flags = ['--kafka-listen', `127.0.0.1:${kafka}`, '--kafka-shared-listen', `127.0.0.1:${shared}`];
  const launcher = ['prlimit', `--nofile=${FILES}`];
  const node = new TestNode({ id, dataDir, clientPort, peerPort, peers: '', flags, launcher });
  const sockets: Socket[] = [];
  onTestFinished(() => node.kill());
  onTestFinished(() => sockets.forEach((socket) => void socket.destroy()));
  node.start();
  await node.reportsReady();
  await using client = await connect(node.address, { requestTimeoutMs: HANG_MS });
  // These logs take half of the files, which a fixed number of connections would not allow for.
  await client.admin.createTopic({ name: 'before', partitions: 40 });

  for (const port of [kafka, shared, clientPort]) {
    const opened = Array.from({ length: FILES }, () => dial(port, '127.0.0.1'));
    for (const socket of opened) socket.on('error', () => socket.destroy()).resume();
    sockets.push(...opened);
    await eventually(() => opened.filter(({ closed }) => closed).length >= FILES / 2, { what: 'the refusals' });
  }
  await client.admin.createTopic({ name: 'after', partitions: 4 });
  await client.topic('after', utf8).append({ value: 'stored' });
  await eventually(() => /a Kafka connection was closed/.test(node.log), { what: 'the log line of a refusal' });
  expect(node.log).toContain('its limit on open files');
  expect(node.log).toContain(WARNING);
  expect(node.log).not.toContain('EMFILE');
  await node.kill();
});

test.runIf(hasPrlimit)('a node without a free file waits, and continues when its limit is raised', async () => {
  await using cluster = await TestCluster.create({ nodes: 1, flags: ['--limits-connections-max', '100'] });
  const node = cluster.node('n1');
  const setLimit = (files: number): unknown => execFileSync('prlimit', [`--pid=${node.pid}`, `--nofile=${files}:`]);
  await using client = await connect(node.address, { requestTimeoutMs: HANG_MS });
  setLimit(1);
  const creation = client.admin.createTopic({ name: 'orders' }).catch(() => undefined);
  await eventually(() => node.log.includes('EMFILE'), { what: 'the lack of files' });
  setLimit(1_024);
  await creation;
  await client.topic('orders', utf8).append({ value: 'stored' });
  expect(node.log).not.toMatch(/the disk is full/);
  expect(node.log).not.toContain(WARNING);
});
