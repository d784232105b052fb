/** Looks into the replicas of an archived cluster, and into the requests that they send to the store. */
import { onTestFinished, vi } from 'vitest';
import type { BrokerOptions } from '../../../src/api/index.ts';
import { Partition, parseName } from '../../../src/partition/index.ts';
import type { ArchiveSettings } from '../../../src/protocol/index.ts';
import type { StoreRequest } from '../../support/memory-store.ts';
import { ArchivedCluster, NODES } from './cluster.ts';

/** The group of the topic `t`, and its folder. */
const GROUP = 1;
export const LOG = '/data/logs/0000000001';

export interface SentRequest extends StoreRequest {
  readonly id: string;
  readonly groupId: number;
}

export class WatchedCluster extends ArchivedCluster {
  /** The requests for objects with records, in the order in which they were sent. */
  readonly requests: SentRequest[] = [];
  /** Runs before such a request takes effect. It may throw, or wait. */
  before: (request: SentRequest) => unknown = () => undefined;
  readonly #replicas = new Map<string, Partition>();

  constructor(options: Partial<BrokerOptions> = {}) {
    super({ tickMs: 25, archivePeriods: { lookMs: 100, retryMs: 100 }, ...options });
    const open = Partition.open;
    const spy = vi.spyOn(Partition, 'open').mockImplementation(async (given, ...rest) => {
      const partition = await open(given, ...rest);
      this.#replicas.set(`${given.nodeId}/${given.groupId}`, partition);
      return partition;
    });
    onTestFinished(() => spy.mockRestore());
    this.linkOf = (id) => async (request, effect) => {
      const groupId = parseName(request.name)?.groupId;
      if (groupId === undefined || request.kind === 'list') return effect();
      this.requests.push({ ...request, id, groupId });
      await this.before({ ...request, id, groupId });
      return effect();
    };
  }

  override async start(archive?: ArchiveSettings): Promise<this> {
    await super.start(archive);
    const isLed = (): boolean => NODES.every((id) => this.replica(id)?.status.hasCaughtUp);
    await this.cluster.until(isLed, 'a leader');
    return this;
  }

  replica(id: string, groupId: number = GROUP): Partition {
    return this.#replicas.get(`${id}/${groupId}`)!;
  }

  get leader(): string {
    return NODES.find((id) => this.replica(id).isReadyLeader && this.cluster.node(id).broker !== undefined)!;
  }

  get followers(): string[] {
    return NODES.filter((id) => id !== this.leader);
  }

  /** The first offset on each node's disk. */
  get localOffsets(): number[] {
    return NODES.map((id) => this.replica(id).archive.localOffset);
  }

  run(name: string, fields: object, on = 'n1'): Promise<object> {
    return this.cluster.wait(this.cluster.broker(on).run(name, { topic: 't', ...fields } as never));
  }

  evicted(offset: number, ids: readonly string[] = NODES): Promise<void> {
    const isEvicted = (id: string): boolean => this.replica(id).archive.localOffset >= offset;
    return this.cluster.until(() => ids.every(isEvicted), `the offsets below ${offset} are evicted`);
  }

  /** Waits until the leader has uploaded all its sealed segments. */
  uploaded(): Promise<void> {
    return this.cluster.until(() => this.replica(this.leader).archive.uploadable().length === 0, 'the uploads end');
  }

  async transferTo(to: string): Promise<void> {
    await this.run('transferLeader', { partition: 0, to });
    await this.cluster.until(() => this.replica(to).isReadyLeader, `${to} leads`);
  }

  failuresOn(id: string): { readonly step?: string; readonly reason?: string }[] {
    const lines = this.cluster.node(id).lines.filter(({ message }) => message === 'archiving failed; retrying');
    return lines.map(({ fields }) => fields).filter((fields) => 'step' in fields) as [];
  }

  waitingSecondsOn(id: string): number | undefined {
    return this.cluster.node(id).metrics.get('logdrive_archive_waiting_seconds');
  }
}
