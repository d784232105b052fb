/** How long clients wait when links between nodes fail and recover. */
import { afterEach, describe, expect, test } from 'vitest';
import { endLater, killAll } from './support/endings.ts';
import { append } from './support/records.ts';
import { SimCluster } from './support/sim-cluster.ts';

const IDS = ['n1', 'n2', 'n3'];
afterEach(killAll);

interface Started {
  readonly cluster: SimCluster;
  readonly leader: string;
  readonly followers: readonly string[];
}

async function started(): Promise<Started> {
  const timing = { electionTicksMin: 20, electionTicksMax: 40, heartbeatTicks: 4, quiesceTicks: 100 };
  const cluster = new SimCluster(IDS, { timing });
  endLater(cluster);
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('t');
  await append(cluster, 'n1', 'a');
  const { partitions } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: 't' }));
  const leader = partitions[0]!.leader!;
  return { cluster, leader, followers: IDS.filter((id) => id !== leader) };
}

/** Appends sequentially for `ms`. @returns the highest latency in ms. */
async function appendFor({ cluster, leader }: Started, ms: number): Promise<number> {
  const endMs = cluster.time.nowMs + ms;
  let longestMs = 0;
  while (cluster.time.nowMs < endMs) {
    const beganMs = cluster.time.nowMs;
    await append(cluster, leader, 'b');
    longestMs = Math.max(longestMs, cluster.time.nowMs - beganMs);
  }
  return longestMs;
}

describe('links that break', () => {
  test('between a leader and all others end its leadership within an election timeout', async () => {
    const { cluster, leader, followers } = await started();
    for (const other of followers) {
      cluster.cut.add(`${leader}>${other}`).add(`${other}>${leader}`);
      cluster.disconnect(leader, other);
    }
    const beganMs = cluster.time.nowMs;
    await expect(append(cluster, leader, 'b')).rejects.toMatchObject({ code: 'NOT_LEADER' });
    expect(cluster.time.nowMs - beganMs).toBeLessThanOrEqual(450);
    expect((await append(cluster, followers[0]!, 'b')).baseOffset).toBe(1);
  });

  test('briefly between the two remaining nodes interrupt the group for little longer than the outage', {
    tags: 'slow',
  }, async () => {
    const all = await started();
    const { cluster, leader, followers } = all;
    const [survivor, killed] = followers;
    cluster.kill(killed!);
    // Rounds become less frequent when a peer never answers.
    await appendFor(all, 2_000);
    for (let times = 0; times < 3; times += 1) {
      cluster.disconnect(leader, survivor!);
      cluster.time.add(100, undefined, () => cluster.connect(leader, survivor!));
      // This includes one heartbeat interval of 40 ms.
      expect(await appendFor(all, 1_070)).toBeLessThanOrEqual(160);
    }
  });
});
