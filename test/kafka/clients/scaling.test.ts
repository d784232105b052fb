/** Groups of the consumer protocol in Node.js grow and shrink under a backlog. No member ends, or skips a record. */
import { describe, test } from 'vitest';
import { utf8 } from '../../../src/client/index.ts';
import { ListenerCluster } from '../support/listener-cluster.ts';
import type { Program } from '../support/program.ts';
import { type ClientName, driverOf, HAS_CLIENTS, nameOf, printed } from './drivers.ts';

const CLIENTS: readonly ClientName[] = ['@platformatic/kafka', '@confluentinc/kafka-javascript'];
const PARTITIONS = 4;

/** A group and its topic. */
class Service {
  readonly #cluster: ListenerCluster;
  readonly #client: ClientName;
  readonly #commitsByHand: boolean;
  readonly #name: string;
  readonly #running: Program[] = [];
  readonly #all: Program[] = [];
  #sent = 0;

  constructor(cluster: ListenerCluster, client: ClientName, commitsByHand: boolean) {
    this.#cluster = cluster;
    this.#client = client;
    this.#commitsByHand = commitsByHand;
    this.#name = nameOf(client, commitsByHand ? 'manual' : 'automatic');
  }

  /** @param backlog How many records are unhandled while the members change. */
  async scale(backlog: number): Promise<void> {
    await this.#cluster.client.admin.ensureTopic({ name: this.#name, partitions: PARTITIONS });
    for (const _ of [1, 2]) {
      const member = this.#start();
      await this.#until('a record for the new member', backlog, () => member.events('record').length > 0);
    }
    let hasLeft = false;
    const left = this.#running
      .shift()!
      .finish()
      .finally(() => (hasLeft = true));
    await Promise.all([left, this.#until('the first member to leave', backlog, () => hasLeft)]);
    const stored = (await this.#cluster.read(this.#name)).map(printed);
    await this.#until('all records', 0, () => this.#hasHandled(stored));
    await this.#running.shift()!.finish();
  }

  #start(): Program {
    const settings = {
      'group.id': this.#name,
      'group.protocol': 'consumer',
      'enable.auto.commit': !this.#commitsByHand,
    };
    const member = driverOf(this.#client, this.#cluster)('handle', this.#name, settings);
    this.#running.push(member);
    this.#all.push(member);
    return member;
  }

  #handled(): Set<string> {
    return new Set(this.#all.flatMap((member) => member.events('record')));
  }

  #hasHandled(records: readonly string[]): boolean {
    const handled = this.#handled();
    return records.every((record) => handled.has(record));
  }

  /** Keeps up the backlog meanwhile. @throws if a member ends. */
  async #until(what: string, backlog: number, isReached: () => boolean): Promise<void> {
    await this.#running.at(-1)!.until(what, async () => {
      for (const member of this.#running) await member.until(what, () => true);
      const topic = this.#cluster.client.topic(this.#name, utf8);
      const append = async (at: number): Promise<void> => {
        await topic.append({ partition: at % PARTITIONS, key: 'k', value: 'v' });
        this.#sent += 1;
      };
      const length = Math.max(0, backlog - (this.#sent - this.#handled().size));
      await Promise.all(Array.from({ length }, (_, at) => append(this.#sent + at)));
      return isReached();
    });
  }
}

function scaleAll(cluster: ListenerCluster, backlog: number): Promise<unknown> {
  const services = CLIENTS.flatMap((client) => [true, false].map((byHand) => new Service(cluster, client, byHand)));
  return Promise.all(services.map((service) => service.scale(backlog)));
}

describe.skipIf(!HAS_CLIENTS)('with commits by hand and with automatic commits', () => {
  test('groups grow and shrink under a backlog', async () => {
    await using cluster = await ListenerCluster.start({ nodes: 1 });
    await scaleAll(cluster, 200);
  });

  test('they do so on a node whose responses take three seconds', async () => {
    await using cluster = await ListenerCluster.start({ nodes: 1, isRelayed: true });
    // The delay applies to each direction.
    cluster.relays[0]!.delay(1_500);
    await scaleAll(cluster, PARTITIONS);
  });
});
