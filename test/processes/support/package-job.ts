/**
 * Appends a package index with `logdrive produce` while each node is killed and restarted once, then reads it from each
 * node separately and compares every byte. main-job.ts uses the whole index, main-job.long.test.ts a part.
 */
import { deepStrictEqual, equal, ok } from 'node:assert/strict';
import { eventually } from '../../support/eventually.ts';
import { freePorts } from '../../support/free-ports.ts';
import { Running, runProgram } from './command-line.ts';
import type { PackageRecord } from './package-index.ts';
import { TestCluster } from './test-cluster.ts';
import type { TestNode } from './test-node.ts';

export interface JobReport {
  readonly records: number;
  readonly bytes: number;
  readonly produceMs: number;
  /** By node id. */
  readonly consumeMs: Readonly<Record<string, number>>;
}

const TOPIC = 'packages';
const FEED_BYTES = 64 * 1024;

export async function runPackageJob(
  records: readonly PackageRecord[],
  say: (line: string) => void,
): Promise<JobReport> {
  await using cluster = await TestCluster.create();
  say(`three nodes in ${cluster.dir}`);
  const produceMs = await produceWhileKilling(cluster, records, say);
  const values = Buffer.from(records.map((record) => `${record.value}\n`).join(''));
  const consumeMs: Record<string, number> = {};
  // Chosen while all normal ports are in use, so that it is none of them.
  const elsewhere = await freePorts(cluster.nodes.length);
  for (const node of cluster.nodes) {
    for (const [at, each] of cluster.nodes.entries()) await letServe(each, each === node, elsewhere[at]!);
    consumeMs[node.id] = await consumeFrom(cluster, node, records, values, say);
  }
  return { records: records.length, bytes: values.length, produceMs, consumeMs };
}

async function produceWhileKilling(
  cluster: TestCluster,
  records: readonly PackageRecord[],
  say: (line: string) => void,
): Promise<number> {
  // JSON text contains no raw tab, so the first tab ends the key.
  const input = Buffer.from(records.map((record) => `${record.key}\t${record.value}\n`).join(''));
  const words = [
    'produce',
    TOPIC,
    '--create',
    '-k',
    '\\t',
    '-s',
    cluster.servers,
    '--timeout',
    '30s',
    '--output',
    'json',
  ];
  const begunMs = performance.now();
  const producing = new Running(words);
  // A third of the input for each node: a part before it is killed, a part while it is down, a part while it recovers.
  const parts = cut(input, 3 * cluster.nodes.length);
  for (const [at, node] of cluster.nodes.entries()) {
    await feed(producing, parts[3 * at]!);
    await node.kill();
    say(`killed ${node.id}`);
    await feed(producing, parts[3 * at + 1]!);
    node.start();
    await feed(producing, parts[3 * at + 2]!);
    await node.ready();
    say(`${node.id} is back`);
  }
  producing.process.stdin.end();
  const finished = await producing.finished(120_000);
  equal(finished.code, 0, `produce failed: ${finished.stderr}`);
  const summary = JSON.parse(finished.stdout.toString()) as Record<string, number>;
  say(`produced: ${JSON.stringify(summary)}`);
  equal(summary.records, records.length, 'records in the summary');
  equal(summary.firstOffset, 0, 'firstOffset in the summary');
  equal(summary.lastOffset, records.length - 1, 'lastOffset in the summary');
  return performance.now() - begunMs;
}

function cut(input: Buffer, count: number): Buffer[] {
  const size = Math.ceil(input.length / count);
  return Array.from({ length: count }, (_, at) => input.subarray(at * size, (at + 1) * size));
}

async function feed(producing: Running, part: Buffer): Promise<void> {
  for (let at = 0; at < part.length; at += FEED_BYTES) await producing.feed(part.subarray(at, at + FEED_BYTES));
}

/** Reads from one node only: the client ports of the others are closed meanwhile. */
async function consumeFrom(
  cluster: TestCluster,
  node: TestNode,
  records: readonly PackageRecord[],
  values: Buffer,
  say: (line: string) => void,
): Promise<number> {
  await Promise.all(cluster.nodes.map((each) => each.ready()));
  for (const each of cluster.nodes) {
    equal(await each.isUsualPortOpen(), each === node, `whether clients reach ${each.id} at its port`);
  }
  await caughtUp(node, records.length);

  const begunMs = performance.now();
  const consume = async (...flags: readonly string[]): ReturnType<typeof runProgram> => {
    const finished = await runProgram(['consume', TOPIC, '-o', 'earliest', '-e', '-s', node.address, ...flags]);
    equal(finished.code, 0, finished.stderr);
    return finished;
  };
  const raw = await consume('-f', 'raw', '-v');
  const elapsedMs = performance.now() - begunMs;
  equal(firstDifference(raw.stdout, values), -1, `first byte in which the records of ${node.id} differ`);
  ok(new RegExp(`served by ${node.id}\\b`).test(raw.stderr), `the answer names ${node.id}: ${raw.stderr}`);

  const json = await consume('--json');
  const lines = json.stdout.toString().trimEnd().split('\n');
  equal(lines.length, records.length, `records of ${node.id}`);
  lines.forEach((line, offset) => {
    const record = JSON.parse(line) as { offset: number; key: string; value: string };
    deepStrictEqual([record.offset, record.key, record.value], [offset, records[offset]!.key, records[offset]!.value]);
  });
  say(`${node.id} alone gives back ${lines.length} records, byte for byte, in ${elapsedMs.toFixed(0)} ms`);
  return elapsedMs;
}

/** Opens or closes the client port of a node with a restart, if that is a change. Its peers can always reach it. */
async function letServe(node: TestNode, isServing: boolean, elsewhere: number): Promise<void> {
  if ((await node.isUsualPortOpen()) === isServing) return;
  await node.drain();
  node.start(isServing ? {} : { clientPort: elsewhere });
}

/** A replica that was down serves what it has, so this waits until it has everything. */
async function caughtUp(node: TestNode, count: number): Promise<void> {
  await eventually(
    async () => {
      const answer = (await node.get(`/v1/topics/${TOPIC}/records?offset=${count - 1}&limit=1&waitMs=1000`)) as {
        appliedOffset: number;
      };
      return answer.appliedOffset === count;
    },
    { what: `${node.id} to hold ${count} records`, timeoutMs: 60_000 },
  );
}

function firstDifference(a: Buffer, b: Buffer): number {
  if (a.equals(b)) return -1;
  const shorter = Math.min(a.length, b.length);
  for (let at = 0; at < shorter; at++) if (a[at] !== b[at]) return at;
  return shorter;
}
