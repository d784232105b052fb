/** A running cluster changes to TLS, and its certificates are replaced, as docs/security.md describes it. */
import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { cp, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import * as today from '../../src/client/index.ts';
import { testCertificates } from '../support/certificates.ts';
import { logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { Caller, ClientProgram } from './support/programs.ts';
import { compare, createTopic, describeReport, problemsIn, type Restart, Stalls } from './support/rolling-upgrade.ts';
import { TestCluster } from './support/test-cluster.ts';
import type { TestNode } from './support/test-node.ts';

const SLOW_MS = 1_000;
/** If this process stalled for longer, so did the nodes. */
const BUSY_MS = 100;
const CALLS_PER_SECOND = 100;
/** A busy machine may take its time. */
const READY_MS = 60_000;

type OfNode<T> = (node: TestNode) => T;

/** SIGTERM, new flags, and the next node as soon as this one is ready. */
async function restartEach(
  nodes: readonly TestNode[],
  flags: OfNode<string[]>,
  before?: OfNode<unknown>,
): Promise<Restart[]> {
  const restarts: Restart[] = [];
  for (const node of nodes) {
    await before?.(node);
    const beganMs = performance.now();
    expect((await node.drain(READY_MS)).code).toBe(0);
    const stoppedMs = performance.now();
    node.start({ flags: flags(node) });
    await node.reportsReady(READY_MS);
    restarts.push({ node: node.id, from: 'today', to: 'today', beganMs, stoppedMs, readyMs: performance.now() });
  }
  return restarts;
}

/** One program for each node, which is the first that it tries. */
function startLoad(cluster: TestCluster, scheme: string, options: today.ConnectOptions = {}): Promise<Caller[]> {
  const urls = cluster.nodes.map(({ address }) => `${scheme}://${address}`);
  const programs = urls.map(async (_, at) => {
    const program = await ClientProgram.open(today, [...urls.slice(at), ...urls.slice(0, at)], options);
    return new Caller(`${scheme} ${at}`, program, CALLS_PER_SECOND / urls.length);
  });
  return Promise.all(programs);
}

async function reloadCertificates(node: TestNode, dir: string): Promise<void> {
  node.signal('SIGHUP');
  // The node also polls its files, so it may have logged this before the signal.
  const { fingerprint256 } = new X509Certificate(readFileSync(join(dir, 'tls.crt')));
  const line = `"fingerprint":"${fingerprint256}","msg":"new connections use a new certificate"`;
  await eventually(() => node.log.includes(line), { what: `${node.id} to use its new certificate` });
}

test('a cluster changes to TLS and to a new authority under load', { timeout: 180_000 }, async ({ skip }) => {
  const dir = await mkdtemp(join(tmpdir(), 'logdrive-tls-'));
  await using cluster = await TestCluster.create({ start: false });
  const hosts = cluster.nodes.map(({ id, host }) => `${id}=${host}`);
  await logdriveOk(['cert', 'create', ...hosts, '--out', join(dir, 'first')]);
  await logdriveOk(['cert', 'renew', join(dir, 'first'), '--authority', '--out', join(dir, 'second')]);
  const ca = readFileSync(join(dir, 'first/ca.crt'), 'utf8');
  const tlsDir: OfNode<string> = ({ id }) => join(dir, 'in use', id);
  const install = (folder: string, node: TestNode): Promise<void> =>
    cp(join(dir, folder, node.id), tlsDir(node), { recursive: true });

  await cluster.start();
  await createTopic(cluster.servers);
  const stalls = new Stalls();
  const plain = await startLoad(cluster, 'http');
  const both: OfNode<string[]> = (node) => ['--insecure', '--tls-dir', tlsDir(node)];
  const restarts = await restartEach(cluster.nodes, both, (node) => install('first', node));

  const secure = await startLoad(cluster, 'https', { ca });
  for (const caller of plain) await caller.stop();
  const strict: OfNode<string[]> = (node) => ['--tls-dir', tlsDir(node), '--auth-anonymous', 'yes'];
  restarts.push(...(await restartEach(cluster.nodes, strict)));

  // Running nodes load the new files. One restart makes new links between old and new certificates.
  for (const node of cluster.nodes) {
    await install('second', node);
    await reloadCertificates(node, tlsDir(node));
    if (node.id === 'n1') restarts.push(...(await restartEach([node], strict)));
  }
  for (const caller of secure) await caller.stop();
  const longestStallMs = stalls.end();

  const callers = [...plain, ...secure];
  const acked = new Map(callers.flatMap((caller) => [...caller.acked]));
  const kept = await compare(cluster.nodes.map(({ address }) => `https://${address}`).join(), acked, { ca });
  await rm(dir, { recursive: true });
  expect(kept).toEqual({ lost: [], repeated: [] });
  const report = { calls: callers.flatMap(({ calls }) => calls), restarts, ...kept, longestStallMs };
  expect(report.calls.filter(({ failure }) => failure !== undefined)).toEqual([]);
  if (longestStallMs > BUSY_MS) skip(`the machine is too busy: it stood still for ${longestStallMs.toFixed(0)} ms`);
  expect(problemsIn(report, SLOW_MS), describeReport(report, SLOW_MS).join('\n')).toEqual([]);
});

test('a node is refused until its certificate is right, and then needs no restart', async () => {
  const host = '127.0.0.1';
  await using made = await testCertificates({ n1: host, n2: host, n3: host });
  await using foreign = await testCertificates({ n3: host });
  await using cluster = await TestCluster.create({ start: false });
  const elsewhere = await made.addNode('elsewhere', ['10.0.0.9']);
  const flags = (dir: string): string[] => ['--tls-dir', dir, '--auth-anonymous', 'yes'];
  const [first, second, third] = cluster.nodes as [TestNode, TestNode, TestNode];
  for (const node of [first, second]) node.start({ flags: flags(made.dirOf(node.id)) });
  third.start({ flags: flags(elsewhere) });
  const refused = async (reason: string): Promise<void> => {
    for (const node of [first, third]) {
      await eventually(() => node.log.includes(reason), { what: `${node.id} to log: ${reason}` });
    }
  };
  const replace = async (dir: string): Promise<void> => {
    await cp(dir, elsewhere, { recursive: true });
    await reloadCertificates(third, elsewhere);
  };
  // A node dials its peers before it opens its data directory, and SIGHUP has no effect until it has started.
  for (const node of [first, third]) {
    await eventually(() => node.log.includes('node started'), { what: `${node.id} to start`, timeoutMs: READY_MS });
  }
  await refused('is valid for IP Address:10.0.0.9, and node');
  await replace(await made.addUser('shop'));
  await refused('is valid for URI:logdrive:user:shop, and node');
  await replace(foreign.dirOf('n3'));
  await refused('is from no CA in the ca.crt of node');
  await replace(made.dirOf('n3'));
  await Promise.all(cluster.nodes.map((node) => node.reportsReady(READY_MS)));
});
