/** A disk that is fast, and then hangs during a flush on the main thread. */
import { writeFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { describe, expect, test } from 'vitest';
import { connect } from '../../src/client/index.ts';
import { logdriveOk } from '../support/command.ts';
import { eventually } from '../support/eventually.ts';
import { readAll } from './support/load.ts';
import { TestCluster, type TestClusterOptions } from './support/test-cluster.ts';

const PRELOAD = fileURLToPath(new URL('./support/hang-inline-flush.mjs', import.meta.url));
const TOPIC = 'orders';
const HANGS = /an inline flush hangs/g;

/** Starts a cluster, makes the disk of the topic's leader fast, and connects a producer. */
async function withFastLeader(options: TestClusterOptions, use: (started: Started) => Promise<void>): Promise<void> {
  await using cluster = await TestCluster.create({ ...options, env: { NODE_OPTIONS: `--import=${PRELOAD}` } });
  await logdriveOk(['topic', 'create', TOPIC, '-s', cluster.servers]);
  const leader = await cluster.leaderOf(TOPIC);
  const client = await connect(cluster.servers.split(','), { requestTimeoutMs: 60_000 });
  try {
    const producer = client.topic(TOPIC).producer();
    const acked: string[] = [];
    const append = async (count: number): Promise<void> => {
      for (let at = 0; at < count; at++) {
        const value = `record ${acked.length}`;
        await producer.send({ value: Buffer.from(value) });
        acked.push(value);
      }
    };
    leader.signal('SIGUSR2');
    await use({ cluster, leader, acked, append });
  } finally {
    await client.close();
  }
}

interface Started {
  readonly cluster: TestCluster;
  readonly leader: TestCluster['nodes'][number];
  readonly acked: readonly string[];
  append(count: number): Promise<void>;
}

describe('an inline flush that hangs', () => {
  test('pauses its node once: the others go on, and nothing is lost', async () => {
    await withFastLeader({}, async ({ cluster, leader, acked, append }) => {
      while (leader.log.match(HANGS) === null) await append(1);
      await append(20);
      expect(await cluster.leaderOf(TOPIC, leader)).not.toBe(leader);
      writeFileSync(`${leader.dataDir}.released`, '');
      await append(100);
      for (const node of cluster.nodes) {
        const values = async (): Promise<string[]> => (await readAll(node, TOPIC)).map(({ value }) => value);
        await eventually(async () => (await values()).length >= acked.length, { what: `all records on ${node.id}` });
        expect(await values()).toEqual(acked);
      }
      const hasWarned = async (): Promise<boolean> => leader.log.includes('an inline flush paused the node');
      await eventually(hasWarned, { what: 'the warning' });
      expect(leader.log.match(HANGS)).toHaveLength(1);
    });
  });

  test('cannot happen with wal.inlineFlush turned off', async () => {
    await withFastLeader({ nodes: 1, flags: ['--no-wal-inline-flush'] }, async ({ leader, append }) => {
      await append(200);
      expect(leader.log).not.toMatch(HANGS);
    });
  });
});
