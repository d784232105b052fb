/** Where new replicas go while nodes are down, and what becomes of the temporary drains of old logs. */

import { afterEach, describe, expect, test } from 'vitest';
import { Placement } from '../../src/broker/topics/placement.ts';
import { Catalog, type CatalogCommand } from '../../src/machines/catalog/catalog.ts';
import { LEVEL_MIN } from '../../src/protocol/feature-level.ts';
import { encodeMachine } from '../machines/support/machine-bytes.ts';
import { started, THREE } from './support/clients.ts';
import { crashAll } from './support/endings.ts';
import type { SimCluster } from './support/sim-cluster.ts';

const KEEP_ALL = { maxBytes: undefined, maxAgeMs: undefined, maxRecords: undefined };

afterEach(crashAll);

describe('with one of three nodes down', () => {
  const without = async (dead: string): Promise<SimCluster> => {
    const cluster = await started(THREE);
    await cluster.crash(dead);
    await cluster.time.advance(1_000);
    return cluster;
  };
  const replicasOf = async (cluster: SimCluster, name: string): Promise<Set<string>> => {
    const { partitions } = await cluster.wait(cluster.broker('n1').run('describeTopic', { topic: name }));
    return new Set(partitions.flatMap(({ replicas }) => replicas));
  };
  const states = (cluster: SimCluster): string[] => {
    const { nodes } = cluster.broker('n1').cluster();
    return nodes.map(({ state }) => state);
  };

  test('new topics use the two others, and the third one only when it is needed', async () => {
    const cluster = await without('n3');
    for (const [name, replicas] of [['one', 1] as const, ['two', 2] as const]) {
      await cluster.createTopic(name, { partitions: 6, replicas }, 'n2');
      expect(await replicasOf(cluster, name)).toEqual(new Set(['n1', 'n2']));
    }
    await cluster.createTopic('three', { partitions: 2, replicas: 3 });
    expect(await replicasOf(cluster, 'three')).toEqual(new Set(THREE));
    expect(states(cluster)).toEqual(['member', 'member', 'member']);
  });

  test('a node that an operator drained stays drained', { tags: 'slow' }, async () => {
    const cluster = await without('n3');
    await cluster.wait(cluster.broker('n2').run('drainNode', { node: 'n3', drained: true }));
    await cluster.createTopic('t', { partitions: 3, replicas: 1 });
    await cluster.time.advance(1_000);
    expect(states(cluster)).toEqual(['member', 'member', 'drained']);
  });
});

/** The log of a catalog that applies each command at once. */
class PromptLog {
  readonly catalog = new Catalog();
  isReadyLeader = true;
  #index = 0;

  constructor() {
    const nodes = THREE.map((id) => ({ id, diskUuid: `disk of ${id}` }));
    void this.proposeCommand({ kind: 'birth', clusterId: 'c', nodes });
  }

  // Commands appended in one event-loop tick are committed after it, as in a real log.
  async proposeCommand(command: unknown): Promise<ReturnType<typeof appended>> {
    const index = ++this.#index;
    const result = this.catalog.apply(JSON.parse(JSON.stringify(command)), { index, appendTimeMs: 1 });
    await Promise.resolve();
    return appended(index, result);
  }
}

function appended(index: number, result: unknown) {
  const entry = { baseOffset: undefined, index, term: 1, appendTimeMs: 1, isDuplicate: false };
  return { kind: 'appended', ...entry, result } as const;
}

describe('an old log that ends within a temporary drain', () => {
  const drainTemporarily = (log: PromptLog) =>
    log.proposeCommand({ kind: 'drain-node', id: 'n3', isDrained: true, isPassing: true });

  test('leaves no node drained but those an operator drained', async () => {
    const log = new PromptLog();
    await log.proposeCommand({ kind: 'drain-node', id: 'n2', isDrained: true });
    await drainTemporarily(log);
    const next = new Placement({ host: log, isUp: () => true, isWilling: () => true });
    log.isReadyLeader = false;
    next.tick(log);
    log.isReadyLeader = true;
    next.tick(log);
    await next.propose(log, { kind: 'drain-node', id: 'n1', isDrained: false });
    expect(log.catalog.nodes.filter(({ isDrained }) => isDrained).map(({ id }) => id)).toEqual(['n2']);
    expect(log.catalog.passingDrains).toEqual([]);
  });

  test("does not undo an operator's concurrent drain of that node", async () => {
    const log = new PromptLog();
    await drainTemporarily(log);
    const next = new Placement({ host: log, isUp: () => true, isWilling: () => true });
    const drained = next.propose(log, { kind: 'drain-node', id: 'n3', isDrained: true });
    next.tick(log);
    await drained;
    await next.propose(log, { kind: 'drain-node', id: 'n1', isDrained: false });
    expect(log.catalog.node('n3')?.isDrained).toBe(true);
  });

  test('the mark does not affect the replicated state', () => {
    const [marked, plain] = [new PromptLog(), new PromptLog()];
    void marked.proposeCommand({ kind: 'drain-node', id: 'n3', isDrained: true, isPassing: true });
    void plain.proposeCommand({ kind: 'drain-node', id: 'n3', isDrained: true });
    expect(encodeMachine(marked.catalog)).toEqual(encodeMachine(plain.catalog));
  });
});

/** The log of a catalog that applies the proposed commands only when the test commits them. */
class HeldLog {
  readonly catalog = new Catalog();
  readonly isReadyLeader = true;
  #index = 0;
  #proposed: (() => void)[] = [];

  constructor() {
    this.#apply({ kind: 'birth', clusterId: 'c', nodes: THREE.map((id) => ({ id, diskUuid: `disk of ${id}` })) });
    this.#apply({ kind: 'raise-level', level: LEVEL_MIN });
  }

  proposeCommand(command: unknown): Promise<ReturnType<typeof appended>> {
    return new Promise((resolve) => this.#proposed.push(() => resolve(this.#apply(command))));
  }

  /** Commits until nothing more is proposed. @returns the number of rounds. */
  async commitAll(): Promise<number> {
    for (let rounds = 0; ; rounds++) {
      await new Promise(setImmediate);
      if (this.#proposed.length === 0) return rounds;
      for (const commit of this.#proposed.splice(0)) commit();
    }
  }

  #apply(command: unknown): ReturnType<typeof appended> {
    const index = ++this.#index;
    return appended(index, this.catalog.apply(JSON.parse(JSON.stringify(command)), { index, appendTimeMs: 1 }));
  }
}

describe('topics that are requested together', () => {
  const create = (name: string, replicas = 1): CatalogCommand => {
    return { kind: 'create-topic', name, partitions: 1, replicas, retention: KEEP_ALL };
  };
  const open = (down?: string): { log: HeldLog; placement: Placement } => {
    const log = new HeldLog();
    return { log, placement: new Placement({ host: log, isUp: (node) => node !== down, isWilling: () => true }) };
  };

  test('share one round of replication, and spread their replicas and leaders evenly', async () => {
    const { log, placement } = open();
    for (let n = 0; n < 30; n++) void placement.propose(log, create(`t${n}`, 2));
    expect(await log.commitAll()).toBe(1);
    expect(THREE.map((id) => log.catalog.loadOf(id))).toEqual(THREE.map(() => ({ replicas: 20, leaders: 10 })));
  });

  test.each(['in the same round', 'in the catalog'])('spread evenly beside names that exist %s', async (where) => {
    const { log, placement } = open();
    if (where === 'in the catalog') void placement.propose(log, create('old', 3));
    await log.commitAll();
    for (const name of ['a', 'b', 'c', 'd', 'e', 'f']) {
      const repeated = where === 'in the catalog' ? 'old' : name;
      for (const each of [name, repeated, repeated]) void placement.propose(log, create(each));
    }
    await log.commitAll();
    const topics = log.catalog.topics().filter(({ name }) => name !== 'old');
    const nodes = topics.flatMap(({ partitions }) => partitions[0]!.replicas);
    expect(nodes.sort()).toEqual(['n1', 'n1', 'n2', 'n2', 'n3', 'n3']);
  });

  test('each get their own outcome, and avoid a node that is down unless they need it', async () => {
    const { log, placement } = open('n3');
    const commands = [create('a', 2), create('a'), create('b', 3), create('c', 4), create('d', 2)];
    const outcomes = Promise.all(commands.map((command) => placement.propose(log, command)));
    await log.commitAll();
    expect(await outcomes).toMatchObject(['done', 'exists', 'done', 'invalid', 'done'].map((result) => ({ result })));
    expect(log.catalog.loadOf('n3').replicas).toBe(1);
    expect(log.catalog.nodes.filter(({ isDrained }) => isDrained)).toEqual([]);
  });

  test('do not overtake a drain that was requested before them', async () => {
    const { log, placement } = open();
    void placement.propose(log, create('before'));
    void placement.propose(log, { kind: 'drain-node', id: 'n3', isDrained: true });
    for (let n = 0; n < 6; n++) void placement.propose(log, create(`after${n}`));
    expect(await log.commitAll()).toBe(3);
    expect(log.catalog.topics()).toHaveLength(7);
    expect(log.catalog.loadOf('n3').replicas).toBe(0);
  });
});
