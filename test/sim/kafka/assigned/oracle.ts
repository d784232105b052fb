/**
 * Compares what the members of the consumer protocol do with the committed log of their coordinator:
 * - No partition has two owners whose commits are accepted: between the position at which a member has taken a
 *   partition and each of its commits, the log has no commit of another member.
 * - An acknowledged commit for an assigned partition is in the log, and a fetched position is no older.
 * - While a member asks for `range`, the members have consecutive partitions, in the order of their instances and ids.
 * - A failover moves no partition: only a join or a removal changes the assignment, and each removal has a cause.
 */
import { ASSIGNED_PREFIX } from '../../../../src/features/groups/kafka-consumer/consumer-member.ts';
import { decodeCommand } from '../../../../src/features/groups/machine/commands.ts';
import { type Group, type GroupPartition, rowsOf } from '../../../../src/features/groups/machine/index.ts';
import type { Invariant } from '../../invariants/view.ts';
import type { CoordinatorStep, Heartbeat } from '../../world/observer.ts';
import { must } from '../kafka-oracle.ts';

export const TOPIC = 'kafka-assigned';
export const GROUP = 'kafka-assigned';
export const PARTITIONS: readonly number[] = [0, 1, 2];
const NO_POSITION = { note: '', member: '' };

/** The partitions that a heartbeat lists. */
export interface Listing {
  readonly epoch: number;
  readonly partitions: readonly number[];
}

/** The causes for which the coordinator may remove a member. */
export interface Causes {
  /** It has stopped, or a request to join or leave may be on its way. */
  isUnsure: boolean;
  /** It has a short rebalance timeout. */
  readonly isImpatient: boolean;
  /** This is no cause, but decides the assignment. */
  readonly asksForRange: boolean;
  /** The last listing that it has sent. A heartbeat that arrives with another listing was delayed. */
  listing: Listing;
  /** Whether it has been silent for a session, by the fastest clock of a node. */
  isSilent(): boolean;
}

export class AssignedOracle {
  readonly invariant: Invariant;
  readonly #partitions = PARTITIONS.map(() => ({ saves: [NO_POSITION], acked: 0 }));
  /** For each commit, by its note: the member, and the note of the position at which it has taken the partition. */
  readonly #commits = new Map<string, { readonly member: string; readonly taken: string }>();
  readonly #causes = new Map<string, Causes>();
  /** The members that have had to release a partition. */
  readonly #revoked = new Set<string>();
  /** For each member, the partitions that it had when a delayed heartbeat omitted them. */
  readonly #omitted = new Map<string, Set<number>>();
  /** The members that have reported a lost partition because of a delayed heartbeat. */
  readonly #misreported = new Set<string>();
  readonly #applied = new Set<string>();
  #rows: readonly GroupPartition[] = [];
  #subscriptions = new Map<string, string>();
  #assignedEpoch = 0;

  constructor() {
    this.invariant = {
      coordinated: ({ id }, step) => {
        const key = `${id} ${step.index} ${step.at}`;
        if (!this.#applied.has(key)) this.#onCommand(step);
        this.#applied.add(key);
      },
      beating: (request) => this.#onHeartbeat(request),
    };
  }

  add(member: string, causes: Causes): void {
    this.#causes.set(ASSIGNED_PREFIX + member, causes);
    this.#omitted.set(ASSIGNED_PREFIX + member, new Set());
  }

  /** @returns the note that identifies a commit in the log. */
  beginCommit(member: string, taken: string): string {
    const note = `${member} ${this.#commits.size}`;
    this.#commits.set(note, { member, taken });
    return note;
  }

  /** Whether the log shows that a member has not owned a partition without a break since this epoch. */
  hasLost(member: string, epoch: number, partition: number): boolean {
    const row = rowAt(this.#rows, partition);
    return row?.owner !== ASSIGNED_PREFIX + member || row.grant >= epoch;
  }

  isSaved(partition: number, note: string): boolean {
    return this.#partitions[partition]!.saves.some((save) => save.note === note);
  }

  onCommitted(partition: number, note: string): void {
    const state = this.#partitions[partition]!;
    const at = state.saves.findIndex((save) => save.note === note);
    must(at > 0, `the acknowledged commit ${note} is not in the log`);
    state.acked = Math.max(state.acked, at);
  }

  /** @returns the check of the response. */
  beginPositionRead(partition: number): (note: string) => void {
    const { saves, acked } = this.#partitions[partition]!;
    return (note) =>
      must(
        saves.slice(acked).some((save) => save.note === note),
        `the position "${note}" is stale`,
      );
  }

  /** A delayed heartbeat can list a partition that was released since, or release one that the member lists later. */
  #onHeartbeat({ group, member, generation: epoch, owned }: Heartbeat): void {
    if (group !== GROUP || owned === null || epoch <= 0) return;
    const id = ASSIGNED_PREFIX + member;
    const [{ listing }, omitted] = [this.#causes.get(id)!, this.#omitted.get(id)!];
    const listed = owned.map(({ partition }) => partition);
    const isDelayed = epoch !== listing.epoch || `${listed}` !== `${listing.partitions}`;
    for (const partition of listing.partitions) if (!listed.includes(partition)) omitted.add(partition);
    const lost = listed.filter((partition) => this.hasLost(member, epoch, partition));
    if (lost.some((partition) => isDelayed || omitted.has(partition))) this.#misreported.add(id);
  }

  #onCommand({ command: bytes, machine }: CoordinatorStep): void {
    const [command, group] = [decodeCommand(bytes), machine.group(GROUP)];
    // The workload `kafka` may set a short expiry.
    if (command.kind === 'expire' && command.groups.some(({ name }) => name === GROUP) && group === undefined)
      for (const { saves } of this.#partitions) saves.push(NO_POSITION);
    if (!('group' in command) || command.group !== GROUP) return;
    const rows = group === undefined ? [] : rowsOf(group);
    const subscriptions = new Map(Array.from(group?.consumers ?? [], ([id, { topics }]) => [id, `${topics}`]));
    for (const [id, topics] of this.#subscriptions) {
      must((subscriptions.get(id) ?? topics) === topics, `the subscription of ${id} has changed`);
      if (!subscriptions.has(id)) this.#onRemoval(id);
    }
    if (command.kind === 'assign' && command.epoch === group?.epoch) {
      const targetsOf = (all: typeof rows) => `${PARTITIONS.map((at) => rowAt(all, at)?.wanted)}`;
      const isSame = targetsOf(rows) === targetsOf(this.#rows);
      must(isSame || this.#assignedEpoch !== group.epoch, 'partitions have moved, and the members are the same');
      this.#assignedEpoch = group.epoch;
      this.#expectRangesIfAsked(group, rows);
    }
    for (const { partition, owner, wanted, position } of rows) {
      if (owner !== undefined && owner !== wanted) this.#revoked.add(owner);
      if (position !== undefined) this.#onPosition(partition, position.note);
    }
    this.#rows = rows;
    this.#subscriptions = subscriptions;
  }

  #expectRangesIfAsked({ consumers }: Group, rows: readonly GroupPartition[]): void {
    const causes = Array.from(consumers.keys(), (id) => this.#causes.get(id)!);
    if (!causes.some(({ asksForRange, isUnsure }) => asksForRange && !isUnsure)) return;
    const readers = [...consumers.values()].filter(({ topics }) => topics.length > 0);
    const order = readers.map(({ id, instance }) => (instance === '' ? `2 ${id}` : `1 ${instance} ${id}`)).sort();
    const expected = PARTITIONS.map((at) => order[Math.min(at, Math.floor((at * order.length) / PARTITIONS.length))]);
    const areRanges = PARTITIONS.every((at) => expected[at]?.split(' ').at(-1) === rowAt(rows, at)?.wanted);
    must(areRanges, 'a member has asked for range, and the assignment differs');
  }

  #onPosition(partition: number, note: string): void {
    const { saves } = this.#partitions[partition]!;
    if (saves.at(-1)!.note === note) return;
    const { member, taken } = this.#commits.get(note)!;
    const rival = saves
      .slice(saves.findLastIndex((save) => save.note === taken) + 1)
      .find((save) => save.member !== member);
    must(rival === undefined, `partition ${partition} has two owners: the commit ${note} follows ${rival?.note}`);
    saves.push({ note, member });
  }

  #onRemoval(id: string): void {
    const { isUnsure, isImpatient, isSilent } = this.#causes.get(id)!;
    const hasCause = isUnsure || isSilent() || (isImpatient && this.#revoked.has(id)) || this.#misreported.has(id);
    must(hasCause, `${id} was removed without a cause`);
    this.#misreported.delete(id);
    this.#omitted.get(id)!.clear();
  }
}

function rowAt(rows: readonly GroupPartition[], partition: number): GroupPartition | undefined {
  return rows.find((row) => row.partition === partition);
}
