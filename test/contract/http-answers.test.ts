/**
 * Programs that use the HTTP routes of topics and nodes rely on their answers. The golden file has those answers:
 * status, type and body, with every member in its place. What differs from run to run is replaced by its name; of an
 * error only what programs match on counts.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { afterAll, expect, test } from 'vitest';
import { type Broker, createBroker } from '../../src/index.ts';
import { LiveCluster } from '../e2e/support/live-cluster.ts';
import { eventually } from '../support/eventually.ts';
import { freePorts } from '../support/free-ports.ts';

const GOLDEN = new URL('../golden/protocol/http-answers.txt', import.meta.url);

type Call = readonly [method: string, path: string, body?: unknown];

const RETENTION = { maxBytes: 5_000_000, maxAgeMs: 60_000, maxRecords: null };

/** NODE4 stands for the peer address of a node that belongs to no cluster yet. */
const CALLS: readonly Call[] = [
  // Topics.
  ['POST', '/v1/topics', { name: 'a' }],
  ['POST', '/v1/topics', { name: 'a' }],
  ['POST', '/v1/topics', { name: 'b', partitions: 2, replicas: 2, retention: RETENTION, firstOffsets: [0, 7] }],
  ['POST', '/v1/topics', { name: 'c', retention: null, compaction: {} }],
  ['POST', '/v1/topics', { name: 'd', compaction: { tombstoneRetentionMs: 5 } }],
  ['POST', '/v1/topics', { name: 'e', compaction: null, replicas: 1 }],
  ['POST', '/v1/topics', { name: '.x' }],
  ['POST', '/v1/topics', { name: '' }],
  ['POST', '/v1/topics', { name: 5 }],
  ['POST', '/v1/topics', {}],
  ['POST', '/v1/topics', []],
  ['POST', '/v1/topics'],
  ['POST', '/v1/topics', 'no json'],
  ['POST', '/v1/topics?x=1', { name: 'x' }],
  ['POST', '/v1/topics', { name: 'x', partition: 1 }],
  ['POST', '/v1/topics', { name: 'x', partitions: 0 }],
  ['POST', '/v1/topics', { name: 'x', partitions: 257 }],
  ['POST', '/v1/topics', { name: 'x', partitions: null }],
  ['POST', '/v1/topics', { name: 'x', replicas: 4 }],
  ['POST', '/v1/topics', { name: 'x', replicas: 256 }],
  ['POST', '/v1/topics', { name: 'x', replicas: null }],
  ['POST', '/v1/topics', { name: 'x', retention: { maxAge: 5 } }],
  ['POST', '/v1/topics', { name: 'x', retention: { maxAgeMs: 0 } }],
  ['POST', '/v1/topics', { name: 'x', compaction: { tombstoneRetentionMs: 0 } }],
  ['POST', '/v1/topics', { name: 'x', compaction: true }],
  ['POST', '/v1/topics', { name: 'x', firstOffsets: 5 }],
  ['POST', '/v1/topics', { name: 'x', firstOffsets: [1, 2] }],
  ['POST', '/v1/topics', { name: 'x', firstOffsets: ['1'] }],
  ['GET', '/v1/topics'],
  ['GET', '/v1/topics?x=1'],
  ['GET', '/v1/topics/b'],
  ['GET', '/v1/topics/b?x=1'],
  ['GET', '/v1/topics/none'],
  ['GET', '/v1/topics/a%20b'],
  ['HEAD', '/v1/topics/b'],
  ['PUT', '/v1/topics/b'],
  // Their retention and replicas.
  ['POST', '/v1/topics/a/retention', { maxBytes: 5_000_000, maxRecords: null }],
  ['POST', '/v1/topics/a/retention', {}],
  ['POST', '/v1/topics/a/retention'],
  ['POST', '/v1/topics/a/retention', null],
  ['POST', '/v1/topics/a/retention', { maxBytes: 0 }],
  ['POST', '/v1/topics/a/retention', { retention: {} }],
  ['POST', '/v1/topics/a/retention', { topic: 'b' }],
  ['POST', '/v1/topics/none/retention', {}],
  ['POST', '/v1/topics/e/replicas', { replicas: 2 }],
  ['POST', '/v1/topics/a/replicas', { replicas: 1 }],
  ['POST', '/v1/topics/a/replicas', { replicas: 4 }],
  ['POST', '/v1/topics/a/replicas', { replicas: 256 }],
  ['POST', '/v1/topics/a/replicas', { replicas: '2' }],
  ['POST', '/v1/topics/a/replicas', {}],
  ['POST', '/v1/topics/none/replicas', { replicas: 3 }],
  // Their partitions.
  ['POST', '/v1/topics/a/records', { records: [{ value: 'x' }, { value: 'y' }] }],
  ['POST', '/v1/topics/a/trim', { before: 1 }],
  ['POST', '/v1/topics/a/trim', { before: 2, partition: 0 }],
  ['POST', '/v1/topics/a/trim', { before: 3 }],
  ['POST', '/v1/topics/a/trim', { before: 1, partition: 1 }],
  ['POST', '/v1/topics/a/trim', { before: -1 }],
  ['POST', '/v1/topics/a/trim', { before: null }],
  ['POST', '/v1/topics/a/trim', {}],
  ['POST', '/v1/topics/none/trim', { before: 0 }],
  ['POST', '/v1/topics/a/partitions/0/snapshot'],
  ['POST', '/v1/topics/a/partitions/0/snapshot', { x: 1 }],
  ['POST', '/v1/topics/a/partitions/1/snapshot'],
  ['POST', '/v1/topics/a/partitions/x/snapshot'],
  ['POST', '/v1/topics/a/partitions/0/transfer', { to: 'n2' }],
  ['POST', '/v1/topics/a/partitions/0/transfer', { to: 'n9' }],
  ['POST', '/v1/topics/a/partitions/0/transfer', { to: '' }],
  ['POST', '/v1/topics/a/partitions/0/transfer', {}],
  ['POST', '/v1/topics/a/partitions/-1/transfer', { to: 'n2' }],
  // Nodes.
  ['GET', '/v1/cluster'],
  ['GET', '/v1/cluster?x=1'],
  ['POST', '/v1/cluster/nodes', { id: 'n1', peerAddress: '127.0.0.1:1' }],
  ['POST', '/v1/cluster/nodes', { id: 'n5' }],
  ['POST', '/v1/cluster/nodes', { id: 'n5', peerAddress: 'here' }],
  ['POST', '/v1/cluster/nodes', { id: 'n 5', peerAddress: '127.0.0.1:1' }],
  ['POST', '/v1/cluster/nodes', { id: 'n5', peerAddress: '127.0.0.1:1', port: 1 }],
  ['POST', '/v1/cluster/nodes', { id: 'n4', peerAddress: 'NODE4' }],
  ['POST', '/v1/cluster/nodes/n3/drain', {}],
  ['POST', '/v1/cluster/nodes/n3/drain', { drained: false }],
  ['POST', '/v1/cluster/nodes/n3/drain', { drained: null }],
  ['POST', '/v1/cluster/nodes/n9/drain', {}],
  ['POST', '/v1/cluster/nodes/n3/replace', { by: 'n3' }],
  ['POST', '/v1/cluster/nodes/n3/replace', { by: 'n9' }],
  ['POST', '/v1/cluster/nodes/n3/replace', { by: 'n4', peerAddress: null }],
  ['POST', '/v1/cluster/nodes/n3/replace', {}],
  ['POST', '/v1/cluster/nodes/n3/replace', { by: 'n4', peerAddress: 'NODE4' }],
  ['DELETE', '/v1/cluster/nodes/n9'],
  ['DELETE', '/v1/cluster/nodes/n2'],
  // And their end.
  ['DELETE', '/v1/topics/b'],
  ['DELETE', '/v1/topics/b'],
  ['DELETE', '/v1/topics/a?x=1'],
];

let cluster: LiveCluster;
let fourth: Broker;
let fourthAddress: string;

async function start(): Promise<void> {
  cluster = await LiveCluster.start({ nodes: ['n1', 'n2', 'n3'], storage: 'memory' });
  const ports = await freePorts(2);
  fourthAddress = `127.0.0.1:${ports[0]}`;
  const { nodes } = (await (await fetch(`${cluster.httpUrl('n1')}/v1/cluster`)).json()) as {
    nodes: { id: string; peerAddress: string }[];
  };
  const peers = Object.fromEntries(nodes.map(({ id, peerAddress }) => [id, peerAddress]));
  fourth = await createBroker({
    nodeId: 'n4',
    storage: 'memory',
    peers: { ...peers, n4: fourthAddress },
    peerListen: fourthAddress,
    listen: `127.0.0.1:${ports[1]}`,
    bootstrap: false,
    log: { level: 'silent' },
  });
}

afterAll(async () => {
  await fourth?.stop();
  await cluster?.stop();
});

async function answerTo([method, path, body]: Call): Promise<string> {
  const text = typeof body === 'string' ? body : JSON.stringify(body)?.replaceAll('NODE4', fourthAddress);
  const response = await fetch(`${cluster.httpUrl('n1')}${path}`, {
    method,
    ...(text !== undefined && { body: text, headers: { 'content-type': 'application/json' } }),
  });
  const type = response.headers.get('content-type') ?? '-';
  const answer = await response.text();
  if (!type.includes('problem')) return `${response.status} ${type} ${withoutChance(answer)}`;
  const { code, outcome, retriable, status } = JSON.parse(answer);
  return `${response.status} ${type} ${JSON.stringify({ status, code, outcome, retriable })}`;
}

/** Leaders, terms, ids and addresses are reduced to their field names. */
function withoutChance(text: string): string {
  return (
    text
      .replaceAll(/"(id|term|index|nextOffset|timestamp|partitionsLed)":\d+/g, '"$1":0')
      // These members depend on the release or on the disk.
      .replaceAll(/,"(featureLevel|storedBytes|diskBytes)":\d+/g, '')
      .replaceAll(/"(url|peerAddress|clusterId|diskUuid|version|token|catalogLeader|machine)":"[^"]*"/g, '"$1":"..."')
      .replaceAll(/("partition":\d+,"leader":)(?:"n\d"|null)(,"term")/g, '$1"..."$2')
      .replaceAll(/("tail":\d+,"state":)"(?:ok|unknown)"/g, '$1"..."')
  );
}

/** One node comes or goes at a time, and a topic's replicas move meanwhile. */
async function atRest(): Promise<void> {
  await eventually(
    async () => {
      const { nodes } = (await (await fetch(`${cluster.httpUrl('n1')}/v1/cluster`)).json()) as {
        nodes: { state: string }[];
      };
      return nodes.every(({ state }) => ['member', 'drained', 'unknown'].includes(state));
    },
    { what: 'no node to come or go', timeoutMs: 30_000 },
  );
}

test('the HTTP routes of topics and nodes keep their answers', async () => {
  await start();
  const lines: string[] = [];
  for (const call of CALLS) {
    if (call[1].startsWith('/v1/cluster')) await atRest();
    const [method, path, body] = call;
    lines.push(`${method} ${path}${body === undefined ? '' : ` ${JSON.stringify(body)}`}`, `  ${await answerTo(call)}`);
  }
  const text = `${lines.join('\n')}\n`;
  if (process.env.UPDATE_GOLDEN === '1') writeFileSync(GOLDEN, text);
  expect(text).toBe(readFileSync(GOLDEN, 'utf8'));
});
