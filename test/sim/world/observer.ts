/**
 * Reports what every replica of a run does: what its log accepts, truncates and flushes, the state of its Raft core,
 * and what it applies. It wraps methods of the production classes, so production code has no hooks for tests, and it
 * changes nothing. The methods are wrapped once for the life of the test process and call straight through between
 * runs: wrapping them for each run would discard the compiled code that uses them.
 */

import { Requests } from '../../../src/client/connection/requests.ts';
import { ClusterClock } from '../../../src/cluster/index.ts';
import { Groups } from '../../../src/features/groups/groups.ts';
import { AssignedMembers } from '../../../src/features/groups/kafka-consumer/consumer-members.ts';
import type { KafkaGroupRequest } from '../../../src/features/groups/kafka-requests.ts';
import { Coordinator } from '../../../src/features/groups/machine/coordinator.ts';
import type { GroupConsumer, GroupPartition } from '../../../src/features/groups/machine/types.ts';
import { Dispatcher } from '../../../src/features/queues/leader/dispatch/dispatcher.ts';
import { RangeReader } from '../../../src/features/queues/leader/dispatch/range-reader.ts';
import { offsetsOf } from '../../../src/features/queues/machine/offset-set.ts';
import type { Queue } from '../../../src/features/queues/machine/queue.ts';
import { Queues } from '../../../src/features/queues/machine/queues.ts';
import { type CompactionRun, Compactor } from '../../../src/partition/compactor.ts';
import type { AppendOutcome, CompactionOutcome, ReadIndexOutcome } from '../../../src/partition/index.ts';
import { Partition } from '../../../src/partition/partition.ts';
import { Replicator } from '../../../src/partition/replication/replicator.ts';
import { PartitionState } from '../../../src/partition/state/partition-state.ts';
import { ProducerTable } from '../../../src/partition/state/producer-table.ts';
import type { FieldsOf } from '../../../src/protocol/index.ts';
import { type InstallSnapshot, type Message, Raft } from '../../../src/raft/index.ts';
import type { RaftState } from '../../../src/raft/state.ts';
import {
  DataDirectory,
  type EntryHeader,
  type HardState,
  Log,
  type LogEntry,
  type ProducerTuple,
  type Snapshot,
} from '../../../storage/index.ts';
import { Segments } from '../../../storage/log/segments.ts';

/** The replica of a group in one process of a node. */
export interface Observed {
  readonly node: string;
  readonly group: number;
  readonly log: Log;
}

export interface ObserverEvents {
  /** The log was opened: its content is durable. */
  opened(replica: Observed): void;
  appended(replica: Observed, entries: readonly LogEntry[]): void;
  /** Entries from this index on are about to be removed. */
  truncating(replica: Observed, from: number): void;
  flushed(replica: Observed, at: { readonly term: number; readonly index: number }): void;
  hardStateSaved(replica: Observed, hardState: HardState): void;
  /** A log is about to be removed. */
  removing(node: string, group: number): void;
  /** The log was removed, and the removal is durable. */
  removed(node: string, group: number): void;
  /** A snapshot replaced the log, which now begins after this entry. */
  installed(replica: Observed, at: { readonly term: number; readonly index: number }): void;
  /**
   * A snapshot is about to be saved. `encodedAt`: the applied index when its state was frozen; undefined for a received
   * one.
   */
  savingSnapshot(replica: Observed, snapshot: Snapshot, encodedAt: number | undefined): void;
  /** Entries below this index are about to be trimmed. */
  trimming(replica: Observed, firstIndexToKeep: number): void;
  /** A Raft core was created from its log and has processed nothing yet. */
  coreCreated(replica: Observed, state: Readonly<RaftState>): void;
  /** The state of this core may have changed. */
  stepped(replica: Observed, state: Readonly<RaftState>): void;
  /** A message without entries is about to be sent. */
  sending(replica: Observed, message: Message): void;
  applied(node: string | undefined, group: number, header: EntryHeader, state: PartitionState): void;
  /** A replica of the coordinator has applied a command. */
  coordinated(group: number, applied: CoordinatorStep): void;
  /** A consumer issues a request to join or stay, or a node begins to handle it. */
  syncing(side: 'client' | 'node', fields: FieldsOf<'syncConsumer'>): void;
  /** A heartbeat of Kafka's consumer protocol has reached a coordinator. */
  beating(request: Heartbeat): void;
  /** A replica has applied a command of its work queues, or a trim. */
  queued(group: number, applied: QueueStep): void;
  /**
   * The leader of a queue begins to choose jobs for a worker.
   * @param onEnd Registers a function that gets the grant of their lease, unless the process ends before.
   */
  dispatching(dispatch: BegunDispatch, onEnd: (ended: (grant: number | undefined) => void) => void): void;
  /** The leader of a queue could not read these jobs, although its response had room. */
  jobsUnread(offsets: readonly number[]): void;
  /** A node has read its wall clock, as corrected by those of its peers. */
  timeRead(node: string, nowMs: number): void;
  /** A partition was opened in this process. */
  partitionOpened(node: string | undefined, partition: Partition): void;
  /** An entry was appended; `producers` is what de-duplication on this node uses. */
  remembered(node: string | undefined, group: number, producers: ProducerTable): void;
  /** A producer is about to get its response. */
  answered(group: number, append: AnsweredAppend): void;
  /** A leader gets a request for its read index. The returned function receives the result. */
  readRequested(node: string | undefined, group: number): (outcome: ReadIndexOutcome) => void;
  /** A compaction pass begins. The returned function receives its outcome, unless the process ends before. */
  compacting(): (outcome: CompactionOutcome) => void;
  /** A compaction pass is about to rewrite a batch with only the `kept` bytes. */
  thinning(replica: Observed, entry: LogEntry, kept: Uint8Array, pass: CompactionRun): void;
  /** A segment is about to be rewritten to repair an entry that the peers have compacted. */
  rewritingForRepair(): void;
  /** A packed copy is about to replace its segment. */
  packing(): void;
  /** A snapshot is about to be offered to a follower, with its membership. */
  offering(replica: Observed, message: InstallSnapshot): void;
}

export type Heartbeat = Extract<KafkaGroupRequest, { readonly kind: 'beat' }>;

export interface BegunDispatch {
  /** Identifies the leader of one queue in one partition. */
  readonly dispatcher: object;
  readonly queue: string;
  readonly worker: string;
}

export interface AnsweredAppend {
  readonly producer: ProducerTuple | undefined;
  readonly recordCount: number;
  /** The producer asked to be fenced unless the log has the batch. */
  readonly isFence: boolean;
  readonly outcome: AppendOutcome;
}

/** What a command changed in a replica of the coordinator. */
export interface CoordinatorStep {
  /** The index of the entry, which can hold several commands. */
  readonly index: number;
  /** Position in the entry. */
  readonly at: number;
  readonly command: Uint8Array;
  readonly machine: Coordinator;
  readonly before: CoordinatorRows;
}

/** What a command or a trim changed in a replica of the work queues of a partition. */
export interface QueueStep {
  /** The index of the entry, which can hold several commands. */
  readonly index: number;
  /** Position in the entry. */
  readonly at: number;
  /** The offset after the last record that precedes the entry. */
  readonly tail: number;
  /** The append time of the entry. */
  readonly timeMs: number;
  readonly change: Uint8Array | { readonly logStart: number };
  readonly machine: Queues;
  /** By name. */
  readonly before: ReadonlyMap<string, Queue>;
}

/** Consumers and partitions of all groups, by name. */
export interface CoordinatorRows {
  /** By group and id. */
  readonly consumers: ReadonlyMap<string, GroupConsumer>;
  /** By group, topic id and partition. */
  readonly partitions: ReadonlyMap<string, GroupPartition>;
}

export function rowsOf(machine: Coordinator): CoordinatorRows {
  const consumers = new Map<string, GroupConsumer>();
  const partitions = new Map<string, GroupPartition>();
  for (const group of machine.groups()) {
    for (const consumer of group.consumers.values()) consumers.set(`${group.name} ${consumer.id}`, consumer);
    for (const [topicId, rows] of group.topics) {
      for (const [partition, row] of rows) partitions.set(`${group.name} ${topicId}/${partition}`, row);
    }
  }
  return { consumers, partitions };
}

/** The listeners of the current run. */
class Watch {
  readonly #currentEvents: () => ObserverEvents;
  readonly currentNode: () => string | undefined;
  readonly replicas = new WeakMap<Log, Observed>();
  readonly cores = new WeakMap<Raft, Observed>();
  /** The applied index of a frozen state, by its encoded bytes. */
  readonly encodedAt = new WeakMap<object, number>();
  /** The latest compaction pass of each node. A node runs one pass at a time. */
  readonly passes = new Map<string | undefined, CompactionRun>();
  /** The log whose Raft core is being created: termRuns() is called just before. */
  making: Log | undefined;
  /** The group whose entry is being applied, and how many of its commands are. */
  applying = { group: 0, index: 0, tail: 0, timeMs: 0, commands: 0 };
  /** The replica whose core ran last. Its messages are sent in the same tick, before any other core runs. */
  driven: Observed | undefined;

  constructor(currentEvents: () => ObserverEvents, currentNode: () => string | undefined) {
    this.#currentEvents = currentEvents;
    this.currentNode = currentNode;
  }

  get events(): ObserverEvents {
    return this.#currentEvents();
  }
}

let watch: Watch | undefined;
let isWrapped = false;

/** Reports everything while `work` runs. `events` returns the listener of the cluster whose event is running. */
export function observed<T>(events: () => ObserverEvents, currentNode: () => string | undefined, work: () => T): T {
  if (!isWrapped) wrapAll();
  watch = new Watch(events, currentNode);
  try {
    return work();
  } finally {
    watch = undefined;
  }
}

function wrapAll(): void {
  isWrapped = true;
  wrapDataDirectory();
  wrapWrites();
  wrapSnapshots();
  wrapRaft();
  wrapPartition();
  wrapCompaction();
  wrapRequests();
  wrapConsumers();
  wrapDispatcher();
  wrapClock();
}

function wrapDataDirectory(): void {
  wrap(
    DataDirectory.prototype,
    'openLog',
    (openLog) =>
      async function (this: DataDirectory, groupId, options) {
        const mine = watch;
        if (mine === undefined) return openLog.call(this, groupId, options);
        let replica: Observed | undefined;
        const log = await openLog.call(this, groupId, {
          ...options,
          onFlushed: (at) => {
            if (replica !== undefined) mine.events.flushed(replica, at);
            options.onFlushed(at);
          },
        });
        replica = { node: this.nodeId, group: groupId, log };
        mine.replicas.set(log, replica);
        mine.events.opened(replica);
        return log;
      },
  );
  wrap(
    DataDirectory.prototype,
    'removeLog',
    (remove) =>
      function (this: DataDirectory, groupId, isStopping) {
        const mine = watch;
        mine?.events.removing(this.nodeId, groupId);
        const removal = remove.call(this, groupId, isStopping);
        // Not awaited, so that the caller is not delayed. The caller handles a failure.
        removal.then(
          () => mine?.events.removed(this.nodeId, groupId),
          () => undefined,
        );
        return removal;
      },
  );
}

function wrapWrites(): void {
  wrap(
    Log.prototype,
    'append',
    (append) =>
      function (this: Log, entries) {
        append.call(this, entries);
        const replica = watch?.replicas.get(this);
        if (replica !== undefined) watch?.events.appended(replica, entries);
      },
  );
  wrap(
    Log.prototype,
    'truncateSuffix',
    (truncate) =>
      function (this: Log, from) {
        const replica = watch?.replicas.get(this);
        if (replica !== undefined) watch?.events.truncating(replica, from);
        truncate.call(this, from);
      },
  );
  wrap(
    Log.prototype,
    'saveHardState',
    (save) =>
      async function (this: Log, hardState) {
        await save.call(this, hardState);
        const replica = watch?.replicas.get(this);
        if (replica !== undefined) watch?.events.hardStateSaved(replica, hardState);
      },
  );
  wrap(
    Log.prototype,
    'trimPrefix',
    (trim) =>
      async function (this: Log, firstIndexToKeep) {
        const replica = watch?.replicas.get(this);
        if (replica !== undefined) watch?.events.trimming(replica, firstIndexToKeep);
        return await trim.call(this, firstIndexToKeep);
      },
  );
}

function wrapSnapshots(): void {
  wrap(
    Log.prototype,
    'installSnapshot',
    (install) =>
      async function (this: Log, snapshot) {
        await install.call(this, snapshot);
        const replica = watch?.replicas.get(this);
        if (replica !== undefined) watch?.events.installed(replica, snapshot);
      },
  );
  wrap(
    Log.prototype,
    'saveSnapshot',
    (save) =>
      async function (this: Log, snapshot, isFreeing) {
        const replica = watch?.replicas.get(this);
        const encodedAt = watch?.encodedAt.get(snapshot.state);
        if (replica !== undefined) watch?.events.savingSnapshot(replica, snapshot, encodedAt);
        await save.call(this, snapshot, isFreeing);
      },
  );
  wrap(
    PartitionState.prototype,
    'freeze',
    (freeze) =>
      function (this: PartitionState) {
        const frozen = freeze.call(this);
        // Read now, because the state is encoded in later ticks.
        const { appliedIndex } = this;
        return {
          *encode() {
            const bytes = yield* frozen.encode();
            watch?.encodedAt.set(bytes, appliedIndex);
            return bytes;
          },
        };
      },
  );
}

function wrapRaft(): void {
  wrap(
    Log.prototype,
    'termRuns',
    (termRuns) =>
      function (this: Log) {
        if (watch !== undefined) watch.making = this;
        return termRuns.call(this);
      },
  );
  wrap(
    Raft.prototype,
    'setMayVote',
    (set) =>
      function (this: Raft, may) {
        const replica = watch?.making === undefined ? undefined : watch.replicas.get(watch.making);
        if (replica !== undefined && watch?.cores.has(this) === false) {
          watch.cores.set(this, replica);
          watch.events.coreCreated(replica, this.inspect());
        }
        set.call(this, may);
      },
  );
  wrap(
    Raft.prototype,
    'ready',
    (ready) =>
      function (this: Raft) {
        const result = ready.call(this);
        if (watch === undefined) return result;
        const replica = watch.cores.get(this);
        watch.driven = replica;
        if (replica !== undefined && result !== undefined) watch.events.stepped(replica, this.inspect());
        return result;
      },
  );
  wrap(
    Raft.prototype,
    'hardStatePersisted',
    (persisted) =>
      function (this: Raft, hardState) {
        if (watch !== undefined) watch.driven = watch.cores.get(this);
        persisted.call(this, hardState);
      },
  );
}

function wrapPartition(): void {
  wrap(
    Replicator.prototype,
    'sendMessage',
    (send) =>
      function (this: Replicator, message) {
        const driven = watch?.driven;
        if (driven?.node === message.from) watch?.events.sending(driven, message);
        send.call(this, message);
      },
  );
  wrap(
    Coordinator.prototype,
    'apply',
    (apply) =>
      function (this: Coordinator, command, at) {
        if (watch === undefined) return apply.call(this, command, at);
        const before = rowsOf(this);
        const outcome = apply.call(this, command, at);
        const { applying } = watch;
        const step = { index: at.index, at: applying.commands, command: command as Uint8Array, machine: this, before };
        applying.commands += 1;
        watch.events.coordinated(applying.group, step);
        return outcome;
      },
  );
  wrap(
    Queues.prototype,
    'apply',
    (apply) =>
      function (this: Queues, command, at) {
        return reportQueues(this, command as Uint8Array, () => apply.call(this, command, at));
      },
  );
  wrap(
    Queues.prototype,
    'trimmed',
    (trimmed) =>
      function (this: Queues, logStart) {
        reportQueues(this, { logStart }, () => trimmed.call(this, logStart));
      },
  );
  wrap(
    PartitionState.prototype,
    'apply',
    (apply) =>
      function (this: PartitionState, header, payload) {
        const { groupId: group, index, baseOffset: tail, appendTimeMs: timeMs } = header;
        if (watch !== undefined) watch.applying = { group, index, tail, timeMs, commands: 0 };
        const result = apply.call(this, header, payload);
        watch?.events.applied(watch.currentNode(), header.groupId, header, this);
        return result;
      },
  );
}

function reportQueues<T>(machine: Queues, change: QueueStep['change'], apply: () => T): T {
  if (watch === undefined) return apply();
  const before = new Map([...machine.all()].map((queue) => [queue.name, queue.copy()]));
  const outcome = apply();
  const { applying } = watch;
  const { index, tail, timeMs, commands: at } = applying;
  const step = { index, tail, timeMs, at, change, machine, before };
  applying.commands += 1;
  watch.events.queued(applying.group, step);
  return outcome;
}

function wrapCompaction(): void {
  wrap(
    Compactor.prototype,
    'run',
    (run) =>
      async function (this: Compactor, pass) {
        const onOutcome = watch?.events.compacting();
        watch?.passes.set(watch.currentNode(), pass);
        const outcome = await run.call(this, pass);
        onOutcome?.(outcome);
        return outcome;
      },
  );
  wrap(
    Log.prototype,
    'rewrite',
    (rewrite) =>
      function (this: Log, first, last, plan) {
        if (plan.supply !== undefined) watch?.events.rewritingForRepair();
        const replica = watch?.replicas.get(this);
        const pass = replica && watch?.passes.get(replica.node);
        // Only an eraser rewrites control entries.
        if (
          replica === undefined ||
          pass === undefined ||
          plan.supply !== undefined ||
          plan.keepOfControl !== undefined
        )
          return rewrite.call(this, first, last, plan);
        const keep = (entry: LogEntry): Uint8Array => {
          const kept = plan.keep(entry);
          if (kept !== entry.payload) watch?.events.thinning(replica, entry, kept, pass);
          return kept;
        };
        return rewrite.call(this, first, last, { ...plan, keep });
      },
  );
  wrap(
    Segments.prototype,
    'replaceByPacked',
    (replace) =>
      function (this: Segments, segment, sizes) {
        watch?.events.packing();
        return replace.call(this, segment, sizes);
      },
  );
}

/** Requests to partitions and their results. */
function wrapRequests(): void {
  wrap(
    Partition,
    'open',
    (open) =>
      async function (this: typeof Partition, options, world, events) {
        const mine = watch;
        const partition = await open.call(this, options, world, events);
        mine?.events.partitionOpened(mine.currentNode(), partition);
        return partition;
      },
  );
  wrap(
    Partition.prototype,
    'append',
    (append) =>
      function (this: Partition, batch, header, producer, demands, ...rest) {
        const answer = append.call(this, batch, header, producer, demands, ...rest);
        const mine = watch;
        if (mine === undefined) return answer;
        const request = { producer, recordCount: header.recordCount, isFence: demands?.isFence === true };
        void answer.then((outcome) => mine.events.answered(this.groupId, { ...request, outcome }));
        return answer;
      },
  );
  wrap(
    Partition.prototype,
    'readIndex',
    (readIndex) =>
      function (this: Partition, mayLease) {
        const onOutcome = watch?.events.readRequested(watch.currentNode(), this.groupId);
        const answer = readIndex.call(this, mayLease);
        if (onOutcome !== undefined) void answer.then(onOutcome);
        return answer;
      },
  );
  wrap(
    ProducerTable.prototype,
    'appended',
    (appended) =>
      function (this: ProducerTable, header) {
        appended.call(this, header);
        watch?.events.remembered(watch.currentNode(), header.groupId, this);
      },
  );
  wrap(
    Raft.prototype,
    'snapshotFor',
    (snapshotFor) =>
      function (this: Raft, peer, snapshot, membership) {
        const message = snapshotFor.call(this, peer, snapshot, membership);
        const replica = watch?.cores.get(this);
        if (replica !== undefined && message !== undefined) watch?.events.offering(replica, message);
        return message;
      },
  );
}

function wrapConsumers(): void {
  wrap(
    Requests.prototype,
    'run',
    (run) =>
      function (this: Requests, name, fields, options) {
        if (name === 'syncConsumer') watch?.events.syncing('client', fields as FieldsOf<'syncConsumer'>);
        return run.call(this, name, fields, options);
      },
  );
  wrap(
    Groups.prototype,
    'syncConsumer',
    (sync) =>
      function (this: Groups, fields, ...others) {
        watch?.events.syncing('node', fields);
        return sync.call(this, fields, ...others);
      },
  );
  wrap(
    AssignedMembers.prototype,
    'beat',
    (beat) =>
      function (this: AssignedMembers, request, ...others) {
        watch?.events.beating(request);
        return beat.call(this, request, ...others);
      },
  );
}

function wrapDispatcher(): void {
  wrap(
    Dispatcher.prototype,
    'dispatch',
    (dispatch) =>
      function (this: Dispatcher, worker, capacity, settings, proposedTail) {
        const listeners: ((grant: number | undefined) => void)[] = [];
        const begun = { dispatcher: this, queue: settings.name, worker: worker.id };
        watch?.events.dispatching(begun, (ended) => listeners.push(ended));
        const dispatched = dispatch.call(this, worker, capacity, settings, proposedTail);
        for (const ended of listeners) {
          dispatched.then(
            ({ taken }) => ended(taken[0]?.grant),
            () => ended(undefined),
          );
        }
        return dispatched;
      },
  );
  wrap(
    RangeReader.prototype,
    'read',
    (read) =>
      function (this: RangeReader, wanted, bytesMax) {
        const mine = watch;
        const reading = read.call(this, wanted, bytesMax);
        reading.then(
          ({ ranges, isFull, unavailable }) => {
            const isRead = (offset: number): boolean =>
              ranges.some(({ first, last }) => first <= offset && offset <= last);
            const unread = isFull ? unavailable : offsetsOf(wanted).filter((offset) => !isRead(offset));
            if (unread.length > 0) mine?.events.jobsUnread(unread);
          },
          () => undefined,
        );
        return reading;
      },
  );
}

function wrapClock(): void {
  wrap(
    ClusterClock.prototype,
    'nowMs',
    (read) =>
      function (this: ClusterClock) {
        const nowMs = read.call(this);
        const node = watch?.currentNode();
        if (node !== undefined) watch?.events.timeRead(node, nowMs);
        return nowMs;
      },
  );
}

type Method<T, K extends keyof T> = T[K] extends (...args: infer A) => infer R ? (this: T, ...args: A) => R : never;

function wrap<T extends object, K extends keyof T & string>(
  prototype: T,
  name: K,
  make: (original: Method<T, K>) => Method<T, K>,
): void {
  const original = Object.getOwnPropertyDescriptor(prototype, name);
  if (original === undefined) throw new Error(`the observer wraps ${name}, which no longer exists`);
  Object.defineProperty(prototype, name, { ...original, value: make(original.value as Method<T, K>) });
}
