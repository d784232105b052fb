/** Three nodes, on which transactions read `orders`, and append to `invoices` and to `mails`, which has one replica. */
import { expect } from 'vitest';
import type { BrokerApi, BrokerOptions } from '../../../../src/api/index.ts';
import {
  crc32cPortable,
  encodeRecordBatch,
  type FieldsOf,
  type NewRecord,
  type OperationName,
  type ResultOf,
} from '../../../../src/protocol/index.ts';
import { append, leaderOf, started, THREE, valuesOn } from '../../../broker/support/clients.ts';
import type { SimCluster } from '../../../broker/support/sim-cluster.ts';
import { stallCommits } from './stalls.ts';

export const BOTH: readonly object[] = [
  { topic: 'invoices', value: 'invoice' },
  { topic: 'mails', value: 'mail' },
];

/** The open transaction of a Kafka producer. */
export interface Open {
  stage(topic: string, record: string | NewRecord): Promise<unknown>;
  commit(): Promise<unknown>;
}

export class Billing {
  readonly cluster: SimCluster;
  /** The node with the only replica of `mails`. */
  readonly mailNode: string;
  /** The node that gets all requests. */
  readonly on: string;

  private constructor(cluster: SimCluster, mailNode: string) {
    this.cluster = cluster;
    this.mailNode = mailNode;
    this.on = THREE.find((id) => id !== mailNode)!;
  }

  static async start(options: Partial<BrokerOptions> = {}): Promise<Billing> {
    const cluster = await started(THREE, options);
    for (const topic of ['orders', 'invoices']) await cluster.createTopic(topic);
    await cluster.createTopic('mails', { replicas: 1 });
    await cluster.wait(append(cluster, 'orders', ['a', 'b', 'c']));
    const billing = new Billing(cluster, (await leaderOf(cluster, 'mails'))!);
    // This creates the internal topics while all nodes are up.
    await billing.commit([], { group: 'first' });
    return billing;
  }

  get api(): BrokerApi {
    return this.cluster.broker(this.on);
  }

  run<Name extends OperationName>(name: Name, fields: FieldsOf<Name>): Promise<ResultOf<Name>> {
    return this.cluster.wait(this.api.run(name, fields));
  }

  /** Commits the output of one order, as a logdrive consumer. */
  async commit(records: readonly object[], options: { group?: string; from?: number } = {}): Promise<void> {
    const { group = 'billing', from = 0 } = options;
    await this.run('commitBatch', { ...(await this.#batchOf(group, from)), records });
  }

  /** Begins a commit, and stalls it before it publishes. @returns a function that lets it finish. */
  async begin(records: readonly object[], group = 'billing'): Promise<() => Promise<void>> {
    const stall = stallCommits(group);
    // The request may time out, or lose its node. The saved position shows the result.
    void Promise.allSettled([this.api.run('commitBatch', { ...(await this.#batchOf(group, 0)), records })]);
    await this.cluster.until(() => stall.isReached, 'the hold');
    return async () => {
      stall.end();
      await this.cluster.time.advance(2_000);
      expect(await this.position(group)).toBe(1);
    };
  }

  async #batchOf(group: string, from: number): Promise<FieldsOf<'commitBatch'>> {
    const member = { group, consumer: 'c1' };
    const joining = { ...member, topics: ['orders'], waitMs: 10_000, sessionMs: 120_000 };
    const { grant } = (await this.run('syncConsumer', joining)).partitions[0]!;
    return { ...member, topic: 'orders', partition: 0, grant, from, next: from + 1 };
  }

  async open(id = 'shop'): Promise<Open> {
    const transact: BrokerApi['transact'] = (...request) => this.cluster.wait(this.api.transact(...request));
    const init = { kind: 'init', id, producerId: 0, epoch: 0, timeoutMs: 600_000, freshId: 7 } as const;
    const { producerId, epoch } = await transact(init, 'any');
    const writer = { id, producerId: producerId!, epoch: epoch! };
    const { opened } = await transact({ kind: 'open', ...writer }, 'any');
    const sequences = new Map<string, number>();
    return {
      stage: (name, given) => {
        const record = typeof given === 'string' ? { value: Buffer.from(given) } : given;
        const batch = encodeRecordBatch([record], { nowMs: 1, crc32c: crc32cPortable });
        const producer = { id: 'ab'.repeat(16), epoch: 0, sequence: sequences.get(name) ?? 0 };
        sequences.set(name, producer.sequence + 1);
        const request = { topic: { name }, partition: 0, batch, producer, writer, redirect: false };
        return this.cluster.wait(this.api.append(request));
      },
      commit: () => transact({ kind: 'end', ...writer, isCommit: true, opened: opened! }, 'any'),
    };
  }

  async stopMails(): Promise<void> {
    await this.cluster.crash(this.mailNode);
    await this.cluster.time.advance(1_500);
  }

  async startMails(): Promise<void> {
    await this.cluster.start(this.mailNode);
    await this.cluster.time.advance(3_000);
  }

  async setDemoted(topic: string, isDemoted = true): Promise<void> {
    const { id: topicId, demotionEpoch = 0 } = await this.run('describeTopic', { topic });
    const demotion = isDemoted && { reason: 'switch', clusterId: 'other' };
    await this.run('setDemotion', { topic, topicId, epoch: demotionEpoch + 1, ...demotion });
  }

  async values(topic: string): Promise<readonly string[]> {
    await this.cluster.time.advance(100);
    return (await valuesOn(this.cluster, this.on, topic)).map((line) => line.replace(/^\d+:/, ''));
  }

  async position(group = 'billing'): Promise<number | undefined> {
    return (await this.run('describeGroup', { group })).partitions[0]?.next;
  }

  /** The sum of a gauge over the running nodes. */
  gauge(name: string): number {
    const running = [...this.cluster.nodes.values()].filter(({ broker }) => broker !== undefined);
    return running.reduce((sum, { metrics }) => sum + metrics.get(name)!, 0);
  }
}
