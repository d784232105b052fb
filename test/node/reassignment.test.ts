/** What the mover does next, from the catalog and the membership in force alone. */
import { expect, test } from 'vitest';
import { Catalog, type CatalogCommand } from '../../src/machines/catalog/catalog.ts';
import type { Host } from '../../src/node/host.ts';
import type { ReadLevels } from '../../src/node/read-levels.ts';
import { Reassignment } from '../../src/node/reassignment.ts';
import type { Membership, MembershipTarget } from '../../src/partition/index.ts';
import { LogError } from '../../src/protocol/index.ts';
import { SimTime, simEnv } from '../broker/support/sim-env.ts';

const members = (voters: string[], votersOutgoing: string[] = [], learners: string[] = []): Membership => ({
  voters,
  votersOutgoing,
  learners,
});

/** n1 leads a partition on n1, n2 and n3; n3 leaves, and n4 is to take its place. */
class Bench {
  readonly asked: MembershipTarget[] = [];
  readonly said: CatalogCommand[] = [];
  readonly partition = { isReadyLeader: true, term: 1 };
  readonly #membership = { current: OLD, committed: OLD };
  /** How far the catalog's leader is, and this node. */
  readonly catalogAt = { leader: 3, here: 3 };
  /** Whether a majority still takes n1 for the leader. */
  isConfirmed = true;
  /** Whether the new replica stores the entry of the membership. */
  isHeld = true;
  readonly #time = new SimTime();
  readonly #reassignment: Reassignment;

  constructor() {
    const catalog = new Catalog();
    const nodes = ['n1', 'n2', 'n3', 'n4'].map((id) => ({ id, diskUuid: id }));
    const retention = { maxBytes: undefined, maxAgeMs: undefined, maxRecords: undefined };
    const commands = [
      { kind: 'birth', clusterId: 'c', nodes },
      { kind: 'create-topic', name: 't', partitions: 1, replicas: 3, retention },
      { kind: 'remove-node', id: 'n3' },
    ];
    for (const [at, command] of commands.entries()) catalog.apply(command, { index: at + 1, appendTimeMs: 1 });
    const moving = Object.assign(this.partition, {
      membership: Object.assign(this.#membership, {
        change: (target: MembershipTarget) => this.asked.push(target),
        isHeldBy: () => this.isHeld,
        matchOf: () => 0,
      }),
    });
    const { catalogAt } = this;
    const host = { catalog, get: (groupId: number) => (groupId === 1 ? moving : {}) };
    const levels = {
      catchUpWithCatalog: async () => {
        if (catalogAt.here < catalogAt.leader) throw new LogError('NOT_YET');
      },
      readIndexHere: async () => {
        if (!this.isConfirmed) throw new LogError('NOT_LEADER');
      },
    };
    this.#reassignment = new Reassignment({
      nodeId: 'n1',
      env: simEnv(this.#time, 1, [], { isOver: false, skewMs: 0 }),
      host: host as unknown as Host,
      levels: levels as unknown as ReadLevels,
      change: async (command) => {
        this.said.push(command);
        return 'done';
      },
      leadershipTransfer: { attempt: () => undefined },
    });
  }

  /** Ticks of the mover while that is in force, and that is committed. */
  async next(current: Membership, committed: Membership, ticks = 1): Promise<void> {
    Object.assign(this.#membership, { current, committed });
    this.asked.length = 0;
    for (let left = ticks; left > 0; left -= 1) {
      await this.#time.advance(200);
      this.#reassignment.tick();
    }
    await this.#time.advance(1);
  }
}

const OLD = members(['n1', 'n2', 'n3']);
const LEARNING = members(['n1', 'n2', 'n3'], [], ['n4']);
const JOINT = members(['n1', 'n2', 'n4'], ['n1', 'n2', 'n3']);
const MOVED = members(['n1', 'n2', 'n4']);

test('a partition is reported as moved only when its new membership is committed, step by step', async () => {
  const bench = new Bench();
  const { asked, said } = bench;
  await bench.next(OLD, OLD, 2);
  expect(asked).toEqual([{ voters: ['n1', 'n2', 'n3'], learners: ['n4'] }]);
  await bench.next(LEARNING, OLD);
  expect(asked).toEqual([]);
  await bench.next(LEARNING, LEARNING);
  expect(asked).toEqual([{ voters: ['n1', 'n2', 'n4'], learners: [] }]);
  for (const committed of [LEARNING, JOINT]) {
    await bench.next(JOINT, committed);
    await bench.next(MOVED, committed);
    expect([asked, said]).toEqual([[], []]);
  }
  bench.isHeld = false;
  await bench.next(MOVED, MOVED);
  expect(said).toEqual([]);
  bench.isHeld = true;
  await bench.next(MOVED, MOVED);
  expect(said).toEqual([{ kind: 'moved', groupId: 1, from: 'n3', to: 'n4' }]);
});

test('a new leader moves nothing before it knows the catalog as it was when it was elected', async () => {
  const bench = new Bench();
  const { asked, catalogAt } = bench;
  catalogAt.leader = 9;
  await bench.next(OLD, OLD, 10);
  expect(asked).toEqual([]);
  catalogAt.here = 9;
  await bench.next(OLD, OLD, 10);
  expect(asked.length).toBeGreaterThan(0);
  // Others have led meanwhile.
  bench.partition.term = 3;
  catalogAt.leader = 12;
  await bench.next(OLD, OLD, 10);
  expect(asked).toEqual([]);
});

test('a leader that was deposed reports nothing', async () => {
  const bench = new Bench();
  bench.isConfirmed = false;
  await bench.next(MOVED, MOVED, 3);
  expect(bench.said).toEqual([]);
  bench.isConfirmed = true;
  await bench.next(MOVED, MOVED);
  expect(bench.said).toHaveLength(1);
});
