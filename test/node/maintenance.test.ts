import { describe, expect, test } from 'vitest';
import { Maintenance, type MaintenanceParts } from '../../src/node/maintenance.ts';
import { HOUSEKEEPING_BYTES_MAX, type SegmentView } from '../../src/node/retention.ts';

import { segments } from '../broker/support/segments.ts';

const MB = 1_000_000;

interface Bench {
  readonly maintenance: Maintenance;
  readonly transfers: { readonly to: string; readonly atMs: number }[];
  readonly trims: number[];
  readonly seals: number[];
  segments: readonly SegmentView[];
  nowMs: number;
  isWilling: boolean;
  isLeader: boolean;
  run(ms: number): Promise<void>;
}

const topic = {
  retention: { maxBytes: 4 * MB, maxAgeMs: undefined, maxRecords: undefined },
  partitions: [{ groupId: 7, partition: 0, replicas: ['n2', 'n1'] }],
};

/** One partition, led here, that is meant to be led by n2. */
function bench(internal?: { readonly housekeepingBytes: number }): Bench {
  const made: Bench = {
    transfers: [],
    trims: [],
    seals: [],
    segments: segments(5),
    nowMs: 1_000,
    isWilling: true,
    isLeader: true,
    run: async (ms) => {
      for (const endMs = made.nowMs + ms; made.nowMs < endMs; made.nowMs += 100) {
        made.maintenance.tick();
        await Promise.resolve();
      }
    },
    maintenance: new Maintenance({
      nodeId: 'n1',
      env: { clock: { monotonicMs: () => made.nowMs, nowMs: () => 1e12 }, logger: { error: () => undefined } },
      metrics: { set: () => undefined },
      host: {
        repairAll: async () => undefined,
        streamsSize: { streams: 0, table: 0, places: 0, files: 0 },
        limitStreams: () => undefined,
        get: () => partition,
        internalTopicOf: () => internal,
        open: () => [partition].values(),
        catalog: {
          topics: () => [topic],
          topicOfGroup: () => topic,
          replicasOf: () => topic.partitions[0]!.replicas,
        },
      },
      levels: { catchUpWithCatalog: async () => undefined },
      mayLead: () => made.isWilling,
      scrubber: { tick: () => undefined },
    } as unknown as MaintenanceParts),
  };
  const partition = {
    groupId: 7,
    get isReadyLeader() {
      return made.isLeader;
    },
    reads: { earliest: 0, tail: 8 },
    segments: () => made.segments,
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
