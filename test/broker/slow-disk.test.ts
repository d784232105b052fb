/** Slow and hanging disks: their effect on leadership and on producers (F40, F41). */
// @module-tag slow
import { afterEach, describe, expect, test, vi } from 'vitest';
import { SlowDiskDetector } from '../../src/node/slow-disk.ts';
import type { LogError } from '../../src/protocol/index.ts';
import { WriteBacklog } from '../../storage/log/write-backlog.ts';
import { killAll } from './support/endings.ts';
import type { SimCluster } from './support/sim-cluster.ts';
import { type LogLine, SimTime, simEnv } from './support/sim-env.ts';
import { append, IDS, NEVER, type Slow, slowCluster, unstartedCluster } from './support/slow-cluster.ts';

const ELECTION_MS = 400;
afterEach(killAll);

async function leaderAsSeenBy(cluster: SimCluster, id: string): Promise<string | undefined> {
  return (await cluster.broker(id).run('listTopics', {})).topics[0]!.partitions[0]!.leader;
}

/** Appends sequentially for a while. Returns the latency of each append, or undefined if it failed. */
async function appendFor(cluster: SimCluster, on: string, ms: number): Promise<(number | undefined)[]> {
  const took: (number | undefined)[] = [];
  for (const endMs = cluster.time.nowMs + ms; cluster.time.nowMs < endMs;) {
    const beganMs = cluster.time.nowMs;
    const isAcked = await cluster.wait(append(cluster, on, 'x')).then(
      () => true,
      () => false,
    );
    took.push(isAcked ? cluster.time.nowMs - beganMs : undefined);
    await cluster.time.advance(20);
  }
  return took;
}

describe('a slow disk', () => {
  test.each([300, 1_000, 10_000])('flushes of %i ms on the leader move it to a fast node within 10 s', async (ms) => {
    const { cluster, flushMs } = await slowCluster();
    const leader = (await leaderAsSeenBy(cluster, 'n1'))!;
    const other = IDS.find((id) => id !== leader)!;
    flushMs.set(leader, ms);
    await appendFor(cluster, other, 10_000);
    const successor = await leaderAsSeenBy(cluster, other);
    expect(successor).toBeDefined();
    expect(successor).not.toBe(leader);
    // Leadership does not return while that disk is slow.
    await appendFor(cluster, other, 10_000);
    expect(await leaderAsSeenBy(cluster, other)).not.toBe(leader);
    const slow = cluster.node(leader);
    expect(slow.lines.filter(({ message }) => message.startsWith('the disk is slow'))).toHaveLength(1);
    const check = slow.broker!.api.readiness().find(({ name }) => name === 'flushes')!;
    // A slow disk is reported, but only a hanging flush takes the node out of service.
    expect(check.detail).toMatch(/are slow|running for/);
    expect(check.isOk).toBe(!check.detail.includes('running'));
  });

  test('a slow follower has no visible effect', async () => {
    const { cluster, flushMs } = await slowCluster();
    const leader = (await leaderAsSeenBy(cluster, 'n1'))!;
    flushMs.set(IDS.find((id) => id !== leader)!, 2_000);
    const took = await appendFor(cluster, leader, 8_000);
    expect(took.every((ms) => ms !== undefined && ms <= 20)).toBe(true);
    expect(await leaderAsSeenBy(cluster, leader)).toBe(leader);
  });

  test('on two of three nodes delays votes beyond an election timeout, but appends continue', async () => {
    const { cluster, flushMs } = await slowCluster();
    for (const id of IDS.slice(0, 2)) flushMs.set(id, 1_000);
    const took = await appendFor(cluster, 'n3', 30_000);
    // Each append waits for a one-second flush, plus at most one vote.
    for (const ms of took) if (ms !== undefined) expect(ms).toBeGreaterThanOrEqual(1_000);
    expect(took.slice(-5).every((ms) => ms !== undefined && ms <= 2_500)).toBe(true);
    flushMs.clear();
    expect(await appendFor(cluster, 'n3', 5_000)).toContainEqual(expect.toSatisfy((ms) => ms <= 20));
  });

  test('on every node lets a new cluster form, and a topic be created', async () => {
    const { cluster, flushMs } = unstartedCluster();
    for (const id of IDS) flushMs.set(id, 5_000);
    await cluster.wait(Promise.all(IDS.map((id) => cluster.launch(id))), 100_000);
    await cluster.ready(300_000);
    // The request ends before the logs exist.
    await expect(cluster.createTopic('t')).rejects.toMatchObject({ outcome: 'unknown' });
    await cluster.time.advance(100_000);
    expect(await cluster.wait(append(cluster, 'n1', 'x'))).toMatchObject({ baseOffset: 0 });
  });

  test('on every node causes no early acknowledgment and no needless leader change', async () => {
    const { cluster, flushMs } = await slowCluster();
    for (const id of IDS) flushMs.set(id, 1_000);
    const took = await appendFor(cluster, 'n1', 20_000);
    expect(took.length).toBeGreaterThan(5);
    // One flush at least lies between an append and its ack.
    for (const ms of took) if (ms !== undefined) expect(ms).toBeGreaterThanOrEqual(1_000);
    expect(took.filter((ms) => ms !== undefined).length).toBeGreaterThan(took.length / 2);
  });
});

describe('a full leader with slow followers', () => {
  async function withSlowFollowers(ms: number, ids = IDS): Promise<Slow> {
    const slow = await slowCluster({ ids, quiesceTicks: 100 });
    for (const id of ids.slice(1)) slow.flushMs.set(id, ms);
    await appendFor(slow.cluster, 'n1', 4 * ms);
    expect(await leaderAsSeenBy(slow.cluster, 'n1')).toBe('n1');
    return slow;
  }

  function fill(cluster: SimCluster): void {
    vi.spyOn(cluster.node('n1').disk, 'space').mockResolvedValue({ freeBytes: 1, totalBytes: 1e12 });
  }

  test.each([
    [300, IDS],
    [3_000, IDS],
    [5_000, IDS],
    [3_000, [...IDS, 'n4', 'n5']],
  ])('hands over, and appends continue with flushes of %i ms on %j', async (ms, ids) => {
    const { cluster } = await withSlowFollowers(ms, ids);
    fill(cluster);
    await cluster.time.advance(2_000 + 5 * ms);
    expect(await appendFor(cluster, 'n1', 12 * ms)).not.toContain(undefined);
    expect(await leaderAsSeenBy(cluster, 'n1')).not.toBe('n1');
  });

  test.each(['hangs', 'stops'])('keeps leading and trims while one of them %s', async (fault) => {
    const { cluster, flushMs } = await withSlowFollowers(300);
    if (fault === 'hangs') {
      flushMs.set('n3', NEVER);
      await cluster.wait(cluster.broker('n1').run('setRetention', { topic: 't', maxRecords: 1_000 }));
      await cluster.time.advance(1_000);
    } else await cluster.wait(cluster.node('n3').broker!.drain());
    fill(cluster);
    await cluster.time.advance(5_000);
    await expect(cluster.wait(append(cluster, 'n1', 'x'))).rejects.toMatchObject({ code: 'STORAGE_FULL' });
    await cluster.wait(cluster.broker('n1').run('trim', { topic: 't', partition: 0, before: 1 }));
  });
});

describe('a flush that never returns', () => {
  test('takes leadership from its node within two election timeouts, and is reported', async () => {
    const { cluster, flushMs } = await slowCluster();
    const leader = (await leaderAsSeenBy(cluster, 'n1'))!;
    const others = IDS.filter((id) => id !== leader);
    flushMs.set(leader, NEVER);
    const stuck = append(cluster, leader, 'stuck').catch((error: LogError) => error);
    await cluster.time.advance(2 * ELECTION_MS);
    expect(await leaderAsSeenBy(cluster, leader)).not.toBe(leader);
    const check = cluster
      .broker(leader)
      .readiness()
      .find(({ name }) => name === 'flushes');
    expect(check).toMatchObject({ isOk: false, detail: expect.stringMatching(/running for \d+ ms/) });
    await cluster.time.advance(ELECTION_MS);
    expect(others).toContain(await leaderAsSeenBy(cluster, others[0]!));
    // The other nodes formed a majority for it, so the acknowledgment is correct.
    expect(await stuck).toMatchObject({ baseOffset: 0 });
    expect(await cluster.wait(append(cluster, others[0]!, 'after'))).toMatchObject({ baseOffset: 1 });
  });

  test('takes leadership from its node if one follower is slow and the other needs entries from that disk', async () => {
    const { cluster, flushMs } = await slowCluster();
    flushMs.set('n2', 300);
    await cluster.stop('n3');
    // These records exceed the leader's cache.
    for (let count = 0; count < 20; count += 1) await cluster.wait(append(cluster, 'n1', 'x'.repeat(500_000)));
    flushMs.set('n1', NEVER);
    await expect(cluster.wait(append(cluster, 'n1', 'stuck'))).rejects.toMatchObject({ outcome: 'unknown' });
    expect(await leaderAsSeenBy(cluster, 'n2')).toBe('n1');
    await cluster.start('n3');
    await cluster.time.advance(10_000);
    expect(await cluster.wait(append(cluster, 'n2', 'after'))).toMatchObject({ baseOffset: 21 });
  });

  test.each([
    ['a majority', IDS.slice(0, 2)],
    ['every node', IDS],
  ])('on %s: nothing is acknowledged', async (_, stuck) => {
    const { cluster, flushMs } = await slowCluster();
    for (const id of stuck) flushMs.set(id, NEVER);
    const took = await appendFor(cluster, 'n3', 5_000);
    expect(took.length).toBeGreaterThan(0);
    expect(took.filter((ms) => ms !== undefined)).toEqual([]);
  });

  test('gives appends an unknown outcome if they miss a majority by their deadline', async () => {
    const { cluster, flushMs } = await slowCluster();
    const leader = (await leaderAsSeenBy(cluster, 'n1'))!;
    const others = IDS.filter((id) => id !== leader);
    flushMs.set(leader, NEVER);
    await cluster.wait(append(cluster, leader, 'acked'));
    await cluster.time.advance(250);
    // The others are willing to lead, and have not flushed the second entry when they are to take over.
    for (const id of others) flushMs.set(id, 1_000);
    const stuck = append(cluster, leader, 'stuck').catch((error: LogError) => error);
    await cluster.time.advance(20);
    for (const id of others) flushMs.set(id, 0);
    const outcome = await cluster.wait(stuck, 2 * ELECTION_MS);
    expect(outcome).toMatchObject({ outcome: 'unknown' });
  });

  test('does not keep the node from voting where its hard state can still be written', async () => {
    const { cluster, flushMs } = await slowCluster();
    const leader = (await leaderAsSeenBy(cluster, 'n1'))!;
    const [voter, candidate] = IDS.filter((id) => id !== leader) as [string, string];
    flushMs.set(voter, NEVER);
    // The flush of this entry hangs, but later flushes succeed.
    await cluster.wait(append(cluster, leader, 'x'));
    flushMs.set(voter, 0);
    cluster.kill(leader);
    await cluster.until(() => cluster.broker(candidate).cluster().catalogLeader === candidate, 'a new leader', 3_000);
  });
});

describe('the slow-disk detector', () => {
  async function watched(
    step: (flushing: { oldestFlush: number | undefined; backlog: WriteBacklog }, ms: number) => void,
    forMs: number,
    everyMs = 10,
  ) {
    const time = new SimTime();
    const lines: LogLine[] = [];
    const metrics = { add: () => undefined, set: () => undefined, observe: () => undefined };
    const flushing = { oldestFlush: undefined, backlog: new WriteBacklog() };
    const told: string[] = [];
    const options = { tickMs: 10, timing: { electionTicksMin: 20, electionTicksMax: 40, heartbeatTicks: 4 } };
    const watch = new SlowDiskDetector(options, { env: simEnv(time, 1, lines), metrics }, flushing, (isSlow) =>
      told.push(`${isSlow ? 'slow' : 'well'} ${time.nowMs - startMs}`),
    );
    const startMs = time.nowMs;
    for (let ms = 0; ms < forMs; ms += everyMs) {
      step(flushing, ms);
      watch.tick();
      await time.advance(everyMs);
    }
    return told;
  }

  test.each([
    { backlog: 'of a second', bytes: 100, isFlushing: true, expected: [] },
    { backlog: 'of two seconds', bytes: 200, isFlushing: true, expected: ['slow 1600'] },
    { backlog: 'that waits for space', bytes: 200, isFlushing: false, expected: [] },
  ])('judges fast flushes by a steady backlog $backlog', async ({ bytes, isFlushing, expected }) => {
    const told = await watched((flushing, ms) => {
      if (isFlushing) flushing.oldestFlush = ms / 10;
      if (isFlushing && ms > 0) flushing.backlog.changeBy(-1);
      flushing.backlog.changeBy(bytes - flushing.backlog.bytes);
    }, 5_000);
    expect(told).toEqual(expected);
  });

  test('accepts many fast flushes, however busy the disk is', async () => {
    const told = await watched((flushing, ms) => {
      flushing.oldestFlush = ms / 10;
    }, 5_000);
    expect(told).toEqual([]);
  });

  test('tolerates two slow flushes, and reports the third', async () => {
    const told = await watched((flushing, ms) => {
      flushing.oldestFlush = ms < 600 ? Math.floor(ms / 300) : undefined;
    }, 5_000);
    expect(told).toEqual([]);
    const third = await watched((flushing, ms) => {
      flushing.oldestFlush = ms < 900 ? Math.floor(ms / 300) : undefined;
    }, 50_000);
    expect(third).toEqual(['slow 900', expect.stringMatching(/^well/)]);
  });

  test('does not attribute a process pause to the disk', async () => {
    const seldom = await watched(
      (flushing, ms) => {
        flushing.oldestFlush = Math.floor(ms / 600);
      },
      5_000,
      150,
    );
    expect(seldom).toEqual([]);
    const never = await watched(
      (flushing) => {
        flushing.oldestFlush = 1;
      },
      6_000,
      150,
    );
    expect(never).toEqual(['slow 3000']);
  });

  test('reports a flush that hangs for an election timeout', async () => {
    const told = await watched((flushing) => {
      flushing.oldestFlush = 1;
    }, 2_000);
    expect(told).toEqual(['slow 400']);
  });
});
