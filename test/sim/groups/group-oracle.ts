/**
 * Compares what the consumers of a group do with what its coordinator has applied. The topic keeps all its records, so
 * offsets are dense and each of them has to be handled.
 *
 * - No record is skipped: every record below a saved position was handled by a consumer of the group.
 * - A consumer begins at a position that the group had while it owned the partition, or goes on where it was before it
 *   lost its session. Then it handles one record after the other. So records come again only after such a position.
 * - A consumer that gives a partition up, or leaves, has saved everything that it handled there. So records come again
 *   only after a lost session, a kill or a takeover.
 * - Of two consumers with the same instance, the one that was started last stays (instance-oracle.ts).
 */
import { decodeCommand } from '../../../src/features/groups/machine/commands.ts';
import type { GroupPartition } from '../../../src/features/groups/machine/types.ts';
import { type Invariant, Violation } from '../invariants/view.ts';
import { type CoordinatorStep, rowsOf } from '../world/observer.ts';
import { InstanceOracle, type Time } from './instance-oracle.ts';

/** The work of a consumer on a partition, from when it learns that it owns it. */
interface Tenure {
  /** The record that was next when the consumer had the partition before; undefined: it had handled none. */
  readonly resumeAt: number | undefined;
  /** The record to handle next; undefined: it has handled none. */
  next: number | undefined;
  /** The consumer noticed that another one may own the partition. */
  isLost: boolean;
  /** The consumer gave the partition up. */
  isReleased: boolean;
}

export class GroupOracle {
  readonly #group: string;
  /** The last command that a replica has applied. */
  #applied = { index: 0, at: 0 };
  /** The rows of the group, by partition. */
  readonly #rows = new Map<number, GroupPartition>();
  /** The first record that no consumer has handled, by partition. */
  readonly #ends = new Map<number, number>();
  /** By consumer and partition: the positions that the group had while the consumer was the owner. */
  readonly #starts = new Map<string, Set<number>>();
  readonly #tenures = new Map<string, Tenure>();
  /** Those that could not save what they handled. */
  readonly #unsaved = new Set<string>();
  readonly #instances = new InstanceOracle();
  /** Those that lose a partition when they do not release it in time, as the leader then does. */
  readonly #hurried = new Set<string>();
  /** The id of a second topic that the consumers join and leave. It has no records. */
  sideTopicId: number | undefined;
  readonly counts: { handled: number; again: number } = { handled: 0, again: 0 };
  readonly invariant: Invariant = {
    coordinated: ({ id }, step) => this.#coordinated(id, step),
    syncing: (side, fields) => this.#instances.syncing(side, fields),
  };

  constructor(group: string) {
    this.#group = group;
  }

  /** The first record that no consumer has handled. */
  endOf(partition: number): number {
    return this.#ends.get(partition) ?? 0;
  }

  // What consumers do.

  started(consumer: string, isHurried: boolean, time: Time): void {
    this.#instances.started(consumer, time);
    if (isHurried) this.#hurried.add(consumer);
  }

  gained(consumer: string, partition: number): void {
    const key = `${consumer}/${partition}`;
    const before = this.#tenures.get(key);
    const resumeAt = before?.next ?? before?.resumeAt;
    this.#tenures.set(key, { resumeAt, next: undefined, isLost: false, isReleased: false });
  }

  lost(consumer: string, partition: number): void {
    const tenure = this.#tenures.get(`${consumer}/${partition}`);
    if (tenure !== undefined) tenure.isLost = true;
  }

  handled(consumer: string, partition: number, offset: number): void {
    const what = `${consumer} handles offset ${offset} of partition ${partition}`;
    const tenure = this.#tenures.get(`${consumer}/${partition}`);
    if (tenure === undefined) throw new Violation(`${what}, and never got that partition`);
    if (tenure.isReleased) throw new Violation(`${what}, which it has released`);
    const starts = new Set(this.#starts.get(`${consumer}/${partition}`));
    if (tenure.resumeAt !== undefined) starts.add(tenure.resumeAt);
    if (tenure.next === undefined ? !starts.has(offset) : tenure.next !== offset) {
      throw new Violation(`${what}, due is ${tenure.next ?? [...starts].join(' or ')}`);
    }
    tenure.next = offset + 1;
    const end = this.endOf(partition);
    this.counts.handled += 1;
    if (offset < end) this.counts.again += 1;
    this.#ends.set(partition, Math.max(end, offset + 1));
  }

  /** A save failed; the next one will have everything. */
  unsaved(consumer: string): void {
    this.#unsaved.add(consumer);
  }

  /** The consumer has finished its work and left. */
  drained(consumer: string): void {
    for (const [partition, row] of this.#rows) this.#expectSaved(consumer, partition, row);
  }

  /** The consumer ends because another one has its instance. */
  replaced(consumer: string, heir: string): void {
    this.#instances.replaced(consumer, heir);
  }

  // What the coordinator has applied.

  #coordinated(id: number, { index, at, command, machine, before }: CoordinatorStep): void {
    const isOwn = [...before.partitions.keys()].some((key) => this.#isOwn(key));
    if (!isOwn && machine.group(this.#group) === undefined) return;
    // The other replicas follow.
    const last = this.#applied;
    if (index < last.index || (index === last.index && at <= last.at)) return;
    this.#applied = { index, at };
    const decoded = decodeCommand(command);
    const join = decoded.kind === 'join' && decoded.group === this.#group ? decoded : undefined;
    this.#instances.applied(join, machine.group(this.#group)?.consumers.keys() ?? []);
    const isRelease = decoded.kind === 'release';
    const isOutside = decoded.kind === 'save' && decoded.consumer === '';
    for (const [key, row] of rowsOf(machine).partitions) {
      const old = before.partitions.get(key);
      if (!this.#isOwn(key) || old === row || row.topicId === this.sideTopicId) continue;
      const partition = Number(key.slice(key.lastIndexOf('/') + 1));
      const next = row.position?.next ?? 0;
      if (next > this.endOf(partition)) {
        throw new Violation(`group ${id}: position ${next} of partition ${partition} skips ${this.endOf(partition)}`);
      }
      if (isOutside) this.#moved(partition);
      if (isRelease && old?.owner !== undefined) this.#released(old.owner, partition, old);
      if (row.owner !== undefined) this.#owned(row.owner, partition, next);
      this.#rows.set(partition, row);
    }
  }

  #isOwn(key: string): boolean {
    return key.startsWith(`${this.#group} `);
  }

  #owned(owner: string, partition: number, next: number): void {
    const key = `${owner}/${partition}`;
    this.#starts.set(key, (this.#starts.get(key) ?? new Set()).add(next));
    if (next > 0) this.#unsaved.delete(owner);
  }

  /** The position was saved from outside the group: nothing follows from what its consumers saved. */
  #moved(partition: number): void {
    for (const [key, tenure] of this.#tenures) if (key.endsWith(`/${partition}`)) tenure.isLost = true;
  }

  #released(owner: string, partition: number, row: GroupPartition): void {
    if (this.#hurried.has(owner)) return;
    this.#expectSaved(owner, partition, row);
    const tenure = this.#tenures.get(`${owner}/${partition}`);
    if (tenure !== undefined) tenure.isReleased = true;
  }

  #expectSaved(consumer: string, partition: number, { position }: GroupPartition): void {
    const { next = 0, isLost = true } = this.#tenures.get(`${consumer}/${partition}`) ?? {};
    const saved = position?.next ?? 0;
    if (isLost || this.#unsaved.has(consumer) || next <= saved) return;
    throw new Violation(`${consumer} gives partition ${partition} up at ${next}, and has saved ${saved}`);
  }
}
