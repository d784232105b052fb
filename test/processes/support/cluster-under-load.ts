/** A cluster under load, and the check that all replicas keep what it acknowledged. */
import { expect } from 'vitest';
import { connect } from '../../../src/client/index.ts';
import { type Counts, checkHistory, describeAnomalies } from '../../../src/tools/crash-lab/history/index.ts';
import { eventually } from '../../support/eventually.ts';
import { HANG_MS } from '../../support/real-time.ts';
import { Load, partitionOf, type ReadRecord, readAll } from './load.ts';
import type { TestCluster } from './test-cluster.ts';

/** Running writers to a new topic. All nodes run, also after a test that has failed. */
export async function underLoad(cluster: TestCluster, topic: string): Promise<Load> {
  await cluster.start();
  await using client = await connect(cluster.servers.split(','), { connectTimeoutMs: HANG_MS });
  // A node gives up a creation after ten seconds, which a stall can exceed.
  await eventually(() => client.admin.ensureTopic({ name: topic }), { what: `the topic ${topic}` });
  const load = new Load({ servers: cluster.servers, topic });
  load.start();
  await load.moreAcks(200);
  return load;
}

/** Once they have caught up, all replicas hold the same records, and every acknowledged one. */
export async function expectKept(cluster: TestCluster, load: Load): Promise<Counts> {
  const { topic } = load;
  const leader = await cluster.leaderOf(topic);
  const expected = await eventually(() => readAll(leader, topic, 'linearizable'), { what: 'a linearizable read' });
  hold(load, leader.id, expected);
  for (const follower of cluster.others(leader)) {
    const records = await eventually(
      async () => {
        const held = await readAll(follower, topic);
        return held.length === expected.length && held;
      },
      { what: `${follower.id} to hold ${expected.length} records` },
    );
    hold(load, follower.id, records);
  }
  const { anomalies, counts } = checkHistory(load.history.events);
  expect(describeAnomalies(anomalies)).toBe('');
  return counts;
}

function hold(load: Load, node: string, records: readonly ReadRecord[]): void {
  const log = { partition: partitionOf(load.topic), node, earliest: 0, tail: records.length, records };
  load.history.note({ kind: 'replica', ...log });
}
