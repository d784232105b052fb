/** Topics, nodes, users: what an operator does. Every call is answered by one node, whichever is at hand. */
import {
  type BalancePlan,
  type BalanceStatus,
  type CallerInfo,
  type ClusterInfo,
  checkedFields,
  type ExportedUser,
  type FieldsOf,
  type GroupInfo,
  type GroupSummary,
  type IssuerSettings,
  isOperation,
  type JobDetails,
  type JobInfo,
  type JobState,
  LATER_PER_PAGE_MAX,
  type LaterInfo,
  type ListedJob,
  type ListedStream,
  LogError,
  type MirrorMark,
  type MissingPartition,
  type NewToken,
  type OperationName,
  type Overview,
  type PartitionInfo,
  type PositionUpdate,
  type PreparedInfo,
  type QueueInfo,
  type QueueSettings,
  type Quota,
  type ResultOf,
  type Rights,
  readTopicNameProblem,
  STREAMS_PER_PAGE_MAX,
  stepsTopicOf,
  type Timeline,
  type TopicInfo,
  topicNameProblem,
  type UserInfo,
  type Verdict,
} from '../protocol/index.ts';
import { requiringNewFields, withNewFields } from './connection/new-fields.ts';
import type { NodePool } from './connection/node-pool.ts';
import { checkOptions, type OptionNames } from './connection/options.ts';
import type { RequestOptions, Requests } from './connection/requests.ts';
import type { TopicDirectory } from './connection/topic-directory.ts';
import {
  differencesOf,
  type RetentionSpec,
  TOPIC_OPTIONS,
  type TopicDifference,
  type TopicSpec,
} from './topic-spec.ts';

export interface SnapshotInfo {
  /** Last log index it covers. */
  readonly index: number;
  /** One past the last offset it covers. */
  readonly nextOffset: number;
}

/** Those that can leave out partitions without a leader. */
type PartialName = {
  [Name in OperationName]: 'partial' extends keyof FieldsOf<Name> ? Name : never;
}[OperationName];

const JOB_FILTER = { job: true, count: true, reason: true, olderThanMs: true, newerThanMs: true } as const;
/** Those that people look for come first. */
const LISTED_STATES = ['running', 'postponed', 'dead', 'waiting'] as const satisfies readonly JobState[];

/** Steps of jobs that were dropped, or are dead for so long, are deleted. */
const STEPS_IDLE_MS = 90 * 24 * 3_600_000;

const CALL_OPTIONS: OptionNames<AdminCallOptions> = { signal: true };
const BALANCE_OPTIONS: OptionNames<BalanceOptions> = { bytesPerSecond: true, signal: true };

interface AdminCallOptions {
  readonly signal?: AbortSignal | undefined;
}

export interface BalanceOptions extends AdminCallOptions {
  /** Rate limit of each sending node, at least 1 MiB. Default: its `raft.snapshotBytesPerSecond`. */
  readonly bytesPerSecond?: number;
}

export interface MoveOptions extends AdminCallOptions {
  /** Node ids. */
  readonly from: string;
  readonly to: string;
}

export interface DescribeOptions extends AdminCallOptions {
  /** Describe the partitions that answer soon, and list the others in `missing`. Default: fail if one has no leader. */
  readonly partial?: boolean;
}

/** What differs from the defaults of a work queue. */
export type QueueSpec = Partial<QueueSettings> & {
  readonly topic: string;
  readonly name: string;
  /** To restore a queue: the first record of each partition that is not settled, in place of `from`. */
  readonly firstOffsets?: readonly number[];
  /** Also create TOPIC.steps, which `job.step()` and `job.waitFor()` need. */
  readonly steps?: boolean;
};

/** Which jobs of a queue. */
export interface JobFilter {
  /** The one with this id. */
  readonly job?: string;
  /** At most so many, the oldest first. Default: all. */
  readonly count?: number;
  /** Those whose reason has this text. */
  readonly reason?: string;
  /** Jobs that have been dead for longer than this, in ms. Refused for jobs in other states. */
  readonly olderThanMs?: number;
  /** Jobs that have been dead for less than this, in ms. Refused for jobs in other states. */
  readonly newerThanMs?: number;
}

export interface DropOptions extends JobFilter, AdminCallOptions {
  /** All jobs in this state. */
  readonly state?: JobState;
}

export interface ListJobsOptions extends AdminCallOptions {
  /** Default: all states, and the waiting ones last. */
  readonly state?: JobState;
}

/** Settings of a queue that are to change; `null` removes a limit. */
export type QueueChanges = Partial<
  Pick<QueueSettings, 'holdMs' | 'maxDeliveries' | 'backoffMs' | 'deadLetters'> & {
    readonly [Limit in 'ratePerSecond' | 'ratePerKey' | 'perKey' | 'expiresAfterMs']: number | null;
  } & { readonly [Rule in 'order' | 'share']: 'key' | 'none' } & { readonly paused: boolean }
>;

export interface GroupChanges {
  readonly expiresAfterMs: number | null;
}

export interface RedriveOptions extends JobFilter, AdminCallOptions {
  /** Only the dead letter at this offset of the topic of dead letters. */
  readonly offset?: number;
  /** Of the topic of dead letters. Default: all, and with an offset 0. */
  readonly partition?: number;
  /** Another queue of the topic, whose workers get them. */
  readonly to?: string;
}

/** For settings that are read and then replaced. */
interface Replaced {
  /**
   * From listUsers() or listIssuers(): if it was changed meanwhile, the call fails with VERSION_CONFLICT. 'new': there
   * must be none of this name. Nodes of 0.2.0 do not compare. A spread does not copy it from a listed user or issuer:
   * write `{ ...listed, version: listed.version }`.
   */
  readonly version?: string | undefined;
}

export interface UserSpec extends Rights, Replaced {
  readonly name: string;
  /** Default: no limits. */
  readonly quota?: Quota;
}

/** With `keys`, or with `jwksUrl` where nodes find them. */
export type IssuerSpec = Omit<IssuerSettings, 'keys'> & Partial<Pick<IssuerSettings, 'keys'>> & Replaced;

export interface TokenOptions extends AdminCallOptions {
  /** Default: the token does not expire. */
  readonly expiresInMs?: number | undefined;
}

export interface TrimOptions extends AdminCallOptions {
  /** Of the mirror that has the topic as its copy. */
  readonly mirrorEpoch?: number;
}

export interface SetMirrorOptions extends AdminCallOptions {
  readonly again?: boolean;
  /** The history of the source. Needs feature level 10. */
  readonly timelines?: readonly Timeline[] | undefined;
}

export interface PromoteOptions extends AdminCallOptions {
  /** Removes `mirror` from the topic, as a restore does. */
  readonly forgetSource?: boolean;
}

export interface OverviewOptions extends AdminCallOptions {
  /** Points of the charts of each node, one for 10 seconds, at most 360. Default: none. */
  readonly points?: number;
}

export interface EnsuredTopic extends TopicInfo {
  /** False: it existed. */
  readonly created: boolean;
  /** Members of the spec that differ; empty if the topic matches it. */
  readonly differences: readonly TopicDifference[];
}

export interface Admin {
  /** Resolves once each partition has a leader. @throws LogError TOPIC_EXISTS when the name is taken. */
  createTopic(spec: TopicSpec, options?: AdminCallOptions): Promise<TopicInfo>;
  /**
   * As createTopic(), but accepts an existing topic, and reports its differences from the spec. It changes only one
   * thing: with `streams: true` the topic gets streams, as by enableStreams().
   */
  ensureTopic(spec: TopicSpec, options?: AdminCallOptions): Promise<EnsuredTopic>;
  listTopics(filter?: { readonly prefix?: string } & AdminCallOptions): AsyncIterable<TopicInfo>;
  describeTopic(name: string, options?: AdminCallOptions): Promise<TopicInfo>;
  /**
   * The streams of a topic, the most recently written first.
   * @throws LogError NO_LEADER after those that were found, if a partition did not answer
   */
  listStreams(topic: string, options?: AdminCallOptions): AsyncIterable<ListedStream>;
  /** What waits to be appended to a topic, the next one first. `batches`: with the records. */
  listLater(topic: string, options?: { readonly batches?: boolean } & AdminCallOptions): AsyncIterable<LaterInfo>;
  /** Resolves with false when it was too late. */
  cancelLater(topic: string, id: string, options?: AdminCallOptions): Promise<boolean>;
  /**
   * Decides about records that were due, and may have been appended or not: they are sent again, or dropped.
   * @returns how many there were.
   */
  resolveLater(topic: string, options?: { readonly drop?: boolean } & AdminCallOptions): Promise<number>;
  /** Prepared records that wait for a verdict, of all outboxes or of one, the oldest first. */
  listPrepared(options?: { readonly outbox?: string } & AdminCallOptions): Promise<readonly PreparedInfo[]>;
  /**
   * Decides in place of the processes of an outbox: the prepared records are appended, or forgotten.
   * @throws LogError DECIDED if there is another verdict
   */
  decidePrepared(outbox: string, id: string, verdict: Verdict, options?: AdminCallOptions): Promise<void>;
  deleteTopic(name: string, options?: AdminCallOptions): Promise<void>;
  /** Makes `before` the first offset that can be read; never goes back, never beyond the tail. */
  trim(topic: string, before: number, partition?: number, options?: TrimOptions): Promise<void>;
  /**
   * For tools that copy topics of another cluster: only the holder of this epoch appends to the topic, until it is
   * promoted. With `again` it may be a copy once more after that. `timelines` replaces its history.
   * @throws LogError PRODUCER_FENCED if the topic has a higher epoch, FORBIDDEN if it was promoted
   */
  setMirror(topic: string, mirror: MirrorMark, options?: SetMirrorOptions): Promise<void>;
  /**
   * Stops the mirror of a copy, starts a new timeline at its tails, and lets everybody write. It can be repeated, and
   * does not change a topic that is no copy. Needs feature level 10.
   */
  promoteTopic(topic: string, options?: PromoteOptions): Promise<TopicInfo>;
  /**
   * Replaces the bounds of a topic: one that is left out is lifted. Resolves when that is decided; what is no longer
   * kept goes soon after.
   */
  setRetention(topic: string, retention: RetentionSpec, options?: AdminCallOptions): Promise<void>;
  /**
   * Has each partition of a topic kept on that many nodes: never fewer than now. Resolves when that is decided;
   * describeTopic() shows when they are there.
   */
  setReplicas(topic: string, replicas: number, options?: AdminCallOptions): Promise<void>;
  /** As setReplicas(), downward. Fewer than 3 replicas need `force`. */
  reduceReplicas(
    topic: string,
    replicas: number,
    options?: { readonly force?: boolean } & AdminCallOptions,
  ): Promise<void>;
  /**
   * Adds partitions to a topic, up to that many: never fewer than now, and none to a compacted topic. Keys move: later
   * records of a key may go to another partition. Resolves once each partition has a leader. @throws LogError
   * UNSUPPORTED while a node of the cluster is too old.
   */
  setPartitions(topic: string, partitions: number, options?: AdminCallOptions): Promise<void>;
  /**
   * Makes the records of each key a stream, also those that are there. There is no way back, and the number of
   * partitions is fixed from then on. Operations on streams wait until the nodes have read the topic.
   * @throws LogError INVALID for a compacted topic, UNSUPPORTED while a node of the cluster is too old
   */
  enableStreams(topic: string, options?: AdminCallOptions): Promise<void>;
  cluster(options?: AdminCallOptions): Promise<ClusterInfo>;
  /**
   * Takes a running node with an empty directory into the cluster. Resolves when it is accepted; cluster() shows when
   * it has become a member. @throws LogError NODE_EXISTS, NODE_DOWN, CHANGE_IN_FLIGHT
   */
  addNode(id: string, peerAddress: string, options?: AdminCallOptions): Promise<void>;
  /**
   * Has the node's replicas moved away, and then the node forgotten; its id is never used again. Resolves when that is
   * decided. @throws LogError NODE_NOT_FOUND, NODE_DOWN, CHANGE_IN_FLIGHT, INVALID for the last one
   */
  removeNode(id: string, options?: AdminCallOptions): Promise<void>;
  /** As removeNode(), with `by` in its place; with `peerAddress` it is added first. */
  replaceNode(id: string, by: string, options?: { readonly peerAddress?: string } & AdminCallOptions): Promise<void>;
  /** While drained a node leads nothing and is given no new replicas. */
  drainNode(id: string, isDrained?: boolean, options?: AdminCallOptions): Promise<void>;
  /** Drains a node and moves its replicas away. It stays a member; `drainNode(id, false)` ends that. */
  emptyNode(id: string, options?: AdminCallOptions): Promise<void>;
  /** What startBalance() would move. Changes nothing. @throws LogError NODE_DOWN, CHANGE_IN_FLIGHT */
  planBalance(options?: BalanceOptions): Promise<BalancePlan>;
  /** Starts one run that evens out replicas and leaders. During a run it only sets the rate, if one is given. */
  startBalance(options?: BalanceOptions): Promise<void>;
  /** Ends the run and takes back the moves under way, except those off a node that is removed or emptied. */
  stopBalance(options?: AdminCallOptions): Promise<void>;
  /** The load of each node, and the replicas that are moving. Poll `isDone` to wait for them. */
  describeBalance(options?: AdminCallOptions): Promise<BalanceStatus>;
  /** Resolves when the move has begun. A later run may move the replica again. */
  moveReplica(topic: string, partition: number, move: MoveOptions): Promise<void>;
  /** Resolves when node `to` leads the partition. */
  transferLeader(topic: string, partition: number, to: string, options?: AdminCallOptions): Promise<void>;
  snapshot(topic: string, partition: number, options?: AdminCallOptions): Promise<SnapshotInfo>;
  /** Creates a work queue, or finds it. @throws LogError QUEUE_EXISTS when it has other settings. */
  ensureQueue(spec: QueueSpec, options?: AdminCallOptions): Promise<QueueInfo>;
  listQueues(topic: string, options?: AdminCallOptions): AsyncIterable<QueueSettings>;
  /** Settings, open jobs and lag. @throws LogError QUEUE_NOT_FOUND */
  describeQueue(topic: string, queue: string, options?: DescribeOptions): Promise<QueueInfo>;
  /** Changes the settings that are given. Jobs, and all other settings, stay. @throws LogError QUEUE_NOT_FOUND */
  setQueue(topic: string, queue: string, changes: QueueChanges, options?: AdminCallOptions): Promise<QueueInfo>;
  /** The jobs of a queue that are not settled, and its dead letters. */
  listJobs(topic: string, queue: string, options?: ListJobsOptions): AsyncIterable<JobInfo>;
  /** The job with an id, or the first one that findJobs() finds for a key. @throws LogError NOT_FOUND */
  getJob(
    topic: string,
    queue: string,
    job: string | { readonly key: string },
    options?: AdminCallOptions,
  ): Promise<JobDetails>;
  /** The jobs of a key in any state, the newest of each partition first. It scans the topic as far as you iterate. */
  findJobs(topic: string, queue: string, key: string, options?: AdminCallOptions): AsyncIterable<ListedJob>;
  /** Ends the delay of a postponed job. @returns false if the job is not postponed. */
  runJob(topic: string, queue: string, job: string, options?: AdminCallOptions): Promise<boolean>;
  /**
   * Cancels the job with an id, or all in one state: no worker gets them again. The `signal` of one that runs aborts.
   * @returns how many there were.
   */
  dropJobs(topic: string, queue: string, options: DropOptions): Promise<number>;
  /**
   * Gives dead letters to the workers of their queue again, under the same `job.id`. Nobody else reads them again.
   * @returns how many there were.
   */
  redriveQueue(topic: string, queue: string, options?: RedriveOptions): Promise<number>;
  /**
   * Decides about rejected records that cannot reach the dead letters, as describeQueue() shows them. Those that may
   * have arrived are sent again; with `drop` all that are stopped are dropped. @returns how many there were.
   */
  resolveDeadLetters(
    topic: string,
    queue: string,
    options?: { readonly drop?: boolean } & AdminCallOptions,
  ): Promise<number>;
  /** The records of the topic stay. */
  deleteQueue(topic: string, queue: string, options?: AdminCallOptions): Promise<void>;
  /**
   * Consumer groups, and the locks in use.
   * @throws LogError NO_LEADER after those that were found, if some are missing
   */
  listGroups(options?: AdminCallOptions): AsyncIterable<GroupSummary>;
  /** Consumers, positions and lag. @throws LogError GROUP_NOT_FOUND */
  describeGroup(group: string, options?: AdminCallOptions): Promise<GroupInfo>;
  /**
   * `expiresAfterMs`: the group is deleted when it had no consumer for so long, and nobody saved a position. `null`:
   * never.
   * @throws LogError GROUP_NOT_FOUND
   */
  setGroup(group: string, changes: GroupChanges, options?: AdminCallOptions): Promise<void>;
  /** Deletes a group with its positions. @throws LogError GROUP_IN_USE while it has consumers. */
  deleteGroup(group: string, options?: AdminCallOptions): Promise<void>;
  /**
   * Saves positions of a group, all or none: for a consumer that chooses its partitions itself, and for tools.
   * @throws LogError POSITION_MOVED when one is no longer its `ifWas`, GROUP_IN_USE when a consumer of the group reads
   *   one of the partitions.
   */
  savePositions(group: string, positions: readonly PositionUpdate[], options?: AdminCallOptions): Promise<void>;
  /** Creates a user, or replaces all rights and the quota of one. Its tokens stay. */
  setUser(user: UserSpec, options?: AdminCallOptions): Promise<UserInfo>;
  /** @param options `uses`: also when each token was last used, as far as the running nodes know. */
  listUsers(options?: { readonly uses?: boolean } & AdminCallOptions): AsyncIterable<UserInfo & Replaced>;
  /** Its tokens are refused at once. @throws LogError NOT_FOUND, INVALID for the last administrator */
  deleteUser(name: string, options?: AdminCallOptions): Promise<void>;
  /** Only this result contains the token itself. */
  createToken(user: string, options?: TokenOptions): Promise<NewToken>;
  /** @param id From createToken() or listUsers(). The token is refused at once. */
  deleteToken(user: string, id: string, options?: AdminCallOptions): Promise<void>;
  /** A user with the hashes of its tokens, for importUser() in another cluster. */
  exportUser(name: string, options?: AdminCallOptions): Promise<ExportedUser>;
  /** Creates or replaces a user. The tokens that it had when it was exported work again. */
  importUser(user: ExportedUser & Replaced, options?: AdminCallOptions): Promise<UserInfo>;
  /** Accepts tokens that an application or an identity provider signs, or replaces the settings of such an issuer. */
  setIssuer(issuer: IssuerSpec, options?: AdminCallOptions): Promise<IssuerSettings>;
  listIssuers(options?: AdminCallOptions): AsyncIterable<IssuerSettings & Replaced>;
  /** Its tokens are refused at once. */
  deleteIssuer(name: string, options?: AdminCallOptions): Promise<void>;
  /** Refuses the tokens that an issuer has signed for a subject until now. */
  revokeSubject(issuer: string, subject: string, options?: AdminCallOptions): Promise<void>;
  /** Name and rights of this client itself. */
  whoami(options?: AdminCallOptions): Promise<CallerInfo>;
  /**
   * Exchanges the token of this client for one that a browser keeps: it lives for 12 hours at most, and ends with the
   * first one. @throws LogError INVALID unless the client is a user
   */
  createSession(options?: TokenOptions): Promise<NewToken>;
  /** Logs out: the token from createSession() with which this client is connected is refused from now on. */
  endSession(options?: AdminCallOptions): Promise<void>;
  /** What is wrong in the cluster, facts about each node, and the busiest topics. */
  overview(options?: OverviewOptions): Promise<Overview>;
  /** Runs an operation of the HTTP API by its name, for tools that need one without a method here. */
  run<Name extends OperationName>(
    name: Name,
    fields: FieldsOf<Name>,
    options?: AdminCallOptions,
  ): Promise<ResultOf<Name>>;
}

export type {
  BalancePlan,
  BalanceStatus,
  CallerInfo,
  ClusterInfo,
  ExportedUser,
  GroupInfo,
  GroupSummary,
  IssuerSettings,
  JobInfo,
  JobState,
  LaterInfo,
  ListedStream,
  MirrorMark,
  MissingPartition,
  NewToken,
  Overview,
  PartitionInfo,
  PositionUpdate,
  PreparedInfo,
  QueueInfo,
  QueueSettings,
  Quota,
  Rights,
  Timeline,
  TopicInfo,
  UserInfo,
};

/** How long a node that replaces another may take to join, on top of a request's own time. */
const JOIN_MS = 15_000;

export class ClientAdmin implements Admin {
  readonly #requests: Requests;
  readonly #directory: TopicDirectory;
  readonly #pool: NodePool;

  constructor(requests: Requests, directory: TopicDirectory, pool: NodePool) {
    this.#requests = requests;
    this.#directory = directory;
    this.#pool = pool;
  }

  async createTopic(spec: TopicSpec, options: AdminCallOptions = {}): Promise<TopicInfo> {
    checkOptions('createTopic()', options, CALL_OPTIONS);
    return await this.#create(spec, options);
  }

  async #create(spec: TopicSpec, options: RequestOptions): Promise<TopicInfo> {
    checkOptions('A topic', spec, TOPIC_OPTIONS);
    checkName(topicNameProblem(spec.name));
    const created = this.#requests.run('createTopic', checkedFields('createTopic', { ...spec }), options);
    const topic = await requiringNewFields(['mirror', 'timelines'], created);
    this.#directory.learn(topic);
    return topic;
  }

  async ensureTopic(spec: TopicSpec, options: AdminCallOptions = {}): Promise<EnsuredTopic> {
    checkOptions('ensureTopic()', options, CALL_OPTIONS);
    try {
      return { ...(await this.#create(spec, { ...options, isRepeatable: true })), created: true, differences: [] };
    } catch (error) {
      // After an unknown outcome too, the topic may exist now.
      const isUnknown = LogError.is(error) && error.outcome === 'unknown';
      const isForbidden = LogError.is(error) && error.code === 'FORBIDDEN';
      const mayExist = isUnknown || isForbidden || (LogError.is(error) && error.code === 'TOPIC_EXISTS');
      if (!mayExist || options.signal?.aborted === true) throw error;
      try {
        let topic = await this.describeTopic(spec.name, options);
        if (spec.streams === true && topic.streams !== true) {
          await this.enableStreams(spec.name, options);
          topic = await this.describeTopic(spec.name, options);
        }
        return { ...topic, created: false, differences: differencesOf(spec, topic) };
      } catch (failure) {
        // That the topic is missing says less than why it was not created.
        const isAbsent = LogError.is(failure) && failure.code === 'TOPIC_NOT_FOUND';
        throw (isUnknown || isForbidden) && isAbsent ? error : failure;
      }
    }
  }

  async *listTopics(filter: { readonly prefix?: string } & AdminCallOptions = {}): AsyncGenerator<TopicInfo> {
    checkOptions('listTopics()', filter, { prefix: true, signal: true });
    const { prefix = '', signal } = filter;
    const { topics } = await this.#requests.run('listTopics', {}, { signal });
    for (const topic of topics) if (topic.name.startsWith(prefix)) yield topic;
  }

  async *listStreams(topic: string, options: AdminCallOptions = {}): AsyncGenerator<ListedStream> {
    checkOptions('listStreams()', options, CALL_OPTIONS);
    for (let after: string | undefined; ; ) {
      const page = await this.#runPartial('listStreams', { topic, max: STREAMS_PER_PAGE_MAX, after }, options);
      yield* page.streams;
      if (page.next === undefined) {
        expectWhole(page.missing);
        return;
      }
      after = page.next;
    }
  }

  async *listLater(
    topic: string,
    options: { readonly batches?: boolean } & AdminCallOptions = {},
  ): AsyncGenerator<LaterInfo> {
    checkOptions('listLater()', options, { batches: true, ...CALL_OPTIONS });
    const { batches, ...call } = options;
    const missing: MissingPartition[] = [];
    const fields = { topic, max: LATER_PER_PAGE_MAX, batches };
    for await (const { later } of this.#pages('listLater', fields, missing, call)) yield* later;
    expectWhole(missing);
  }

  async cancelLater(topic: string, id: string, options?: AdminCallOptions): Promise<boolean> {
    return (await this.#run('cancelLater', { topic, id }, options)).cancelled;
  }

  async resolveLater(topic: string, options: { readonly drop?: boolean } & AdminCallOptions = {}): Promise<number> {
    checkOptions('resolveLater()', options, { drop: true, ...CALL_OPTIONS });
    const { drop, ...call } = options;
    return (await this.#run('resolveLater', { topic, drop }, call)).records;
  }

  async listPrepared(options: { readonly outbox?: string } & AdminCallOptions = {}): Promise<readonly PreparedInfo[]> {
    checkOptions('listPrepared()', options, { outbox: true, ...CALL_OPTIONS });
    const { outbox, ...call } = options;
    const { prepared, missing } = await this.#runPartial('listPrepared', { outbox }, call);
    expectWhole(missing);
    return prepared;
  }

  async decidePrepared(outbox: string, id: string, verdict: Verdict, options?: AdminCallOptions): Promise<void> {
    await this.#run('decide', { outbox, id, verdict }, options);
  }

  async describeTopic(name: string, options?: AdminCallOptions): Promise<TopicInfo> {
    const topic = await this.#run('describeTopic', { topic: name }, options);
    this.#directory.learn(topic);
    return topic;
  }

  async deleteTopic(name: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('deleteTopic', { topic: name }, options);
    this.#directory.forget(name);
  }

  async trim(topic: string, before: number, partition = 0, options: TrimOptions = {}): Promise<void> {
    const { mirrorEpoch, ...call } = options;
    await this.#run('trim', { topic, before, partition, mirrorEpoch }, call);
  }

  async setMirror(topic: string, mirror: MirrorMark, options: SetMirrorOptions = {}): Promise<void> {
    const { again, timelines, ...call } = options;
    await requiringNewFields(['timelines'], this.#run('setMirror', { topic, mirror, again, timelines }, call));
  }

  async promoteTopic(name: string, options: PromoteOptions = {}): Promise<TopicInfo> {
    const { forgetSource, ...call } = options;
    const topic = await this.#run('promoteTopic', { topic: name, forgetSource }, call);
    this.#directory.learn(topic);
    return topic;
  }

  async setRetention(topic: string, retention: RetentionSpec, options?: AdminCallOptions): Promise<void> {
    const bounds = { maxBytes: true, maxAgeMs: true, maxRecords: true, streamIdleMs: true, settled: true } as const;
    checkOptions('retention', retention, bounds);
    await this.#run('setRetention', { topic, ...retention }, options);
  }

  async setReplicas(topic: string, replicas: number, options?: AdminCallOptions): Promise<void> {
    await this.#run('setReplicas', { topic, replicas }, options);
  }

  async reduceReplicas(
    topic: string,
    replicas: number,
    options: { readonly force?: boolean } & AdminCallOptions = {},
  ): Promise<void> {
    checkOptions('reduceReplicas()', options, { force: true, signal: true });
    await this.#run('reduceReplicas', { topic, replicas, force: options.force }, { signal: options.signal });
  }

  async setPartitions(topic: string, partitions: number, options?: AdminCallOptions): Promise<void> {
    this.#directory.forget(topic);
    await this.#run('setPartitions', { topic, partitions }, options);
  }

  async enableStreams(topic: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('enableStreams', { topic }, options);
    this.#directory.forget(topic);
  }

  async cluster(options?: AdminCallOptions): Promise<ClusterInfo> {
    const cluster = await this.#run('cluster', {}, options);
    this.#pool.learnCluster(cluster);
    return cluster;
  }

  async addNode(id: string, peerAddress: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('addNode', { id, peerAddress }, options);
  }

  async removeNode(id: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('removeNode', { node: id }, options);
  }

  async replaceNode(
    id: string,
    by: string,
    options: { readonly peerAddress?: string } & AdminCallOptions = {},
  ): Promise<void> {
    checkOptions('replaceNode()', options, { peerAddress: true, signal: true });
    const { peerAddress, signal } = options;
    const fields = checkedFields('replaceNode', { node: id, by, peerAddress });
    // The node waits until the new one has joined.
    await this.#requests.run('replaceNode', fields, { signal, extraMs: JOIN_MS });
  }

  async drainNode(id: string, isDrained = true, options?: AdminCallOptions): Promise<void> {
    await this.#run('drainNode', { node: id, drained: isDrained }, options);
  }

  async emptyNode(id: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('emptyNode', { node: id }, options);
  }

  async planBalance(options: BalanceOptions = {}): Promise<BalancePlan> {
    checkOptions('planBalance()', options, BALANCE_OPTIONS);
    return await this.#run('planBalance', { bytesPerSecond: options.bytesPerSecond }, { signal: options.signal });
  }

  async startBalance(options: BalanceOptions = {}): Promise<void> {
    checkOptions('startBalance()', options, BALANCE_OPTIONS);
    await this.#run('startBalance', { bytesPerSecond: options.bytesPerSecond }, { signal: options.signal });
  }

  async stopBalance(options?: AdminCallOptions): Promise<void> {
    await this.#run('stopBalance', {}, options);
  }

  describeBalance(options?: AdminCallOptions): Promise<BalanceStatus> {
    return this.#run('describeBalance', {}, options);
  }

  async moveReplica(topic: string, partition: number, move: MoveOptions): Promise<void> {
    checkOptions('moveReplica()', move, { from: true, to: true, signal: true });
    const { from, to, signal } = move;
    await this.#run('moveReplica', { topic, partition, from, to }, { signal });
  }

  async transferLeader(topic: string, partition: number, to: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('transferLeader', { topic, partition, to }, options);
  }

  async snapshot(topic: string, partition: number, options?: AdminCallOptions): Promise<SnapshotInfo> {
    const { index, nextOffset } = await this.#run('takeSnapshot', { topic, partition }, options);
    return { index, nextOffset };
  }

  async ensureQueue({ name, steps = false, ...spec }: QueueSpec, options?: AdminCallOptions): Promise<QueueInfo> {
    // Before the queue, whose workers may be waiting for it.
    if (steps) await this.#ensureSteps(spec.topic, options);
    return await this.#run('createQueue', { queue: name, ...spec }, options);
  }

  async #ensureSteps(topic: string, options?: AdminCallOptions): Promise<void> {
    const { partitions } = await this.describeTopic(topic, options);
    const retention = { streamIdleMs: STEPS_IDLE_MS };
    const spec = { name: stepsTopicOf(topic), partitions: partitions.length, streams: true, retention };
    await this.ensureTopic(spec, options);
  }

  async *listQueues(topic: string, options?: AdminCallOptions): AsyncGenerator<QueueSettings> {
    yield* (await this.#run('listQueues', { topic }, options)).queues;
  }

  async describeQueue(topic: string, queue: string, options: DescribeOptions = {}): Promise<QueueInfo> {
    checkOptions('describeQueue()', options, { partial: true, signal: true });
    const { partial = false, signal } = options;
    if (partial) return await this.#runPartial('describeQueue', { topic, queue }, { signal });
    return await this.#run('describeQueue', { topic, queue }, { signal });
  }

  async setQueue(
    topic: string,
    queue: string,
    changes: QueueChanges,
    options: AdminCallOptions = {},
  ): Promise<QueueInfo> {
    checkOptions('setQueue()', options, CALL_OPTIONS);
    const fields = checkedFields('setQueue', { topic, queue, ...changes });
    return await this.#requests.run('setQueue', { ...fields, ...removedBy(changes) }, options);
  }

  async *listJobs(topic: string, queue: string, options: ListJobsOptions = {}): AsyncGenerator<JobInfo> {
    checkOptions('listJobs()', options, { state: true, signal: true });
    const { state: chosen, signal } = options;
    const missing: MissingPartition[] = [];
    for (const state of chosen === undefined ? LISTED_STATES : [chosen]) {
      for await (const { jobs } of this.#pages('listJobs', { topic, queue, state }, missing, { signal })) yield* jobs;
    }
    expectWhole(missing);
  }

  async getJob(
    topic: string,
    queue: string,
    job: string | { readonly key: string },
    options?: AdminCallOptions,
  ): Promise<JobDetails> {
    if (typeof job !== 'object') return await this.#run('getJob', { topic, queue, job }, options);
    checkOptions('getJob()', job, { key: true });
    for await (const found of this.#findJobs({ topic, queue, key: job.key, max: 1 }, options)) {
      return await this.getJob(topic, queue, found.job, options);
    }
    const what = `Queue "${queue}" has no job with the key ${JSON.stringify(job.key)}.`;
    throw new LogError('NOT_FOUND', what, { details: { topic } });
  }

  findJobs(topic: string, queue: string, key: string, options?: AdminCallOptions): AsyncGenerator<ListedJob> {
    return this.#findJobs({ topic, queue, key }, options);
  }

  async *#findJobs(fields: FieldsOf<'findJobs'>, options?: AdminCallOptions): AsyncGenerator<ListedJob> {
    let after: string | undefined;
    do {
      const { jobs, next } = await this.#run('findJobs', { ...fields, after }, options);
      yield* jobs;
      after = next;
    } while (after !== undefined);
  }

  async runJob(topic: string, queue: string, job: string, options?: AdminCallOptions): Promise<boolean> {
    return (await this.#run('runJob', { topic, queue, job }, options)).records > 0;
  }

  async dropJobs(topic: string, queue: string, options: DropOptions): Promise<number> {
    checkOptions('dropJobs()', options, { ...JOB_FILTER, state: true, signal: true });
    return await this.#changeJobs('dropJobs', { topic, queue }, options);
  }

  async redriveQueue(topic: string, queue: string, options: RedriveOptions = {}): Promise<number> {
    const where = { offset: true, partition: true, to: true } as const;
    checkOptions('redriveQueue()', options, { ...JOB_FILTER, ...where, signal: true });
    return await this.#changeJobs('redriveQueue', { topic, queue }, options);
  }

  /** Until all are changed: a request looks at a part of them. */
  async #changeJobs(
    name: 'dropJobs' | 'redriveQueue',
    queue: { readonly topic: string; readonly queue: string },
    { signal, count, ...which }: DropOptions | RedriveOptions,
  ): Promise<number> {
    const missing: MissingPartition[] = [];
    let changed = 0;
    try {
      for (let after: string | undefined; ; ) {
        const left = count === undefined ? undefined : count - changed;
        const fields = { ...queue, ...which, count: left, after };
        const answer = await this.#runPartial(name, fields, { signal });
        changed += answer.records;
        missing.push(...(answer.missing ?? []));
        if (changed === count) return changed;
        if (!answer.more) break;
        after = answer.next;
      }
      expectWhole(missing, 'Some jobs were not reached');
      return changed;
    } catch (error) {
      // A partition that did not answer may have changed some, too.
      if (!LogError.is(error) || changed + missing.length === 0) throw error;
      const { code, message, details, cause } = error;
      const advice = count === undefined ? '' : ' List the jobs before you repeat this with a count.';
      const what = `At least ${changed} of the jobs were changed.${advice} ${message}`;
      throw new LogError(code, what, { outcome: 'unknown', details, cause });
    }
  }

  async resolveDeadLetters(
    topic: string,
    queue: string,
    options: { readonly drop?: boolean } & AdminCallOptions = {},
  ): Promise<number> {
    checkOptions('resolveDeadLetters()', options, { drop: true, signal: true });
    const { signal, drop } = options;
    const { records } = await this.#run('resolveDeadLetters', { topic, queue, drop }, { signal });
    return records;
  }

  async deleteQueue(topic: string, queue: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('deleteQueue', { topic, queue }, options);
  }

  async *listGroups(options?: AdminCallOptions): AsyncGenerator<GroupSummary> {
    const { groups, missing } = await this.#runPartial('listGroups', {}, options);
    yield* groups;
    expectWhole(missing);
  }

  describeGroup(group: string, options?: AdminCallOptions): Promise<GroupInfo> {
    return this.#run('describeGroup', { group }, options);
  }

  async setGroup(group: string, changes: GroupChanges, options: AdminCallOptions = {}): Promise<void> {
    checkOptions('setGroup()', options, CALL_OPTIONS);
    const fields = checkedFields('setGroup', { group, ...changes });
    await this.#requests.run('setGroup', { ...fields, ...removedBy(changes) }, options);
  }

  async deleteGroup(group: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('deleteGroup', { group }, options);
  }

  async savePositions(group: string, positions: readonly PositionUpdate[], options?: AdminCallOptions): Promise<void> {
    await this.#run('savePositions', { group, positions }, options);
  }

  setUser(spec: UserSpec, options?: AdminCallOptions): Promise<UserInfo> {
    // The spread leaves out the version of a listed user that was edited in place.
    const { name, version, ...user } = { ...spec };
    return this.#runIf(version, 'setUser', { user: name, ...user }, options);
  }

  async *listUsers({
    uses,
    ...options
  }: { readonly uses?: boolean } & AdminCallOptions = {}): AsyncGenerator<UserInfo & Replaced> {
    const { users, versions } = await withNewFields({ uses }, (added) => this.#run('listUsers', added, options));
    yield* withVersions(users, versions);
  }

  async deleteUser(name: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('deleteUser', { user: name }, options);
  }

  createToken(user: string, { expiresInMs, ...options }: TokenOptions = {}): Promise<NewToken> {
    return this.#run('createToken', { user, expiresInMs }, options);
  }

  async deleteToken(user: string, id: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('deleteToken', { user, token: id }, options);
  }

  exportUser(name: string, options?: AdminCallOptions): Promise<ExportedUser> {
    return this.#run('exportUser', { user: name }, options);
  }

  importUser({ name, version, ...user }: ExportedUser & Replaced, options?: AdminCallOptions): Promise<UserInfo> {
    return this.#runIf(version, 'importUser', { user: name, ...user }, options);
  }

  setIssuer(spec: IssuerSpec, options?: AdminCallOptions): Promise<IssuerSettings> {
    // The spread leaves out the version of a listed issuer that is passed as it is.
    const { name, version, ...issuer } = { ...spec };
    return this.#runIf(version, 'setIssuer', { issuer: name, ...issuer }, options);
  }

  async *listIssuers(options?: AdminCallOptions): AsyncGenerator<IssuerSettings & Replaced> {
    const { issuers, versions } = await this.#run('listIssuers', {}, options);
    yield* withVersions(issuers, versions);
  }

  async deleteIssuer(name: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('deleteIssuer', { issuer: name }, options);
  }

  async revokeSubject(issuer: string, subject: string, options?: AdminCallOptions): Promise<void> {
    await this.#run('revokeSubject', { issuer, subject }, options);
  }

  whoami(options?: AdminCallOptions): Promise<CallerInfo> {
    return this.#run('whoami', {}, options);
  }

  async createSession(options: TokenOptions = {}): Promise<NewToken> {
    checkOptions('createSession()', options, { expiresInMs: true, signal: true });
    const { signal, expiresInMs } = options;
    return await this.#run('createSession', { expiresInMs }, { signal });
  }

  async endSession(options?: AdminCallOptions): Promise<void> {
    await this.#run('endSession', {}, options);
  }

  async run<Name extends OperationName>(
    name: Name,
    fields: FieldsOf<Name>,
    options?: AdminCallOptions,
  ): Promise<ResultOf<Name>> {
    if (!isOperation(name)) throw new LogError('INVALID', `There is no operation "${name}".`);
    return await this.#run(name, fields, options);
  }

  async overview(options: OverviewOptions = {}): Promise<Overview> {
    checkOptions('overview()', options, { points: true, signal: true });
    const { signal, points } = options;
    return await this.#run('overview', { points }, { signal });
  }

  /** @param missing Gets the partitions that could not be asked. */
  async *#pages<Name extends 'listJobs' | 'listLater'>(
    name: Name,
    fields: FieldsOf<Name>,
    missing: MissingPartition[],
    options?: AdminCallOptions,
  ): AsyncGenerator<ResultOf<Name>> {
    for (let after: string | undefined; ; ) {
      const page = await this.#runPartial(name, { ...fields, after }, options);
      yield page;
      missing.push(...(page.missing ?? []));
      if (page.next === undefined) return;
      after = page.next;
    }
  }

  /** Asks for the answer of the partitions that can be reached. */
  #runPartial<Name extends PartialName>(
    name: Name,
    fields: FieldsOf<Name>,
    options?: AdminCallOptions,
  ): Promise<ResultOf<Name>> {
    return withNewFields({ partial: true }, (added) => this.#run(name, { ...fields, ...added }, options));
  }

  /** Replaces what has this version. */
  #runIf<Name extends 'setUser' | 'importUser' | 'setIssuer'>(
    ifVersion: string | undefined,
    name: Name,
    fields: FieldsOf<Name>,
    options?: AdminCallOptions,
  ): Promise<ResultOf<Name>> {
    return withNewFields({ ifVersion }, (added) => this.#run(name, { ...fields, ...added }, options));
  }

  /** Most operations are this and nothing else. */
  async #run<Name extends OperationName>(
    name: Name,
    fields: FieldsOf<Name>,
    options: AdminCallOptions = {},
  ): Promise<ResultOf<Name>> {
    checkOptions(`${name}()`, options, CALL_OPTIONS);
    if ('topic' in fields) checkName(readTopicNameProblem(fields.topic as string));
    return await this.#requests.run(name, checkedFields(name, fields), options);
  }
}

/** A partition may be missing on several pages. */
function expectWhole(missing: readonly MissingPartition[] = [], what = 'The list is not complete'): void {
  const [first] = missing;
  if (first === undefined) return;
  const { size } = new Set(missing.map(({ partition }) => partition));
  const which = `partition ${first.partition}${size === 1 ? '' : ` and ${size - 1} more`}`;
  throw new LogError('NO_LEADER', `${what}, since ${which} did not answer: ${first.reason}`);
}

function checkName(problem: string | undefined): void {
  if (problem !== undefined) throw new LogError('INVALID', problem);
}

function withVersions<Row extends { readonly name: string }>(
  rows: readonly Row[],
  versions: Readonly<Record<string, string>> = {},
): readonly (Row & Replaced)[] {
  return rows.map((row) => {
    const version = Object.hasOwn(versions, row.name) ? versions[row.name] : undefined;
    if (version === undefined) return row;
    // Not enumerable, so that a copy made with a spread does not turn into a conditional write.
    return Object.defineProperties(row, {
      version: { value: version, writable: true, configurable: true },
      toJSON: { value: () => ({ ...row, version: (row as Replaced).version }), writable: true, configurable: true },
    });
  });
}

/** Limits that are null. The check of fields turns them into undefined, which JSON leaves out. */
function removedBy(changes: object): Readonly<Record<string, undefined>> {
  return Object.fromEntries(Object.entries(changes).filter(([, value]) => value === null));
}
