/**
 * A rolling restart, while clients without retries use every available node. As in the server, a node stops once all
 * requests are answered, and gets new requests once it is ready.
 */
// @module-tag slow
import { expect, test } from 'vitest';
import { MemoryDisk } from '../../storage/index.ts';
import { endLater } from './support/endings.ts';
import { batchOf, SimCluster } from './support/sim-cluster.ts';
import { seededRandom } from './support/sim-env.ts';
import { SlowDisk } from './support/slow-disk.ts';

const FOUR = ['n1', 'n2', 'n3', 'n4'] as const;
const PARTITIONS = 4;
const EVERY_MS = 1;

interface Call {
  readonly what: string;
  readonly on: string;
  readonly tookMs: number;
  readonly failure: string | undefined;
}

class Clients {
  readonly calls: Call[] = [];
  readonly #cluster: SimCluster;
  readonly #random: () => number;
  readonly #serving: Set<string> = new Set(FOUR);
  readonly #underWay = new Map<string, number>(FOUR.map((id) => [id, 0]));
  readonly #lastOffsets: (number | undefined)[] = [];

  constructor(cluster: SimCluster, random: () => number) {
    this.#cluster = cluster;
    this.#random = random;
  }

  /** Advances time under continuous load. */
  async work(forMs: number): Promise<void> {
    for (let passedMs = 0; passedMs < forMs; passedMs += EVERY_MS) {
      this.#begin();
      await this.#cluster.time.advance(EVERY_MS);
    }
  }

  async until(holds: () => boolean, what: string): Promise<void> {
    for (let waitedMs = 0; !holds(); waitedMs += EVERY_MS) {
      if (waitedMs > 20_000) throw new Error(`not within 20 s: ${what}`);
      await this.work(EVERY_MS);
    }
  }

  /** Restarts a node in the same way as NodeServer. */
  async restart(id: string): Promise<void> {
    let isDrained = false;
    void this.#cluster
      .node(id)
      .broker!.drain()
      .then(() => {
        isDrained = true;
      });
    await this.until(() => isDrained, `${id} is drained`);
    this.#serving.delete(id);
    await this.until(() => this.#underWay.get(id) === 0, `${id} has answered`);
    let isStopped = false;
    const node = this.#cluster.node(id);
    const { broker, directory } = node;
    void (async () => {
      await broker?.stop();
      this.#cluster.kill(id);
      await directory?.close();
      isStopped = true;
    })();
    await this.until(() => isStopped, `${id} has stopped`);
    await this.work(200);
    void this.#cluster.launch(id);
    const isReady = (): boolean =>
      node.broker?.api.readiness().every(({ isOk, isCounted }) => isOk || isCounted === false) === true;
    await this.until(isReady, `${id} is ready`);
    this.#serving.add(id);
  }

  #begin(): void {
    const ids = [...this.#serving];
    const on = ids[Math.floor(this.#random() * ids.length)]!;
    const broker = this.#cluster.broker(on);
    const partition = Math.floor(this.#random() * PARTITIONS);
    const topic = { name: 't' };
    const draw = this.#random();
    const last = this.#lastOffsets[partition];
    const range = { topic, partition, bytesMax: 1, waitMs: 0 };
    if (draw < 0.7 || last === undefined) {
      const request = { topic, partition, batch: batchOf(['a']), producer: undefined, redirect: false };
      void this.#note('append', on, broker.append(request)).then((result) => {
        if (result?.baseOffset !== undefined) this.#lastOffsets[partition] = result.baseOffset;
      });
    } else if (draw < 0.85) {
      void this.#note('read', on, broker.read({ ...range, start: { kind: 'offset', offset: last }, level: 'any' }));
    } else {
      void this.#note('tail', on, broker.tail(topic, partition));
    }
  }

  async #note<T>(what: string, on: string, call: Promise<T>): Promise<T | undefined> {
    const beganMs = this.#cluster.time.nowMs;
    this.#underWay.set(on, this.#underWay.get(on)! + 1);
    let failure: string | undefined;
    let result: T | undefined;
    try {
      result = await call;
    } catch (error) {
      failure = `${(error as { code?: string }).code} ${(error as Error).message}`;
    }
    this.#underWay.set(on, this.#underWay.get(on)! - 1);
    this.calls.push({ what, on, tookMs: this.#cluster.time.nowMs - beganMs, failure });
    return result;
  }
}

test.each([3, 10, 17])('no call fails or takes long while each node is started again (seed %i)', async (seed) => {
  const random = seededRandom(seed);
  const latencyMs = (): number => (random() < 0.05 ? 1 + Math.floor(random() * 10) : 1);
  const cluster = new SimCluster(FOUR, {}, { seed, latencyMs });
  endLater(cluster);
  const flushTakes = (): Promise<void> =>
    new Promise((resolve) => void cluster.time.add(1 + Math.floor(random() * 3), undefined, resolve));
  for (const node of cluster.nodes.values()) {
    node.disk = new SlowDisk(new MemoryDisk(), { flushTakes, isTorn: () => false });
  }
  await cluster.startAll();
  await cluster.ready();
  await cluster.createTopic('t', { partitions: PARTITIONS, replicas: 3 });
  const clients = new Clients(cluster, random);
  await clients.work(200);
  for (const id of FOUR) await clients.restart(id);
  await clients.work(1_000);
  expect(clients.calls.length).toBeGreaterThan(2_000);
  expect(clients.calls.filter(({ failure, tookMs }) => failure !== undefined || tookMs > 200)).toEqual([]);
});
