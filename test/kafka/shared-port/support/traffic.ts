/** For each client, a keyed idempotent producer and a consumer in a group of its own, at a low and steady rate. */
import { expect, onTestFinished } from 'vitest';
import type { Properties } from '../../../../bench/kafka/apache-kafka.ts';
import type { TestNode } from '../../../processes/support/test-node.ts';
import { eventually } from '../../../support/eventually.ts';
import { type ClientName, driverOf, IDEMPOTENT, LASTING_MEMBER, nameOf, printed } from '../../clients/drivers.ts';
import { startBalancer } from '../../support/balancer.ts';
import { type Program, WAIT_MS } from '../../support/program.ts';
import type { Fault, Scene } from './scene.ts';

export const TOPIC = 'orders';
export const PARTITIONS = 6;
const RECORDS_PER_SEND = 6;
const SEND_EVERY_MS = 200;
const SENDS_PER_PHASE = 5;
const SETTINGS: ClientSettings = {
  // By default, this client gives up after three retries.
  '@platformatic/kafka': { partitioner: 'murmur2', retries: 1_000 },
};

type ClientSettings = Partial<Record<ClientName, Properties>>;

interface Party {
  readonly client: ClientName;
  readonly producer: Program;
  readonly consumer: Program;
}

export class Traffic {
  readonly parties: readonly Party[];
  readonly #scene: Scene;
  readonly #timer: NodeJS.Timeout;
  #sent = 0;

  private constructor(scene: Scene, clients: readonly ClientName[], consumerSettings: ClientSettings) {
    const { dir, adminLogin } = scene.cluster;
    this.#scene = scene;
    this.parties = clients.map((client) => {
      const driver = driverOf(client, { bootstrap: scene.bootstrap, dir });
      const settings = { ...adminLogin, ...SETTINGS[client] };
      const producer = driver('produce', TOPIC, { ...settings, ...IDEMPOTENT });
      const member = { ...LASTING_MEMBER, ...consumerSettings[client], 'group.id': nameOf(client) };
      const consumer = driver('consume', TOPIC, { ...settings, ...member });
      return { client, producer, consumer };
    });
    this.#timer = setInterval(() => this.#send(), SEND_EVERY_MS);
    onTestFinished(() => clearInterval(this.#timer));
  }

  /** Resolves when every group has committed in every partition. */
  static async start(
    scene: Scene,
    clients: readonly ClientName[],
    consumerSettings: ClientSettings = {},
  ): Promise<Traffic> {
    const { admin } = scene.cluster.client;
    await admin.ensureTopic({ name: TOPIC, partitions: PARTITIONS });
    await startBalancer(scene.cluster, scene.bootstrap);
    const traffic = new Traffic(scene, clients, consumerSettings);
    await traffic.flows('at first');
    for (const { client, consumer } of traffic.parties) {
      await consumer.until('its first commits', async () => {
        const { partitions } = await admin.describeGroup(nameOf(client));
        return partitions.filter(({ next = 0 }) => next > 0).length === PARTITIONS;
      });
    }
    return traffic;
  }

  /** Waits until records that are yet to be sent have been acknowledged, and have reached every consumer. */
  async flows(when: string, count: number = this.#sent + SENDS_PER_PHASE * RECORDS_PER_SEND): Promise<void> {
    for (const { producer } of this.parties) {
      const acked = () => producer.events('acked').filter((key) => Number(key) < count);
      await producer.until(`acknowledgments ${when}`, () => acked().length === count);
    }
    for (const { consumer } of this.parties) {
      await consumer.until(`records ${when}`, () => {
        const distinct = new Set(consumer.events('record').map((record) => record.replace(/^\d+ \d+ /, '')));
        return [...distinct].filter((each) => Number.parseInt(each, 10) < count).length === count * this.parties.length;
      });
    }
  }

  /** Makes the node a leader, and expects records to flow during its fault and afterwards. */
  async survives(fault: Fault, node: TestNode): Promise<void> {
    const { admin } = this.#scene.cluster.client;
    const lead = async (): Promise<boolean> => {
      const { partitions } = await admin.describeTopic(TOPIC);
      await admin.transferLeader(
        TOPIC,
        partitions.findIndex(({ replicas }) => replicas.includes(node.id)),
        node.id,
      );
      return true;
    };
    await eventually(lead, { what: `${node.id} to lead a partition`, timeoutMs: WAIT_MS });
    const beganMs = performance.now();
    await this.#scene.during(fault, node, () => this.flows(`with ${node.id}: ${fault}`));
    await this.flows(`after ${node.id}: ${fault}`);
    console.log(`${node.id}, ${fault}: ${((performance.now() - beganMs) / 1_000).toFixed(1)} s`);
  }

  /** Stops sending. Each record must be stored once and in order, and no consumer may have been reset. */
  async verify(): Promise<void> {
    clearInterval(this.#timer);
    await this.flows('at the end', this.#sent);
    const stored = await this.#scene.cluster.read(TOPIC);
    for (const { client, consumer } of this.parties) {
      const own = stored.filter(({ value }) => value === client);
      expect.soft(own.length, client).toBe(this.#sent);
      expect.soft(new Set(own.map(({ partition }) => partition)).size, client).toBe(PARTITIONS);
      const sorted = own.toSorted((a, b) => a.partition - b.partition || Number(a.key) - Number(b.key));
      expect.soft(own, client).toEqual(sorted);
      const consumed = consumer.events('record');
      expect.soft([...new Set(consumed)].sort(), client).toEqual(stored.map(printed).sort());
      const firstRecords = consumed.filter((record) => /^\d+ 0 /.test(record));
      expect.soft(firstRecords, client).toHaveLength(PARTITIONS);
    }
  }

  #send(): void {
    const keys = Array.from({ length: RECORDS_PER_SEND }, () => this.#sent++);
    for (const { client, producer } of this.parties) producer.write(keys.map((key) => `${key} ${client}`));
  }
}
