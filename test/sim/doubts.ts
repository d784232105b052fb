/**
 * Counts the doubts that crashes raise, and acts as the operator who runs `logdrive wal accept-end` when a partition
 * reports that it waits for a replica that will not return. While all its voters run, it must elect a leader by itself.
 */
import { acceptEnd, type Log } from '../../storage/index.ts';
import type { Harm } from './faults/harm.ts';
import { type GroupView, type Invariant, type ReplicaView, type View, Violation } from './invariants/view.ts';
import { DATA_PATH, type SimCluster } from './world/cluster.ts';
import type { LogLine } from './world/process.ts';

const WAITS = 'a partition waits for more replicas, because a log may have lost its end';
const OPERATOR_MS = 1_000;

export interface DoubtsParts {
  cluster(): SimCluster;
  harm(): Harm;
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
  /** Replicas whose end the operator has accepted, as their last process knew them. */
  readonly #accepted = new WeakSet<ReplicaView>();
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
    if (log.isEndInDoubt || this.#accepted.has(before) || before.core?.isRejoining !== false) return;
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
      for (const node of this.#toAccept(groupId)) this.#accept(node, groupId).catch(this.#parts.fail);
      this.#watch(groupId);
    });
  }

  /** The operator knows which disks are intact, so accepting an end never excuses a loss. */
  #toAccept(groupId: number): string[] {
    const { nodes } = this.#parts.cluster();
    const group = this.#parts.view().groups.get(groupId);
    if (group === undefined) return [];
    const isAway = (node: string): boolean => nodes.get(node)?.isKeptDown !== false;
    const isWaiting = ({ node }: { readonly node: string }): boolean =>
      nodes.get(node)?.partitions.get(groupId)?.blockingDoubts.includes(node) === true;
    return [...group.replicas.values()]
      .filter(isWaiting)
      .filter(({ membership }) => membership && [...membership.voters, ...membership.votersOutgoing].some(isAway))
      .map(({ node }) => node)
      .filter((node) => !this.#parts.harm().damagedNodes(groupId).includes(node));
  }

  async #accept(id: string, groupId: number): Promise<void> {
    const cluster = this.#parts.cluster();
    this.#accepted.add(this.#parts.view().groups.get(groupId)!.replicas.get(id)!);
    cluster.restart(id, 'kill', 10);
    const { disk, crashes } = cluster.node(id);
    disk.capacityBytes = Number.MAX_SAFE_INTEGER;
    if (await acceptEnd(disk, DATA_PATH, groupId)) this.#count('end accepted', `${id} ${crashes.length}`);
  }

  #count(effect: string, occasion: string): void {
    if (this.#counted.has(`${effect} ${occasion}`)) return;
    this.#counted.add(`${effect} ${occasion}`);
    this.effects[effect] = (this.effects[effect] ?? 0) + 1;
  }
}
