/**
 * Counts the doubts that crashes raise, and acts as the operator who runs `cluster accept-end` when a partition
 * reports that it waits for a replica that will not return. While all its voters run, it must elect a leader by itself.
 */
import { type FieldsOf, LogError, type OperationName, type ResultOf } from '../../src/protocol/index.ts';
import type { Log } from '../../storage/index.ts';
import { type GroupView, type Invariant, type ReplicaView, type View, Violation } from './invariants/view.ts';
import type { SimCluster } from './world/cluster.ts';
import type { LogLine } from './world/process.ts';

const WAITS = 'a partition waits for more replicas, because a log may have lost its end';
const OPERATOR_MS = 1_000;

export interface DoubtsParts {
  cluster(): SimCluster;
  view(): View;
  fail(error: unknown): void;
}

export class Doubts {
  readonly effects: Record<string, number> = {};
  readonly #parts: DoubtsParts;
  /** Crashes and waits that were counted. */
  readonly #counted = new Set<string>();
  /** The number of a node's crashes when it last opened a log, by node and group. */
  readonly #crashesAtOpen = new Map<string, number>();
  readonly #watched = new Set<number>();

  constructor(parts: DoubtsParts) {
    this.#parts = parts;
  }

  readonly invariant: Invariant = {
    opened: (group, { node, observed }, before) => {
      const { faults, crashes } = this.#parts.cluster().node(node);
      const since = crashes.slice(this.#crashesAtOpen.get(`${node} ${group.id}`));
      this.#crashesAtOpen.set(`${node} ${group.id}`, crashes.length);
      if (before !== undefined && !faults.hasLostFlushedData) this.#expectDoubt(group, before, observed.log);
      if (observed.log.foundDoubt.loss !== undefined && !faults.mayLackData)
        throw new Violation(`${node} reports lost entries of group ${group.id} without a disk fault`);
      // The last process may have ended before it removed an earlier doubt.
      if (before === undefined || before.observed.log.isEndInDoubt || faults.mayLackData) return;
      // A kill during recovery leaves the torn bytes of an earlier crash.
      const cause = since.findLast((crash) => crash !== 'a kill') ?? 'a kill';
      this.#count(`start after ${cause}`, `${node} ${crashes.length}`);
      if (!observed.log.isEndInDoubt) return;
      this.#count(`doubt after ${cause}`, `${node} ${crashes.length}`);
      if (crashes.every((crash) => crash === 'a kill'))
        throw new Violation(`${node} doubts the log of group ${group.id} after a kill between writes`);
    },
  };

  /** A log opens in doubt if it has lost committed entries, or if its last process was still in doubt. */
  #expectDoubt({ id }: GroupView, before: ReplicaView, log: Log): void {
    if (log.isEndInDoubt || before.isEndAccepted || before.core?.isRejoining !== false) return;
    const held = Math.min(before.durableIndex, before.commit);
    if (log.lastIndex < held)
      throw new Violation(`${before.node} lost entries ${log.lastIndex + 1} to ${held} of group ${id} without a doubt`);
    if (before.core.doubtTerm !== undefined) throw new Violation(`${before.node} forgot its doubt about group ${id}`);
  }

  check({ message, fields }: LogLine): void {
    if (message !== WAITS) return;
    const { group: id } = fields as { readonly group: number };
    const group = this.#parts.view().groups.get(id);
    const isForced = [...this.#parts.cluster().nodes.values()].some(({ crashes }) => crashes.includes('a forced tear'));
    if (!isForced && group?.damaged.size === 0) this.#count('wait after a crash', `${id} ${group.commit}`);
    if (!this.#watched.has(id)) this.#watch(id);
  }

  #watch(groupId: number): void {
    this.#watched.add(groupId);
    this.#parts.cluster().scheduler.in(OPERATOR_MS, 'world', undefined, () => {
      this.#attend(groupId).catch(this.#parts.fail);
      this.#watch(groupId);
    });
  }

  /**
   * Follows docs/troubleshooting.md with what the nodes list: it gives up only nodes that will not return, and
   * accepts one end at a time, the most complete first. No invariant is relaxed for it.
   */
  async #attend(log: number): Promise<void> {
    const cluster = this.#parts.cluster();
    const isAway = (node: string): boolean => cluster.nodes.get(node)?.isKeptDown !== false;
    const lists = await Promise.all([...cluster.running()].map(({ id }) => this.#call(id, 'listLogEnds', {})));
    const [best] = lists
      .flatMap((list) => list?.logs.map((end) => ({ ...end, node: list.node })) ?? [])
      .filter((end) => end.log === log && end.absent.length > 0 && end.absent.every(isAway))
      .sort((a, b) => b.lastTerm - a.lastTerm || b.lastIndex - a.lastIndex);
    const replica = best && this.#parts.view().groups.get(log)?.replicas.get(best.node);
    if (best === undefined || replica === undefined) return;
    const { node, lostEntries } = best;
    replica.isEndAccepted = true;
    if ((await this.#call(node, 'acceptLogEnd', { node, log, lostEntries })) !== undefined)
      this.#count('end accepted', `${node} ${cluster.node(node).crashes.length}`);
  }

  /** Resolves with undefined if the node refuses, and never if its process ends first. */
  #call<Name extends OperationName>(
    id: string,
    name: Name,
    fields: FieldsOf<Name>,
  ): Promise<ResultOf<Name> | undefined> {
    const { process, broker } = this.#parts.cluster().node(id);
    return new Promise((resolve, reject) => {
      const refused = (error: unknown): void => (LogError.is(error) ? resolve(undefined) : reject(error));
      process?.in(0, 'client', () => broker?.api.run(name, fields).then(resolve, refused));
    });
  }

  #count(effect: string, occasion: string): void {
    if (this.#counted.has(`${effect} ${occasion}`)) return;
    this.#counted.add(`${effect} ${occasion}`);
    this.effects[effect] = (this.effects[effect] ?? 0) + 1;
  }
}
