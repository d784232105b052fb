import { describe, expect, test } from 'vitest';
import { Maintenance, type MaintenanceParts } from '../../src/node/maintenance.ts';
import { HOUSEKEEPING_BYTES_MAX, type SegmentView } from '../../src/node/retention.ts';
import { Watchlists } from '../../src/node/watchlists.ts';

import { segments } from '../broker/support/segments.ts';

const MB = 1_000_000;

interface Bench {
  readonly maintenance: Maintenance;
  readonly transfers: { readonly to: string; readonly atMs: number }[];
  readonly trims: number[];
  readonly seals: number[];
  segments: readonly SegmentView[];
  nowMs: number;
  /** The wall clock at the monotonic time 0. */
  wallMs: number;
  /** How often retention has examined the partition. */
  visits: number;
  isWilling: boolean;
  isLeader: boolean;
  /** Reports the change of the partition, if there is one, and ticks for this long. */
  run(ms: number): Promise<void>;
}

/** One partition, led here, that is meant to be led by n2. */
function bench(internal?: { readonly housekeepingBytes: number }, retention: object = { maxBytes: 4 * MB }): Bench {
  const topic = { retention, partitions: [{ groupId: 7, partition: 0, replicas: ['n2', 'n1'] }] };
  const clock = { monotonicMs: () => made.nowMs, nowMs: () => made.wallMs + made.nowMs };
  const watchlists = new Watchlists(clock, { get: () => partition, open: () => [partition] });
  let reported = '';
  const made: Bench = {
    transfers: [],
    trims: [],
    seals: [],
    segments: segments(5),
    nowMs: 1_000,
    wallMs: 1e12,
    visits: 0,
    isWilling: true,
    isLeader: true,
    run: async (ms) => {
      if (JSON.stringify([made.isLeader, made.segments]) !== reported) watchlists.changed(7);
      reported = JSON.stringify([made.isLeader, made.segments]);
      for (const endMs = made.nowMs + ms; made.nowMs < endMs; made.nowMs += 100) {
        made.maintenance.tick();
        await Promise.resolve();
      }
    },
    maintenance: new Maintenance({
      nodeId: 'n1',
      env: { clock, logger: { error: () => undefined } },
      metrics: { set: () => undefined },
      host: {
        watchlists,
        repairAll: async () => undefined,
        streamsSize: { streams: 0, table: 0, places: 0, files: 0 },
        limitStreams: () => undefined,
        get: () => partition,
        internalTopicOf: () => internal,
        catalog: {
          partitionOf: () => topic.partitions[0],
          topicOfGroup: () => topic,
          replicasOf: () => topic.partitions[0]!.replicas,
        },
      },
      levels: { catchUpWithCatalog: async () => undefined },
      mayLead: () => made.isWilling,
      release: async (_: unknown, before: number) => before,
      scrubber: { tick: () => undefined },
    } as unknown as MaintenanceParts),
  };
  const partition = {
    groupId: 7,
    get isReadyLeader() {
      return made.isLeader;
    },
    reads: { earliest: 0, tail: 8 },
    retained: () => {
      made.visits += 1;
      return made.segments;
    },
    snapshots: { seal: async () => made.seals.push(made.nowMs) },
    proposeTrim: async (before: number) => made.trims.push(before),
    isInStep: () => true,
    transferTo: (to: string) => made.transfers.push({ to, atMs: made.nowMs }),
  };
  return made;
}

describe('leaderships', () => {
  test('go back to the preferred node once it has been up for a while', async () => {
    const made = bench();
    await made.run(5_000);
    expect(made.transfers).toEqual([]);
    made.maintenance.peerUp('n2');
    const upMs = made.nowMs;
    await made.run(6_000);
    expect(made.transfers[0]!.to).toBe('n2');
    expect(made.transfers[0]!.atMs - upMs).toBeGreaterThanOrEqual(3_000);
  });

  test('are offered more and more seldom to a node that does not take them', async () => {
    const made = bench();
    made.maintenance.peerUp('n2');
    await made.run(3_600_000);
    const gaps = made.transfers.slice(1).map(({ atMs }, at) => atMs - made.transfers[at]!.atMs);
    expect(gaps[0]).toBeLessThan(10_000);
    expect(made.transfers.length).toBeLessThan(25);
    expect(gaps.at(-1)).toBeGreaterThanOrEqual(300_000);
    // The peer has restarted, so the cause may be gone.
    made.maintenance.peerUp('n2');
    const before = made.transfers.length;
    await made.run(10_000);
    expect(made.transfers.length).toBeGreaterThan(before);
  });

  test('stay where a client requested them, until this node loses them', async () => {
    const made = bench();
    made.maintenance.peerUp('n2');
    made.maintenance.keepLeadership(7);
    await made.run(20_000);
    expect(made.transfers).toEqual([]);
    made.isLeader = false;
    await made.run(3_000);
    made.isLeader = true;
    await made.run(6_000);
    expect(made.transfers[0]?.to).toBe('n2');
  });

  test('are not offered to a node that wants none, or that is down', async () => {
    const made = bench();
    made.maintenance.peerUp('n2');
    made.isWilling = false;
    await made.run(10_000);
    made.isWilling = true;
    made.maintenance.peerDown('n2');
    await made.run(10_000);
    expect(made.transfers).toEqual([]);
  });
});

describe('retention', () => {
  test('trims what is led here, never past the tail, and nothing that is led elsewhere', async () => {
    const made = bench();
    made.isLeader = false;
    await made.run(2_000);
    expect(made.trims).toEqual([]);
    made.isLeader = true;
    await made.run(1_000);
    expect(made.trims).toEqual([8]);
  });
});

describe('an idle partition', () => {
  const HOUR_MS = 3_600_000;

  /** A partition whose records were appended just now, and expire in an hour. */
  function idle(isSealed: boolean): Bench {
    const made = bench(undefined, { maxAgeMs: HOUR_MS });
    const times = { firstAppendTimeMs: made.wallMs, lastAppendTimeMs: made.wallMs };
    const filled = { firstOffset: 0, nextOffset: 8, bytes: 100, isSealed, ...times };
    made.segments = isSealed ? [filled, { ...filled, firstOffset: 8, isSealed: false }] : [filled];
    return made;
  }

  test('is examined once a minute, and trimmed within a second of its age limit', async () => {
    const made = idle(true);
    await made.run(HOUR_MS - 120_000);
    expect(made.visits).toBeLessThan(60);
    await made.run(118_000);
    expect(made.trims).toEqual([]);
    await made.run(2_500);
    expect(made.trims[0]).toBe(8);
  });

  test('is sealed within a second of a quarter of its age limit', async () => {
    const made = idle(false);
    await made.run(HOUR_MS / 4 + 1_000);
    expect(made.seals).toEqual([HOUR_MS / 4 + 1_000]);
  });

  test('is trimmed on time if its age limit falls between two sweeps', async () => {
    const made = idle(true);
    made.wallMs += HOUR_MS - 90_000;
    await made.run(88_000);
    expect(made.trims).toEqual([]);
    await made.run(2_500);
    expect(made.trims[0]).toBe(8);
  });

  test('is trimmed within a second of a jump of the clock', async () => {
    const made = idle(true);
    await made.run(2_000);
    made.wallMs += HOUR_MS;
    await made.run(1_500);
    expect(made.trims[0]).toBe(8);
  });
});

describe('sealing', () => {
  test.each([
    [HOUSEKEEPING_BYTES_MAX, undefined],
    [16 * MB, { housekeepingBytes: 16 * MB }],
  ])('of an active segment that holds nothing to read, on any replica, at %i bytes', async (bytes, internal) => {
    const made = bench(internal);
    made.isLeader = false;
    const idle = { ...made.segments.at(-1)!, firstOffset: 0, nextOffset: 0 };
    made.segments = [{ ...idle, bytes: bytes - 1 }];
    await made.run(2_000);
    expect(made.seals).toEqual([]);
    made.segments = [{ ...idle, bytes }];
    await made.run(1_000);
    expect(made.seals).toHaveLength(1);
  });
});
