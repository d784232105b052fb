/**
 * The state of the cluster as the invariants see it: each replica, and each group as the sum of its replicas. The
 * events of the observer (test/sim/world/observer.ts) update it.
 */

import { CATALOG_GROUP, Catalog } from '../../../src/machines/catalog/catalog.ts';
import type { CompactionRun } from '../../../src/partition/compactor.ts';
import type { CompactionOutcome, ReadIndexOutcome } from '../../../src/partition/index.ts';
import type { Partition } from '../../../src/partition/partition.ts';
import { PartitionState } from '../../../src/partition/state/partition-state.ts';
import type { ProducerTable } from '../../../src/partition/state/producer-table.ts';
import type { InstallSnapshot, Membership, Message } from '../../../src/raft/index.ts';
import type { RaftState } from '../../../src/raft/state.ts';
import type { ChainSum, EntryHeader, HardState, LogEntry, Snapshot } from '../../../storage/index.ts';
import { sameChain } from '../../../storage/index.ts';
import { atOnce, encodeState } from '../../partition/support/state-bytes.ts';
import type { AnsweredAppend, CoordinatorStep, Observed, ObserverEvents, QueueStep } from '../world/observer.ts';

export interface ReplicaView {
  readonly node: string;
  /**
   * The log since its last opening. It stays readable after the process has ended, and what was durable then still is.
   */
  observed: Observed;
  /** The last durable entry. */
  durableIndex: number;
  /** The durable hard state. */
  hardState: HardState;
  /** The commit index in this process. */
  commit: number;
  /** The highest log start that this process has applied, or 0 before the first entry. */
  appliedLogStart: number;
  isQuiescent: boolean;
  /** The current membership; undefined between the opening of the log and the creation of the core. */
  membership: Membership | undefined;
  /** The live state of the core, for reports. */
  core: Readonly<RaftState> | undefined;
  /** The producer table of this replica. */
  producers: ProducerTable | undefined;
  /** The operator has asked this process to accept the end of the log. */
  isEndAccepted?: true;
}

/** A forged entry that a replica receives instead of the true one. */
interface Forgery {
  readonly index: number;
  readonly chain: ChainSum;
  /** Whether the entry is in the log. */
  isInLog: boolean;
}

export interface GroupView {
  readonly id: number;
  readonly replicas: Map<string, ReplicaView>;
  /** Replicas whose disk a fault has damaged or removed, as their process last knew them. */
  readonly damaged: Set<ReplicaView>;
  /** The highest commit index of any replica, and the term of that entry. */
  commit: number;
  commitTerm: number;
  /** The term of each committed entry. */
  readonly committedTerms: Map<number, number>;
}

/** A broken safety promise. It ends the run. */
export class Violation extends Error {
  override readonly name = 'Violation';
}

/** One rule. Its methods are called after the view was updated, and throw a Violation. */
export interface Invariant {
  opened?(group: GroupView, replica: ReplicaView, before: ReplicaView | undefined): void;
  coreCreated?(group: GroupView, replica: ReplicaView, state: Readonly<RaftState>): void;
  /** A log is about to be removed, because its group was deleted or moved. */
  removing?(node: string, groupId: number): void;
  /** The log was removed durably. */
  removed?(node: string, groupId: number): void;
  appended?(group: GroupView, replica: ReplicaView, entries: readonly LogEntry[]): void;
  truncating?(group: GroupView, replica: ReplicaView, from: number): void;
  /** Everything up to this entry is durable. */
  flushed?(group: GroupView, replica: ReplicaView, at: { readonly term: number; readonly index: number }): void;
  hardStateSaved?(group: GroupView, replica: ReplicaView, before: HardState): void;
  savingSnapshot?(group: GroupView, replica: ReplicaView, snapshot: Snapshot, encodedAt: number | undefined): void;
  trimming?(group: GroupView, replica: ReplicaView, firstIndexToKeep: number): void;
  /** @param commitBefore The commit index before this step. */
  stepped?(group: GroupView, replica: ReplicaView, state: Readonly<RaftState>, commitBefore: number): void;
  /** A message without entries is about to be sent. */
  sending?(group: GroupView, replica: ReplicaView, message: Message): void;
  /** Called for each rise of the group's commit index. */
  committed?(group: GroupView, replica: ReplicaView, state: Readonly<RaftState>): void;
  applied?(group: GroupView, header: EntryHeader, state: PartitionState): void;
  coordinated?(group: GroupView, step: CoordinatorStep): void;
  syncing?(...request: Parameters<ObserverEvents['syncing']>): void;
  beating?(...request: Parameters<ObserverEvents['beating']>): void;
  dispatching?(...dispatch: Parameters<ObserverEvents['dispatching']>): void;
  jobsUnread?(offsets: readonly number[]): void;
  timeRead?(node: string, nowMs: number): void;
  queued?(group: GroupView, step: QueueStep): void;
  /** A snapshot replaced the log; `replica` is in the state before. */
  installed?(group: GroupView, replica: ReplicaView, at: { readonly index: number }): void;
  /** A producer gets its response. */
  answered?(group: GroupView, append: AnsweredAppend): void;
  /** @param committed The commit index of the group when the read began. */
  readAnswered?(group: GroupView, node: string, outcome: ReadIndexOutcome, committed: number): void;
  /** A snapshot is offered to a follower. */
  offering?(group: GroupView, replica: ReplicaView, message: InstallSnapshot): void;
  /** A compaction pass is about to rewrite a batch with only the `kept` bytes. */
  thinning?(group: GroupView, replica: ReplicaView, entry: LogEntry, kept: Uint8Array, pass: CompactionRun): void;
}

type Rules = { readonly [H in keyof Invariant]-?: readonly NonNullable<Invariant[H]>[] };

function rulesOf(invariants: readonly Invariant[]): Rules {
  const all = <H extends keyof Rules>(kind: H): NonNullable<Invariant[H]>[] =>
    invariants.flatMap((invariant) => invariant[kind] ?? []);
  return {
    opened: all('opened'),
    coreCreated: all('coreCreated'),
    removing: all('removing'),
    removed: all('removed'),
    appended: all('appended'),
    truncating: all('truncating'),
    flushed: all('flushed'),
    hardStateSaved: all('hardStateSaved'),
    savingSnapshot: all('savingSnapshot'),
    trimming: all('trimming'),
    stepped: all('stepped'),
    sending: all('sending'),
    committed: all('committed'),
    applied: all('applied'),
    coordinated: all('coordinated'),
    syncing: all('syncing'),
    beating: all('beating'),
    dispatching: all('dispatching'),
    jobsUnread: all('jobsUnread'),
    timeRead: all('timeRead'),
    queued: all('queued'),
    installed: all('installed'),
    answered: all('answered'),
    readAnswered: all('readAnswered'),
    offering: all('offering'),
    thinning: all('thinning'),
  };
}

/** Compaction passes and their outcomes. */
interface CompactionCount {
  begun: number;
  ended: number;
  /** Passes that removed records. */
  rewritten: number;
  givenUp: number;
  /** Segments that were rewritten to repair an entry that the peers have compacted. */
  rewrittenForRepair: number;
}

export class View implements ObserverEvents {
  readonly groups: Map<number, GroupView> = new Map();
  /** Groups that may be reduced to two replicas at any moment, so that no fault may cost them one. */
  readonly reducedGroups: Set<number> = new Set();
  /** The state of the catalog on the replica that has applied most of it. */
  #catalog: PartitionState | undefined;
  /** A copy of that state, with the index at which it was made. */
  #decoded: { readonly state?: PartitionState; readonly index?: number; readonly catalog: Catalog } = {
    catalog: new Catalog(),
  };
  /** The methods to call for each event, because most invariants need only one or two kinds. */
  readonly #rules: Rules;
  readonly #onViolation: (error: unknown) => void;
  readonly #deleted = new Set<number>();
  /** The number of events. */
  checks = 0;
  /** The number of logs that were replaced by a snapshot. */
  installs = 0;
  /** How often a replica became quiescent. */
  quiescences = 0;
  /** The number of segments that were packed. */
  packed = 0;
  readonly compaction: CompactionCount = { begun: 0, ended: 0, rewritten: 0, givenUp: 0, rewrittenForRepair: 0 };
  /** Forged entries by node and group, until that log is rebuilt. The invariants ignore exactly these entries. */
  readonly #forgeries = new Map<string, Forgery>();
  readonly #everForged = new Set<string>();
  readonly forgeries: { taken: number; rebuilt: number } = { taken: 0, rebuilt: 0 };
  onForgedEntry: (node: string) => void = () => undefined;
  /** Called for each partition that is opened on a node. */
  onPartition: (node: string, partition: Partition) => void = () => undefined;

  /** @param onViolation Receives broken rules. They are not thrown, because the observed code would catch them. */
  constructor(invariants: readonly Invariant[], onViolation: (error: unknown) => void) {
    this.#rules = rulesOf(invariants);
    this.#onViolation = onViolation;
  }

  /** The catalog after the last applied command. */
  get catalog(): Catalog {
    const state = this.#catalog;
    if (state !== undefined && (state !== this.#decoded.state || state.appliedIndex !== this.#decoded.index)) {
      const catalog = new Catalog();
      atOnce(new PartitionState(catalog).decode(encodeState(state))).restoreMachine?.();
      this.#decoded = { state, index: state.appliedIndex, catalog };
    }
    return this.#decoded.catalog;
  }

  /** The machine was removed with everything that was durable on it. */
  forget(node: string): void {
    for (const { replicas, damaged } of this.groups.values()) {
      const replica = replicas.get(node);
      if (replica !== undefined) damaged.add(replica);
      replicas.delete(node);
    }
  }

  /** Like forget(), for one log. */
  lose(node: string, groupId: number): void {
    this.groups.get(groupId)?.replicas.delete(node);
  }

  /** A forged entry is about to reach this replica. */
  expectForgery(node: string, groupId: number, { index, chain }: EntryHeader): void {
    this.#forgeries.set(`${node}/${groupId}`, { index, chain, isInLog: false });
  }

  /** Whether the log holds a forged entry. */
  hasForgedEntry(node: string, groupId: number): boolean {
    return this.#forgeries.get(`${node}/${groupId}`)?.isInLog === true;
  }

  /** Whether the log ever held one: a snapshot may replace a log that is being discarded for it. */
  hadForgedEntry(node: string, groupId: number): boolean {
    return this.#everForged.has(`${node}/${groupId}`);
  }

  #isForged(node: string | undefined, groupId: number, { index, chain }: EntryHeader): boolean {
    const forgery = this.#forgeries.get(`${node}/${groupId}`);
    return forgery !== undefined && forgery.index === index && sameChain(forgery.chain, chain);
  }

  #forgedEntryAppended(node: string, groupId: number): void {
    this.#forgeries.get(`${node}/${groupId}`)!.isInLog = true;
    this.#everForged.add(`${node}/${groupId}`);
    this.forgeries.taken += 1;
    this.onForgedEntry(node);
  }

  /** Called when entries have left the log. */
  #dropForgery(node: string, groupId: number, hasLost: (index: number) => boolean): void {
    const forgery = this.#forgeries.get(`${node}/${groupId}`);
    if (forgery !== undefined && hasLost(forgery.index)) this.#forgeries.delete(`${node}/${groupId}`);
  }

  opened(observed: Observed): void {
    const group = this.#group(observed.group);
    const before = group.replicas.get(observed.node);
    const { log } = observed;
    const replica: ReplicaView = {
      node: observed.node,
      observed,
      durableIndex: log.lastIndex,
      hardState: log.hardState,
      commit: 0,
      appliedLogStart: 0,
      isQuiescent: false,
      membership: undefined,
      core: undefined,
      producers: undefined,
    };
    group.replicas.set(observed.node, replica);
    // A discarded log may reappear if its removal was not durable.
    this.#dropForgery(observed.node, group.id, (index) => index > log.lastIndex);
    this.#check(this.#rules.opened, group, replica, before);
  }

  appended(observed: Observed, entries: readonly LogEntry[]): void {
    const [group, replica] = this.#find(observed);
    if (replica === undefined) return;
    const { node } = observed;
    const sound = entries.filter(({ header }) => !this.#isForged(node, group.id, header));
    if (sound.length < entries.length) this.#forgedEntryAppended(node, group.id);
    if (sound.length > 0) this.#check(this.#rules.appended, group, replica, sound);
  }

  truncating(observed: Observed, from: number): void {
    const [group, replica] = this.#find(observed);
    if (replica === undefined) return;
    this.#check(this.#rules.truncating, group, replica, from);
    this.#dropForgery(observed.node, group.id, (index) => index >= from);
    replica.durableIndex = Math.min(replica.durableIndex, from - 1);
  }

  removed(node: string, groupId: number): void {
    this.#check(this.#rules.removed, node, groupId);
  }

  /** A deletion is committed before any log is removed. */
  removing(node: string, groupId: number): void {
    this.#check(this.#rules.removing, node, groupId);
    // Otherwise the group has moved. The catalog is never deleted: a node that has not joined yet removes only an
    // unfinished one.
    if (!this.catalog.isDeleted(groupId)) {
      this.lose(node, groupId);
      return;
    }
    this.groups.delete(groupId);
    this.#deleted.add(groupId);
  }

  flushed(observed: Observed, at: { readonly term: number; readonly index: number }): void {
    const [group, replica] = this.#find(observed);
    if (replica === undefined || observed.log.termAt(at.index) !== at.term) return;
    replica.durableIndex = Math.max(replica.durableIndex, at.index);
    this.#check(this.#rules.flushed, group, replica, at);
  }

  hardStateSaved(observed: Observed, hardState: HardState): void {
    const [group, replica] = this.#find(observed);
    if (replica === undefined) return;
    const before = replica.hardState;
    replica.hardState = hardState;
    this.#check(this.#rules.hardStateSaved, group, replica, before);
  }

  installed(observed: Observed, at: { readonly index: number }): void {
    this.installs += 1;
    const [group, replica] = this.#find(observed);
    if (replica === undefined) return;
    this.#check(this.#rules.installed, group, replica, at);
    this.#dropForgery(observed.node, group.id, () => true);
    replica.durableIndex = Math.max(observed.log.base.index, at.index);
  }

  savingSnapshot(observed: Observed, snapshot: Snapshot, encodedAt: number | undefined): void {
    const [group, replica] = this.#find(observed);
    if (replica !== undefined) this.#check(this.#rules.savingSnapshot, group, replica, snapshot, encodedAt);
  }

  trimming(observed: Observed, firstIndexToKeep: number): void {
    const [group, replica] = this.#find(observed);
    if (replica !== undefined) this.#check(this.#rules.trimming, group, replica, firstIndexToKeep);
  }

  coreCreated(observed: Observed, state: Readonly<RaftState>): void {
    const [group, replica] = this.#find(observed);
    if (replica === undefined) return;
    replica.membership = state.memberships.effective;
    replica.core = state;
    this.#check(this.#rules.coreCreated, group, replica, state);
  }

  stepped(observed: Observed, state: Readonly<RaftState>): void {
    const [group, replica] = this.#find(observed);
    if (replica === undefined) return;
    if (state.isQuiescent && !replica.isQuiescent) this.quiescences += 1;
    replica.isQuiescent = state.isQuiescent;
    const commitBefore = replica.commit;
    replica.commit = state.commit;
    this.#check(this.#rules.stepped, group, replica, state, commitBefore);
    replica.membership = state.memberships.effective;
    replica.core = state;
    if (state.commit <= group.commit) return;
    for (let index = group.commit + 1; index <= state.commit; index += 1) {
      const term = state.log.termAt(index);
      if (term !== undefined) group.committedTerms.set(index, term);
    }
    group.commit = state.commit;
    group.commitTerm = state.log.termAt(state.commit) ?? group.commitTerm;
    this.#check(this.#rules.committed, group, replica, state);
  }

  sending(observed: Observed, message: Message): void {
    const [group, replica] = this.#find(observed);
    if (replica !== undefined) this.#check(this.#rules.sending, group, replica, message);
  }

  applied(node: string | undefined, groupId: number, header: EntryHeader, state: PartitionState): void {
    if (this.#deleted.has(groupId) || this.#isForged(node, groupId, header)) return;
    const group = this.#group(groupId);
    const replica = node === undefined ? undefined : group.replicas.get(node);
    // A snapshot may apply older entries again, to a separate state.
    if (replica !== undefined) replica.appliedLogStart = Math.max(replica.appliedLogStart, state.logStart);
    const isAhead = state.appliedIndex >= (this.#catalog?.appliedIndex ?? 0);
    if (groupId === CATALOG_GROUP && isAhead) this.#catalog = state;
    this.#check(this.#rules.applied, group, header, state);
  }

  coordinated(groupId: number, step: CoordinatorStep): void {
    this.#check(this.#rules.coordinated, this.#group(groupId), step);
  }

  syncing(...request: Parameters<ObserverEvents['syncing']>): void {
    this.#check(this.#rules.syncing, ...request);
  }

  beating(...request: Parameters<ObserverEvents['beating']>): void {
    this.#check(this.#rules.beating, ...request);
  }

  dispatching(...dispatch: Parameters<ObserverEvents['dispatching']>): void {
    for (const rule of this.#rules.dispatching) rule(...dispatch);
  }

  jobsUnread(offsets: readonly number[]): void {
    for (const rule of this.#rules.jobsUnread) rule(offsets);
  }

  timeRead(node: string, nowMs: number): void {
    for (const rule of this.#rules.timeRead) rule(node, nowMs);
  }

  queued(groupId: number, step: QueueStep): void {
    this.#check(this.#rules.queued, this.#group(groupId), step);
  }

  partitionOpened(node: string | undefined, partition: Partition): void {
    if (node !== undefined) this.onPartition(node, partition);
  }

  remembered(node: string | undefined, groupId: number, producers: ProducerTable): void {
    const replica = node === undefined ? undefined : this.groups.get(groupId)?.replicas.get(node);
    if (replica !== undefined) replica.producers = producers;
  }

  answered(groupId: number, append: AnsweredAppend): void {
    const group = this.groups.get(groupId);
    if (group !== undefined) this.#check(this.#rules.answered, group, append);
  }

  readRequested(node: string | undefined, groupId: number): (outcome: ReadIndexOutcome) => void {
    const group = this.groups.get(groupId);
    const committed = group?.commit ?? 0;
    return (outcome) => {
      if (group === undefined || node === undefined || this.#deleted.has(groupId)) return;
      this.#check(this.#rules.readAnswered, group, node, outcome, committed);
    };
  }

  compacting(): (outcome: CompactionOutcome) => void {
    const { compaction } = this;
    compaction.begun += 1;
    return (outcome) => {
      compaction.ended += 1;
      if (outcome.kind === 'given-up') compaction.givenUp += 1;
      if (outcome.kind === 'done' && outcome.segmentsRewritten > 0) compaction.rewritten += 1;
    };
  }

  thinning(observed: Observed, entry: LogEntry, kept: Uint8Array, pass: CompactionRun): void {
    const [group, replica] = this.#find(observed);
    if (replica !== undefined) this.#check(this.#rules.thinning, group, replica, entry, kept, pass);
  }

  rewritingForRepair(): void {
    this.compaction.rewrittenForRepair += 1;
  }

  packing(): void {
    this.packed += 1;
  }

  offering(observed: Observed, message: InstallSnapshot): void {
    const [group, replica] = this.#find(observed);
    if (replica !== undefined) this.#check(this.#rules.offering, group, replica, message);
  }

  #check<A extends readonly unknown[]>(rules: readonly ((...happened: A) => void)[], ...happened: A): void {
    this.checks += 1;
    for (const rule of rules) {
      try {
        rule(...happened);
      } catch (error) {
        this.#onViolation(error);
      }
    }
  }

  #group(id: number): GroupView {
    let group = this.groups.get(id);
    if (group === undefined) {
      group = { id, replicas: new Map(), damaged: new Set(), commit: 0, commitTerm: 0, committedTerms: new Map() };
      if (!this.#deleted.has(id)) this.groups.set(id, group);
    }
    return group;
  }

  /** The replica is undefined for events of an ended process or a removed disk. */
  #find(observed: Observed): [GroupView, ReplicaView | undefined] {
    const group = this.#group(observed.group);
    const replica = group.replicas.get(observed.node);
    return [group, replica?.observed === observed ? replica : undefined];
  }
}
