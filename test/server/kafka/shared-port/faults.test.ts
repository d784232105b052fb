/**
 * Every fault hits every node in turn, while an idempotent producer and a group use the shared port. Their balancer has
 * no health checks, so only a closed connection or a timeout moves them.
 */
// @module-tag slow
import { describe, expect, test } from 'vitest';
import { CODES } from '../../../../src/server/kafka/wire/errors.ts';
import { joinAlone, scram } from '../support/connect.ts';
import { batchOf, commitRequest, consumed } from '../support/requests.ts';
import { type ApiName, Disconnected, type Message, type Wire } from '../support/wire.ts';
import { DISK_BYTES, SharedCluster, sleep } from './cluster.ts';

const TIMEOUT_MS = 5_000;
/** Within this time after a fault, the group consumes a new record of every partition. */
const RECOVERY_MS = 20_000;
const IN_FLIGHT = 3;
const RETRIABLE: readonly number[] = [
  ...[CODES.NOT_LEADER_OR_FOLLOWER, CODES.REQUEST_TIMED_OUT, CODES.KAFKA_STORAGE_ERROR],
  ...[CODES.NOT_COORDINATOR, CODES.COORDINATOR_NOT_AVAILABLE],
];

/** Each fault returns its repair. */
const FAULTS: Record<string, (cluster: SharedCluster, id: string) => Promise<() => unknown>> = {
  async restarted(cluster, id) {
    await cluster.servers.get(id)!.drain();
    return await FAULTS.killed!(cluster, id);
  },
  async killed(cluster, id) {
    await cluster.kill(id);
    return () => cluster.startNode(id);
  },
  async hung(cluster, id) {
    const continued = cluster.hang(id, RECOVERY_MS);
    return () => continued;
  },
  async 'cut off from all peers'(cluster, id) {
    await cluster.cut(id, cluster.othersOf(id));
    return () => cluster.network.cut.clear();
  },
  async 'cut off from one peer'(cluster, id) {
    await cluster.cut(id, [cluster.ids.at(cluster.ids.indexOf(id) - 1)!]);
    return () => cluster.network.cut.clear();
  },
  async 'out of disk space'(cluster, id) {
    const disk = Object.assign(cluster.disks.get(id)!, { freeBytes: 0, isOutOfRoom: () => true });
    return () => Object.assign(disk, { freeBytes: DISK_BYTES, isOutOfRoom: () => false });
  },
};

class Connection {
  readonly errors = new Set<number>();
  readonly #cluster: SharedCluster;
  readonly #token: string | undefined;
  #wire: Wire | undefined;
  #turn = 0;

  constructor(cluster: SharedCluster, token: string | undefined) {
    this.#cluster = cluster;
    this.#token = token;
  }

  /** Returns no responses if the connection closes. */
  async ask(name: ApiName, requests: readonly object[], version?: number): Promise<Message[]> {
    const timer = setTimeout(() => this.#wire!.close(), TIMEOUT_MS);
    try {
      const wire = await this.open();
      return await Promise.all(requests.map((request) => wire.ask(name, request, version)));
    } catch (error) {
      if (error instanceof Disconnected) return [];
      throw error;
    } finally {
      clearTimeout(timer);
    }
  }

  async open(): Promise<Wire> {
    if (this.#wire?.isClosed === false) return this.#wire;
    const { ids } = this.#cluster;
    this.#wire = this.#cluster.connect(ids[this.#turn++ % ids.length]!);
    if (this.#token !== undefined) await scram(this.#wire, 'app', this.#token);
    return this.#wire;
  }

  moveTo(id: string): void {
    this.#wire?.close();
    this.#turn = this.#cluster.ids.indexOf(id);
  }

  isDone({ errorCode }: Message): boolean {
    if (errorCode !== CODES.NONE) this.errors.add(errorCode);
    return errorCode === CODES.NONE;
  }
}

/** The value of each record is its sequence number, and so has to be its offset. */
class Application {
  readonly connections: readonly [producer: Connection, reader: Connection, coordinator: Connection];
  readonly partitions: { index: number; acked: number; read: number }[];
  committed = -1;

  constructor(cluster: SharedCluster, token: string | undefined) {
    const connect = () => new Connection(cluster, token);
    this.connections = [connect(), connect(), connect()];
    this.partitions = cluster.ids.map((_, index) => ({ index, acked: 0, read: 0 }));
  }

  async produce(): Promise<void> {
    const [producer] = this.connections;
    const firsts = this.partitions.map(({ acked }) => acked);
    const requests = Array.from({ length: IN_FLIGHT }, (_, ahead) => {
      const partitionData = firsts.map((first, index) => {
        return { index, records: batchOf([`${first + ahead}`], { id: 7, sequence: first + ahead }) };
      });
      return { acks: -1, timeoutMs: TIMEOUT_MS, topicData: [{ name: 'orders', partitionData }] };
    });
    for (const [ahead, { responses }] of (await producer.ask('Produce', requests)).entries()) {
      for (const response of responses[0].partitionResponses) {
        if (!producer.isDone(response)) continue;
        expect(response.baseOffset).toBe(firsts[response.index]! + ahead);
        this.partitions[response.index]!.acked = response.baseOffset + 1;
      }
    }
  }

  async fetch(): Promise<void> {
    const [, reader] = this.connections;
    const partitions = this.partitions.map(({ index, read }) => {
      return { partition: index, fetchOffset: read, partitionMaxBytes: 1 << 20 };
    });
    const request = { minBytes: 1, maxWaitMs: 500, topics: [{ topic: 'orders', partitions }] };
    const [fetched] = await reader.ask('Fetch', [request]);
    for (const response of fetched?.responses[0].partitions ?? []) {
      if (!reader.isDone(response)) continue;
      const partition = this.partitions[response.partitionIndex]!;
      for (const value of consumed(response.records, partition.read).values) expect(value).toBe(`${partition.read++}`);
    }
  }

  async commit(member: Message): Promise<void> {
    const [, , coordinator] = this.connections;
    const { read } = this.partitions[0]!;
    for (const response of await coordinator.ask('Heartbeat', [member])) coordinator.isDone(response);
    const wanted = { groupId: 'billing', topics: [{ name: 'orders', partitionIndexes: [0] }] };
    for (const { topics } of await coordinator.ask('OffsetFetch', [wanted], 1)) {
      const [position] = topics[0].partitions;
      if (coordinator.isDone(position)) expect(position.committedOffset).toBeGreaterThanOrEqual(this.committed);
    }
    for (const { topics } of await coordinator.ask('OffsetCommit', [commitRequest(member, 'orders', read)])) {
      if (coordinator.isDone(topics[0].partitions[0])) this.committed = read;
    }
  }

  async expectProgress(when: string): Promise<void> {
    const goals = this.partitions.map(({ acked }) => acked + IN_FLIGHT);
    const isBehind = () =>
      this.committed <= goals[0]! || this.partitions.some(({ index, read }) => read <= goals[index]!);
    for (const untilMs = Date.now() + RECOVERY_MS; isBehind() && Date.now() < untilMs;) await sleep(100);
    expect(isBehind(), `${when}: ${JSON.stringify([goals, this.partitions, this.committed])}`).toBe(false);
  }
}

describe.each([
  ['one node', 1],
  ['three nodes', 3],
  ['five nodes', 5],
  ['secured', 3],
])('%s', (kind, nodes) => {
  test.each(Object.keys(FAULTS).filter((fault) => nodes > 1 || !fault.includes('peer')))('%s', async (fault) => {
    const cluster = await SharedCluster.start(nodes, kind === 'secured' ? { auth: { anonymous: 'no' } } : {});
    const { admin } = cluster.client;
    if (kind === 'secured') await admin.setUser({ name: 'app', read: ['orders'], append: ['orders'], names: ['*'] });
    const app = new Application(cluster, kind === 'secured' ? (await admin.createToken('app')).token : undefined);
    const member = await joinAlone(await app.connections[2].open(), 'billing', 'orders');
    let isOver = false;
    const repeat = async (step: () => Promise<void>) => {
      // A rolling restart must meet requests in flight.
      for (; !isOver; await sleep(fault === 'restarted' ? 10 : 500)) await step();
    };
    const disturb = async () => {
      for (const id of cluster.ids) {
        for (const connection of app.connections) connection.moveTo(id);
        await app.expectProgress(`before ${id}`);
        const repair = await FAULTS[fault]!(cluster, id);
        await (nodes === 1 ? sleep(2_000) : app.expectProgress(`without ${id}`));
        await repair();
      }
      await app.expectProgress('at the end');
    };
    const steps = [() => app.produce(), () => app.fetch(), () => app.commit(member)];
    await Promise.all([...steps.map(repeat), disturb().finally(() => (isOver = true))]);

    const errors = app.connections.flatMap((connection) => [...connection.errors]);
    expect(errors.filter((error) => !RETRIABLE.includes(error))).toEqual([]);
    // Some clients join their group again after any error of the coordinator.
    if (fault === 'restarted') expect([...app.connections[2].errors]).toEqual([]);
    for (const { index, acked } of app.partitions) {
      const stored = await cluster.stored(index);
      expect(stored).toEqual(Array.from({ length: Math.max(acked, stored.length) }, (_, offset) => `${offset}`));
    }
  });
});
