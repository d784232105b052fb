/** The commands of the balancing level, and what that level changes for the older ones. */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import {
  Catalog,
  type CatalogCommand,
  type CatalogOutcome,
  type CatalogPartition,
  commandProblem,
  type WantedMove,
} from '../../src/machines/index.ts';
import { BALANCING_LEVEL } from '../../src/protocol/feature-level.ts';
import { atOnce } from '../partition/support/state-bytes.ts';
import { Prng } from '../raft/support/prng.ts';

class Cluster {
  catalog = new Catalog();
  index = 0;

  /** Nodes n1 to n5, and a topic "t" whose group 1 is on n1, n2 and n3. */
  constructor(level = BALANCING_LEVEL) {
    const nodes = [1, 2, 3, 4, 5].map((at) => ({ id: `n${at}`, diskUuid: `disk${at}` }));
    this.apply({ kind: 'birth', clusterId: 'c', nodes });
    this.apply({ kind: 'raise-level', level });
    this.apply({ kind: 'create-topic', name: 't', partitions: 1, replicas: 3, retention: {} });
  }

  get placed(): CatalogPartition {
    return this.catalog.partitionOf(1)!;
  }

  get bytes(): string {
    return Buffer.from(atOnce(this.catalog.freeze().encode())).toString();
  }

  /** As it arrives from the log. */
  apply(command: CatalogCommand): CatalogOutcome {
    this.index += 1;
    return this.catalog.apply(JSON.parse(JSON.stringify(command)), { index: this.index, appendTimeMs: 1 });
  }

  begin(move: Omit<WantedMove, 'groupId'>): CatalogOutcome {
    return this.apply({ kind: 'move-replicas', moves: [{ groupId: 1, vacantAt: this.index, ...move }] });
  }

  finish(): CatalogCommand {
    const report = { kind: 'moved', groupId: 1, ...this.placed.move } as const;
    expect(this.apply(report)).toBe('done');
    return report;
  }

  restore(): void {
    const bytes = Buffer.from(this.bytes);
    this.catalog = new Catalog();
    atOnce(this.catalog.decode(bytes))();
  }
}

describe('a move', () => {
  test('is not ended by the late report of an earlier one between the same nodes', () => {
    const cluster = new Cluster();
    cluster.begin({ from: 'n1', to: 'n4' });
    const late = cluster.finish();
    cluster.begin({ from: 'n4', to: 'n1' });
    cluster.finish();
    cluster.begin({ from: 'n1', to: 'n4' });
    expect(cluster.apply(late)).toBe('not-found');
    expect(cluster.placed).toMatchObject({ replicas: ['n1', 'n2', 'n3'], move: { from: 'n1', to: 'n4' } });
  });

  test('does not begin towards a node that has not seen the partition leave', () => {
    const cluster = new Cluster();
    cluster.begin({ from: 'n1', to: 'n4' });
    cluster.finish();
    expect(cluster.begin({ from: 'n4', to: 'n1', vacantAt: cluster.index - 1 })).toBe('changed');
    expect(cluster.begin({ from: 'n4', to: 'n1' })).toBe('done');
  });

  test.each<Omit<WantedMove, 'groupId'>>([
    { from: 'n4', to: 'n5' },
    { from: 'n1', to: 'n2' },
    { from: 'n1', to: 'n9' },
    { from: 'n1' },
    { to: 'n4' },
    { from: 'n1', to: 'n4', reason: 'run' },
    { from: 'n1', to: 'n4', reason: 'required' },
  ])('%j does not fit, and is skipped', (move) => {
    const cluster = new Cluster();
    const { bytes } = cluster;
    expect([cluster.begin(move), cluster.bytes]).toEqual(['changed', bytes]);
  });

  test('that is canceled leaves its target placed until the group has removed it, or the move is resumed', () => {
    const cluster = new Cluster();
    const cancel = { kind: 'cancel-moves', targets: [{ groupId: 1, node: 'n4' }] } as const;
    cluster.begin({ from: 'n1', to: 'n4' });
    cluster.apply(cancel);
    expect(cluster.catalog.holdersOf(1)).toEqual(['n1', 'n2', 'n3', 'n4']);
    expect(cluster.begin({ from: 'n2', to: 'n4', vacantAt: 0 })).toBe('done');
    expect(cluster.placed.formerTargets).toBeUndefined();
    cluster.apply(cancel);
    cluster.finish();
    expect(cluster.catalog.holdersOf(1)).toEqual(['n1', 'n2', 'n3']);
  });
});

test('another preferred leader leaves the first membership of the log as it was', () => {
  const cluster = new Cluster();
  cluster.apply({ kind: 'prefer-leaders', leaders: [{ groupId: 1, node: 'n3' }] });
  expect(cluster.placed).toMatchObject({ replicas: ['n3', 'n1', 'n2'], founders: ['n1', 'n2', 'n3'] });
});

test('a node may join during a removal only from the balancing level on', () => {
  const outcomes = [BALANCING_LEVEL - 1, BALANCING_LEVEL].map((level) => {
    const cluster = new Cluster(level);
    cluster.apply({ kind: 'remove-node', id: 'n1' });
    return [cluster.placed.move?.to, cluster.apply({ kind: 'add-node', id: 'n6', diskUuid: 'd', peerAddress: 'n6:1' })];
  });
  expect(outcomes).toEqual([
    ['n4', 'busy'],
    [undefined, 'done'],
  ]);
});

test('a restored catalog continues with the same bytes', () => {
  const [kept, restored] = [new Cluster(), new Cluster()];
  const commands: CatalogCommand[] = [
    { kind: 'describe-node', id: 'n1', machine: 'm' },
    { kind: 'drain-node', id: 'n1', isDrained: true, isEmptied: true },
    { kind: 'describe-node', id: 'n1', zone: 'a', machine: 'm' },
    { kind: 'set-balance', run: { bytesPerSecond: 5 } },
    { kind: 'move-replicas', moves: [{ groupId: 1, from: 'n1', to: 'n4', reason: 'run' }] },
    { kind: 'moved', groupId: 1, from: 'n1', to: 'n4', id: 8 },
    { kind: 'create-topic', name: 'u', partitions: 1, replicas: 1, retention: {}, nodes: [['n5']] },
    { kind: 'set-replicas', name: 't', replicas: 2, mayReduce: true },
  ];
  for (const command of commands) {
    restored.restore();
    expect([kept.apply(command), restored.apply(command)]).toEqual(['done', 'done']);
    expect(restored.bytes).toBe(kept.bytes);
  }
  expect(restored.catalog.replicasOf(2)).toEqual(['n5']);
  expect(restored.catalog.loadOf('n4')).toEqual({ replicas: 1, leaders: 1 });
});

test.each([
  { kind: 'move-replicas', moves: [{ groupId: 1 }] },
  { kind: 'move-replicas', moves: [null] },
  { kind: 'cancel-moves' },
  { kind: 'prefer-leaders', leaders: [{ groupId: 1, node: 2 }] },
  { kind: 'describe-node', id: 'n1', zone: '' },
  { kind: 'set-balance', run: { bytesPerSecond: 0 } },
  { kind: 'set-partitions', name: 't', partitions: 2, replicas: 1, nodes: [7] },
])('%j is malformed', (command) => {
  expect(commandProblem(command)).toBe('malformed');
});

describe('below the balancing level, the report of a move', () => {
  test('replaces only its own topic', () => {
    const cluster = new Cluster(0);
    for (const name of 'abcde')
      cluster.apply({ kind: 'create-topic', name, partitions: 1, replicas: 3, retention: {} });
    cluster.apply({ kind: 'remove-node', id: 'n1' });
    cluster.finish();
    const before = [...cluster.catalog.topics()];
    const { groupId, move } = cluster.catalog.moving[0]!;
    cluster.apply({ kind: 'moved', groupId, ...move });
    expect(cluster.catalog.topics().filter((topic) => !before.includes(topic))).toHaveLength(1);
  });

  test('gives the same bytes as planning the whole catalog, which a catalog does after a restore', () => {
    for (let seed = 1; seed <= 10; seed += 1) {
      const random = new Prng(seed);
      const [kept, restored] = [new Cluster(0), new Cluster(0)];
      for (let step = 0; step < 60; step += 1) {
        const { moving } = kept.catalog;
        const [name, replicas] = [random.pick(['t', 'u', 'v']), 1 + random.below(4)];
        const { groupId = 1, move = undefined } = moving.length === 0 ? {} : random.pick(moving);
        const other = random.pick<CatalogCommand>([
          { kind: 'create-topic', name, partitions: 3, replicas, retention: {} },
          { kind: 'set-partitions', name, partitions: 1 + random.below(8), replicas },
          { kind: 'set-replicas', name, replicas },
          { kind: 'remove-node', id: `n${1 + random.below(5)}` },
          { kind: 'drain-node', id: `n${1 + random.below(5)}`, isDrained: random.chance(0.5) },
        ]);
        const command: CatalogCommand = random.chance(0.6) ? { kind: 'moved', groupId, ...move } : other;
        restored.restore();
        expect([kept.apply(command), kept.bytes]).toEqual([restored.apply(command), restored.bytes]);
      }
    }
  });
});
