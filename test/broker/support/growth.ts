/** Steps of the tests that move replicas between whole brokers. */
import type { BrokerOptions } from '../../../src/api/index.ts';
import type { BalanceStatus, FieldsOf, OperationName, ResultOf } from '../../../src/protocol/index.ts';
import { endLater } from './endings.ts';
import { batchOf, SimCluster } from './sim-cluster.ts';

export const MIB: number = 1024 * 1024;

export class Growing extends SimCluster {
  /** Every acknowledged record of topic "t". */
  readonly acked: { readonly partition: number; readonly offset: number; readonly value: string }[] = [];

  /** Nodes n1, n2, ... with a topic "t". */
  static async of(
    nodes: number,
    topic: { readonly partitions?: number; readonly replicas?: number },
    optionsOf: (id: string) => Partial<BrokerOptions> = () => ({}),
  ): Promise<Growing> {
    const ids = Array.from({ length: nodes }, (_, at) => `n${at + 1}`);
    const cluster = new Growing(ids, { nodeIds: ids });
    endLater(cluster);
    for (const id of ids) await cluster.start(id, optionsOf(id));
    await cluster.ready();
    await cluster.createTopic('t', topic);
    return cluster;
  }

  run<Name extends OperationName>(name: Name, fields: FieldsOf<Name>, on = 'n1'): Promise<ResultOf<Name>> {
    return this.wait(this.broker(on).run(name, fields));
  }

  /** Starts an empty node, and makes it a member. */
  async add(id: string, options: Partial<BrokerOptions> = {}): Promise<void> {
    this.addMachine(id);
    this.network.ids.push(id);
    await this.start(id, { bootstrap: false, nodeIds: [...this.nodes.keys()], ...options });
    await this.run('addNode', { id, peerAddress: `${id}:1` });
    await this.until(() => this.stateOf(id) === 'member', `${id} is a member`);
  }

  stateOf(id: string, on = 'n1'): string | undefined {
    return this.broker(on)
      .cluster()
      .nodes.find((node) => node.id === id)?.state;
  }

  /** Appends one record of about that size. */
  async append(partition = 0, bytes = 0, on = 'n1'): Promise<void> {
    const value = `record ${this.acked.length}.`;
    const batch = batchOf([value.padEnd(bytes, 'x')]);
    const request = { topic: { name: 't' }, partition, batch, producer: undefined, redirect: false };
    const { baseOffset } = await this.wait(this.broker(on).append(request));
    this.acked.push({ partition, offset: baseOffset!, value });
  }

  /** The acknowledged records that cannot be read through that node. */
  async missing(on = 'n1'): Promise<string[]> {
    const missing: string[] = [];
    for (const { partition, offset, value } of this.acked) {
      const start = { kind: 'offset', offset } as const;
      const request = {
        topic: { name: 't' },
        partition,
        start,
        bytesMax: 1,
        waitMs: 0,
        level: 'linearizable',
      } as const;
      const { batches } = await this.wait(this.broker(on).read(request));
      if (batches[0] === undefined || !Buffer.from(batches[0]).includes(value)) missing.push(value);
    }
    return missing;
  }

  async replicas(topic = 't', on = 'n1'): Promise<(readonly string[])[]> {
    return (await this.run('describeTopic', { topic }, on)).partitions.map(({ replicas }) => replicas);
  }

  /** Polls the status until it satisfies the condition. */
  async status(isSo: (status: BalanceStatus) => boolean, on = 'n1', withinMs = 30_000): Promise<BalanceStatus> {
    for (const deadlineMs = this.time.nowMs + withinMs; ; await this.time.advance(50)) {
      const status = await this.run('describeBalance', {}, on);
      if (isSo(status)) return status;
      if (this.time.nowMs > deadlineMs) throw new Error(`the status stays ${JSON.stringify(status)}`);
    }
  }

  done(on = 'n1'): Promise<BalanceStatus> {
    return this.status(({ isDone }) => isDone, on);
  }

  /** The groups of topics of which the node has files. */
  async logsOn(id: string): Promise<number[]> {
    return (await this.wait(this.node(id).directory!.groups())).filter((groupId) => groupId > 0);
  }

  /** Makes the disk of a running node report that it is full, or has space again. */
  setFull(id: string, isFull: boolean): void {
    this.node(id).directory!.space = async () => ({ totalBytes: 2 ** 40, freeBytes: isFull ? 0 : 2 ** 39 });
  }
}
