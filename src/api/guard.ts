/**
 * The operations of the broker for one caller, each behind the decision whether that caller may use it. Listeners get
 * nothing else. What an operation needs is in the tables of src/protocol/operations.ts.
 *
 * A decision rests on names alone, never on what exists. So a topic on which the caller has no right gets the same
 * answer as one that does not exist, after the same time.
 */
import type { Timers } from '../base/env.ts';
import type {
  AppendRequest,
  AppendResult,
  Caller,
  FoundTopic,
  Reader,
  ReadRequest,
  ReadResult,
  ReadStamp,
  SubscribeRequest,
  TailResult,
} from '../broker/api.ts';
import { withoutEffect } from '../broker/fetch.ts';
import { readFew } from '../broker/few-records.ts';
import { withoutStreams } from '../broker/produce.ts';
import type { HealthCheck, Routes } from '../node/index.ts';
import {
  type ClusterInfo,
  deadLettersOf,
  type Fields,
  type FieldsOf,
  type HeaderTexts,
  hasPlainRecords,
  isCovered,
  isStreamCovered,
  type ListedStream,
  LogError,
  MARKER_HEADER,
  mayDescribeTopic,
  mayKnowTopic,
  OPERATIONS,
  type OperationName,
  type OperationRow,
  type OperationsWith,
  type Permission,
  type ProducerTuple,
  RECORD_PERMISSIONS,
  type ResultOf,
  type Rights,
  SCHEDULES_TOPIC,
  type StreamEnds,
  type StreamRight,
  shown,
  streamPatterns,
  type TakeBody,
  type TopicInfo,
  type TopicRef,
  type TopicRight,
  visitKeys,
  type WantedLevel,
} from '../protocol/index.ts';
import type { Authenticator } from './access/authenticator.ts';
import type { FailedLogins } from './access/failed-logins.ts';
import type { Credential, Principal } from './access/principal.ts';
import type { QuotaRate, Quotas, UserQuota } from './access/quotas.ts';
import { allowedBatch } from './access/reserved-headers.ts';
import { admitScheduleState, deferredStateError } from './access/schedule-states.ts';
import { digestOf } from './access/tokens.ts';
import type { BrokerApi } from './broker-api.ts';
import { CallerBroker, type CallerBrokerParts } from './caller-broker.ts';
import type { TakeResult } from './frame-queues.ts';
import type { LatestCatalog } from './latest-catalog.ts';

/** The members of BrokerApi that are no operations. */
type Others =
  | 'nodeId'
  | 'version'
  | 'caller'
  | 'login'
  | 'renew'
  | 'expiresInMs'
  | 'connected'
  | 'throttleMs'
  | 'expectRight'
  | 'expectOnStream';

/** What each operation of the interface needs; it does not compile without a row for each. */
const NEEDED: Readonly<Record<Exclude<keyof BrokerApi, Others | 'run'>, Permission>> = {
  ...RECORD_PERMISSIONS,
  findTopic: 'find',
  // Listeners check the right on the stream before, by expectOnStream(): others may be needed to carry out a request.
  streamEnds: 'find',
  hasForks: 'find',
  markStream: 'manage',
  endExpired: 'append',
  touchStream: 'read',
  cluster: 'listed',
  readiness: 'monitor',
};

/** They change what a group has or reads, and name none of its topics. A group also answers to the name of a lock. */
const CHANGES_OF_GROUPS: readonly OperationName[] = ['removeConsumer', 'setGroup', 'deleteGroup', 'releaseLock'];

/** Topics remembered for a right. */
const COVERED_MAX = 1_000;
/** Pages of streams that are looked through for one that the caller may read. */
const LISTED_PAGES_MAX = 20;
/** The permissions to change a topic. */
const CHANGES: readonly Permission[] = ['append', 'work', 'manage'];

const KEY_TEXT = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** What an operation is about. */
interface Subjects {
  readonly topics?: readonly TopicRef[];
  /** The streams that it is limited to: a right on them is enough. Absent, or empty: all of the topic. */
  readonly streams?: () => readonly string[];
  /** The answer has only the streams that the caller has a right on. */
  readonly isPartial?: boolean;
  /** Names of topics that it creates. */
  readonly newTopics?: readonly string[];
  /** A consumer group or a lock. */
  readonly name?: string | undefined;
}

export interface GuardParts extends CallerBrokerParts {
  readonly authenticator: Authenticator;
  readonly failedLogins: FailedLogins;
  readonly latest: LatestCatalog;
  readonly routes: Routes;
  readonly quotas: Quotas;
}

export class Guard implements BrokerApi {
  readonly #parts: GuardParts;
  readonly #principal: Principal;
  readonly #broker: CallerBroker;
  /** Undefined: the caller is no user, and has no limits of its own. */
  readonly #quota: UserQuota | undefined;
  /** Topics by id and name, with the rights that cover them: patterns are not compared again for each batch. */
  readonly #covered: Readonly<Record<TopicRight, Map<string | number, Rights>>> = {
    append: new Map(),
    read: new Map(),
    work: new Map(),
    manage: new Map(),
  };

  constructor(parts: GuardParts, principal: Principal) {
    this.#parts = parts;
    this.#principal = principal;
    this.#broker = new CallerBroker(parts, principal);
    this.#quota = principal.kind === 'user' ? parts.quotas.of(principal.identity.name) : undefined;
  }

  get nodeId(): string {
    return this.#parts.nodeId;
  }

  get version(): string {
    return this.#parts.version;
  }

  get caller(): Caller {
    return this.#broker.caller;
  }

  login(credential: Credential): BrokerApi | Promise<BrokerApi> {
    const { env, metrics, authenticator, audit, failedLogins, latest } = this.#parts;
    const guarded = (principal: Principal): BrokerApi => {
      // Whoever read the token in the data directory.
      const isOwner = principal.kind === 'owner' && principal.identity.protocol !== 'in-process';
      if (isOwner) audit.record(principal.identity, { action: 'login', result: 'done' });
      return new Guard(this.#parts, principal);
    };
    const refused = async (error: unknown): Promise<never> => {
      // Without a token nothing was guessed: probes of a load balancer have none.
      const isGuess = credential.token !== undefined && LogError.is(error) && error.code === 'UNAUTHENTICATED';
      if (!isGuess) throw error;
      metrics.add('logdrive_logins_refused_total');
      const { token: _, ...caller } = credential;
      const event = { action: 'login', result: 'denied', reason: error.message } as const;
      audit.count({ ...caller, name: 'anonymous' }, event);
      const waitMs = failedLogins.add(caller.address);
      if (waitMs === undefined) throw new LogError('OVERLOADED', 'Too many logins from this address have failed.');
      if (waitMs > 0) await new Promise<void>((resolve) => env.timers.after(waitMs, resolve));
      throw error;
    };
    const authenticate = (): Principal | Promise<Principal> => authenticator.authenticate(credential);
    const again = (error: unknown): Promise<BrokerApi> =>
      credential.token === undefined
        ? refused(error)
        : latest.confirmed(authenticate, isUnknownCaller).then(guarded, refused);
    try {
      const principal = authenticate();
      return principal instanceof Promise ? principal.then(guarded, again) : guarded(principal);
    } catch (error) {
      return again(error);
    }
  }

  get expiresInMs(): number | undefined {
    return this.#principal.expiresInMs;
  }

  renew(token: string): Promise<void> {
    return this.#parts.authenticator.renew(this.#principal, token);
  }

  connected(onLogout: (reason: LogError) => void): () => void {
    const disconnect = this.#quota?.connect();
    const stop = this.#principal.watch(() => {
      const reason = refusalOf(() => this.#principal.rights);
      if (reason !== undefined) onLogout(reason);
    });
    return () => {
      stop();
      disconnect?.();
    };
  }

  throttleMs(rate: QuotaRate): number | undefined {
    return this.#quota?.waitMs(rate);
  }

  expectRight(right: 'monitor' | 'admin'): void {
    this.#expect(right);
  }

  expectOnStream(right: StreamRight, topic: string, stream: string): Promise<void> {
    const subjects = { topics: [{ name: topic }], streams: () => [stream] };
    return this.#parts.latest.confirmed(() => this.#expect(right, subjects));
  }

  append(request: AppendRequest): Promise<AppendResult> {
    return this.#parts.latest.confirmed(() => this.#append(request));
  }

  async #append(request: AppendRequest): Promise<AppendResult> {
    this.#expect(NEEDED.append, { topics: [request.topic], streams: () => streamsIn(request.batch) });
    const isOwn = request.isOwn === true || this.#principal.rights.admin === true;
    const batch = isOwn ? request.batch : this.#allowed(request);
    this.#quota?.use('requestsPerSecond', 1);
    this.#quota?.use('appendBytesPerSecond', request.batch.byteLength);
    if (request.mirrorEpoch !== undefined) this.#expect('manage', { topics: [request.topic] });
    if (this.#isLimitedToStates(request.topic)) {
      await admitScheduleState(this.#parts.streams, request, streamsIn(request.batch));
    }
    // For who restores a topic.
    const isAnywhere = request.isAnywhere === true && this.#mayManage(request.topic);
    const producer = isOwn ? request.producer : this.#ownProducer(request);
    const isAsGiven =
      batch === request.batch && producer === request.producer && isAnywhere === (request.isAnywhere === true);
    // A copy costs as much as the rest of this method.
    return await this.#broker.append(isAsGiven ? request : { ...request, batch, producer, isAnywhere });
  }

  /**
   * A partition knows producers by their id alone. Who may only append to some of its streams could otherwise take the
   * id of a producer of others, by chance or not: records of the one would count as duplicates of the other.
   */
  #ownProducer({ topic, producer }: AppendRequest): ProducerTuple | undefined {
    const { identity, rights } = this.#principal;
    if (producer === undefined || this.#covered.append.get(keyOf(topic)) === rights) return producer;
    const id = digestOf(`${identity.name} ${producer.id}`).toString('hex').slice(0, producer.id.length);
    return { ...producer, id };
  }

  /** A record can delete a stream, as the operation for it does. */
  #allowed({ topic: ref, batch }: Pick<AppendRequest, 'topic' | 'batch'>): Uint8Array {
    const { routes, queues } = this.#parts;
    const allowed = allowedBatch(batch, () => {
      const topic = routes.topic(ref);
      const hasStreams = topic.streams === true || topic.wasSwitched === true;
      return { hasStreams, ofNodes: queues.headersOfNodes(topic) };
    });
    if (allowed === batch || this.#mayManage(ref)) return batch;
    if (allowed !== undefined) return allowed;
    const name = this.#nameOf(ref, this.#principal.rights);
    throw this.#missing('manage', `topic "${name}" for records with the header \`${MARKER_HEADER}\``);
  }

  #isLimitedToStates(ref: TopicRef): boolean {
    if (this.#principal.rights.admin === true) return false;
    return ('name' in ref ? ref.name : this.#parts.routes.nameOf(ref.id)) === SCHEDULES_TOPIC;
  }

  #mayManage(topic: TopicRef): boolean {
    const { rights } = this.#principal;
    return rights.admin === true || isCovered(rights.manage, this.#nameOf(topic, rights));
  }

  async read(request: ReadRequest): Promise<ReadResult> {
    const expectAllowed = (): void => this.#expect(NEEDED.read, subjectOf(request));
    const { recordsMax } = request;
    const read = (signal?: AbortSignal): Promise<ReadResult> => {
      const wanted = { ...request, signal };
      if (recordsMax === undefined) return this.#broker.read(wanted);
      return readFew((part) => this.#broker.read(part), wanted, recordsMax);
    };
    // What the answer has is known only then: it counts for the next read.
    this.#quota?.use('readBytesPerSecond', 0);
    this.#quota?.use('requestsPerSecond', 1);
    const allowed = (): Promise<ReadResult> => this.#whileAllowed(expectAllowed, request, read);
    const result = await withoutEffect(this.#parts.latest.confirmed(allowed));
    this.#quota?.useAnyway('readBytesPerSecond', bytesOf(result));
    return result;
  }

  async subscribe(request: SubscribeRequest): Promise<Reader> {
    const expectAllowed = (): void => this.#expect(NEEDED.subscribe, subjectOf(request));
    const reader = await this.#parts.latest.confirmed(() => {
      expectAllowed();
      return this.#broker.subscribe(request);
    });
    return new GuardedReader(reader, this.#principal, expectAllowed, this.#quota, this.#parts.env.timers);
  }

  take(request: Omit<TakeBody, 'kind'>, signal?: AbortSignal): Promise<TakeResult> {
    const expectAllowed = (): void => this.#expect(NEEDED.take, { topics: [request.topic] });
    const { waitMs } = request;
    const take = async (either?: AbortSignal): Promise<TakeResult> => {
      const result = await this.#takeWithin(request, either);
      this.#quota?.useAnyway('readBytesPerSecond', bytesOf(result));
      return result;
    };
    return this.#parts.latest.confirmed(() => this.#whileAllowed(expectAllowed, { waitMs, signal }, take));
  }

  /** Above its quota, a worker still keeps and settles the jobs that it has. It gets new ones later. */
  async #takeWithin(request: Omit<TakeBody, 'kind'>, signal?: AbortSignal): Promise<TakeResult> {
    const { recordsMax, held, settle, isLeaving, waitMs } = request;
    const pauseMs = recordsMax === 0 ? undefined : this.#quota?.waitMs('readBytesPerSecond');
    if (pauseMs === undefined) return await this.#broker.take(request, signal);
    if (held.length + settle.length === 0 && !isLeaving) {
      this.#quota?.use('readBytesPerSecond', 0);
      return await this.#broker.take(request, signal);
    }
    const result = await this.#broker.take({ ...request, recordsMax: 0 }, signal);
    // Or it would ask again at once.
    const idleMs = settle.length > 0 ? 0 : Math.min(pauseMs, waitMs);
    if (idleMs > 0 && signal?.aborted !== true) {
      await new Promise<void>((resolve) => {
        const timer = this.#parts.env.timers.after(idleMs, resolve);
        signal?.addEventListener('abort', () => {
          timer.cancel();
          resolve();
        });
      });
    }
    return result;
  }

  tail(topic: TopicRef, partition: number, wanted?: WantedLevel): Promise<TailResult> {
    return this.#parts.latest.confirmed(() => {
      this.#expect(NEEDED.tail, { topics: [topic] });
      this.#quota?.use('requestsPerSecond', 1);
      return this.#broker.tail(topic, partition, wanted);
    });
  }

  streamEnds(topic: string, stream: string, findsSequence?: boolean): Promise<StreamEnds | undefined> {
    return this.#parts.latest.confirmed(() => {
      this.#expect(NEEDED.streamEnds, { topics: [{ name: topic }] });
      return this.#broker.streamEnds(topic, stream, findsSequence);
    });
  }

  async hasForks(topic: string, stream: string, began: number): Promise<boolean> {
    this.#expect(NEEDED.hasForks, { topics: [{ name: topic }] });
    return await this.#broker.hasForks(topic, stream, began);
  }

  async markStream(topic: string, stream: string, version: number, headers: HeaderTexts): Promise<boolean> {
    this.#expect(NEEDED.markStream, { topics: [{ name: topic }], streams: () => [stream] });
    this.#quota?.use('requestsPerSecond', 1);
    return await this.#broker.markStream(topic, stream, version, headers);
  }

  async endExpired(topic: string, stream: string, version: number): Promise<boolean> {
    this.#expect(NEEDED.endExpired, { topics: [{ name: topic }], streams: () => [stream] });
    return await this.#broker.endExpired(topic, stream, version);
  }

  async touchStream(topic: string, stream: string, everyMs: number): Promise<number> {
    this.#expect(NEEDED.touchStream, { topics: [{ name: topic }], streams: () => [stream] });
    return await this.#broker.touchStream(topic, stream, everyMs);
  }

  findTopic(name: string): Promise<FoundTopic> {
    return this.#parts.latest.confirmed(() => {
      this.#expect(NEEDED.findTopic, { topics: [{ name }] });
      return this.#broker.findTopic(name);
    });
  }

  cluster(): ClusterInfo {
    this.#expect(NEEDED.cluster);
    return SHOWN.cluster(this.#broker.cluster(), this.#principal.rights);
  }

  readiness(): readonly HealthCheck[] {
    this.#expect(NEEDED.readiness);
    return this.#broker.readiness();
  }

  run<Name extends OperationName>(name: Name, fields: FieldsOf<Name>, signal?: AbortSignal): Promise<ResultOf<Name>>;
  run(name: string, fields: Fields, signal?: AbortSignal): Promise<object>;
  run(name: string, given: Fields, signal?: AbortSignal): Promise<object> {
    return this.#broker.run(name, given, async (operation, fields, carryOut) => {
      const { permission, isRoutine }: OperationRow = OPERATIONS[operation];
      if (isRoutine !== true) this.#quota?.use('requestsPerSecond', 1);
      const subjects = subjectsOf(operation, fields);
      if (CHANGES_OF_GROUPS.includes(operation)) await this.#expectOnGroup(fields as GroupFields);
      const waitMs = Number(fields.waitMs ?? 0);
      const expectAllowed = (): void => this.#expect(permission, subjects);
      const run = (either?: AbortSignal): Promise<object> => {
        if (operation === 'listStreams') return this.#listStreams(fields as FieldsOf<'listStreams'>, carryOut);
        if (operation === 'prepare') return this.#prepare(fields as FieldsOf<'prepare'>);
        if (operation === 'cancelLater') return this.#cancelLater(fields as FieldsOf<'cancelLater'>);
        if (operation === 'syncConsumer') return this.#syncConsumer(fields as FieldsOf<'syncConsumer'>, either);
        return carryOut(either);
      };
      const allowed = async (): Promise<object> => {
        if (operation === 'createQueue' && this.#mayOnlyFind(fields as FieldsOf<'createQueue'>)) {
          return await this.#parts.queues.findQueue(fields as FieldsOf<'createQueue'>);
        }
        return await this.#whileAllowed(expectAllowed, { waitMs, signal }, run);
      };
      const result = await this.#parts.latest.confirmed(allowed);
      // Not for other operations: the caller may have deleted its own token, and then has no rights.
      return operation in SHOWN ? (SHOWN as Record<string, Shown>)[operation]!(result, this.#principal.rights) : result;
    });
  }

  /** The records as the caller may append them to their topics. */
  #prepare(fields: FieldsOf<'prepare'>): Promise<object> {
    this.#quota?.use('requestsPerSecond', 1);
    return this.#parts.outboxes.prepare(fields, undefined, {
      expectVisible: (name) => this.#expect('find', { topics: [{ name }] }),
      allowed: (prepared) => {
        const { topic, batch } = prepared;
        this.#expect('append', { topics: [topic], streams: () => streamsIn(batch) });
        if (this.#isLimitedToStates(topic)) throw deferredStateError();
        this.#quota?.use('appendBytesPerSecond', batch.byteLength);
        return this.#principal.rights.admin === true ? batch : this.#allowed(prepared);
      },
    });
  }

  /** A caller with a permission on some streams cancels only their records. */
  #cancelLater(fields: FieldsOf<'cancelLater'>): Promise<object> {
    const { admin, append = [] } = this.#principal.rights;
    const isWhole = admin === true || isCovered(append, fields.topic);
    return this.#parts.laters.cancelLater(fields, undefined, isWhole ? undefined : append);
  }

  /** A worker that begins with ensureQueue() finds its queue without the right to create it, as it finds its topic. */
  #mayOnlyFind({ topic, queue }: FieldsOf<'createQueue'>): boolean {
    const { rights } = this.#principal;
    const mayManage = rights.admin === true || isCovered(rights.manage, topic);
    return !mayManage && mayDescribeTopic(rights, topic) && this.#parts.queues.find(topic, queue) !== undefined;
  }

  /** @throws LogError UNAUTHENTICATED, FORBIDDEN, TOPIC_NOT_FOUND */
  #expect(permission: Permission, subjects: Subjects = {}): void {
    const { topics = [], newTopics = [], name } = subjects;
    const { rights } = this.#principal;
    if (CHANGES.includes(permission)) for (const topic of topics) this.#expectOfUsers(topic, subjects);
    if (rights.admin === true) return;
    switch (permission) {
      case 'anyone':
      case 'listed':
        return;
      case 'find':
        for (const topic of topics) this.#nameOf(topic, rights);
        break;
      case 'describe':
        for (const topic of topics) {
          const known = this.#nameOf(topic, rights);
          if (!mayDescribeTopic(rights, known)) throw this.#missing('read', `all of topic "${known}"`);
        }
        break;
      case 'append':
      case 'read':
      case 'work':
      case 'manage':
        for (const topic of topics) this.#expectOnTopic(permission, topic, rights, subjects);
        break;
      case 'use':
        this.#expectName(name, rights);
        for (const topic of topics) this.#expectOnTopic('read', topic, rights);
        return;
      case 'prepare':
        this.#expectName(name, rights);
        return;
      case 'inspect':
        if (rights.monitor !== true) this.#expectName(name, rights);
        return;
      case 'monitor':
        if (rights.monitor !== true) throw this.#missing('monitor');
        return;
      case 'admin':
        throw this.#missing('admin');
      default:
        permission satisfies never;
    }
    for (const created of newTopics) {
      if (!isCovered(rights.manage, created)) throw this.#missing('manage', `topic "${created}"`);
    }
    // An operation without a topic, which only an error in its row can cause.
    if (topics.length + newTopics.length === 0) throw this.#missing('admin');
  }

  /** Only the cluster itself changes its own topics. */
  #expectOfUsers(ref: TopicRef, { streams }: Subjects): void {
    const { routes } = this.#parts;
    const name = 'name' in ref ? ref.name : routes.nameOf(ref.id);
    if (name === SCHEDULES_TOPIC && streams !== undefined) return;
    if (name?.startsWith('.') === true) throw routes.unknownTopic(ref);
  }

  /** Who may use a name for a lock may also use it for a schedule. */
  #expectOnSchedules(right: TopicRight, rights: Rights, { streams, isPartial }: Subjects): void {
    // A list has only what the caller may use.
    if (isPartial || (right === 'read' && rights.monitor === true)) return;
    const names = streams?.() ?? [];
    const foreign = names.find((name) => !isCovered(rights.names, name));
    if (foreign !== undefined) throw this.#missing('names', `"${foreign}"`);
    if (names.length === 0) throw this.#missing('monitor');
  }

  #expectOnTopic(right: TopicRight, ref: TopicRef, rights: Rights, subjects: Subjects = {}): void {
    const key = keyOf(ref);
    const covered = this.#covered[right];
    if (covered.get(key) === rights) return;
    const name = this.#nameOf(ref, rights);
    if (name === SCHEDULES_TOPIC) {
      this.#expectOnSchedules(right, rights, subjects);
      return;
    }
    if (!isCovered(rights[right], name)) {
      this.#expectOnStreams(right, name, rights, subjects);
      return;
    }
    if (covered.size >= COVERED_MAX) covered.clear();
    covered.set(key, rights);
  }

  /** For a caller without the right on the whole topic. */
  #expectOnStreams(right: TopicRight, topic: string, rights: Rights, { streams, isPartial }: Subjects): void {
    const hasSome = streamPatterns(rights[right], topic).length > 0;
    const names = hasSome && streams !== undefined ? streams() : [];
    if (!(hasSome && isPartial) && names.length === 0) throw this.#missing(right, `topic "${topic}"`);
    const foreign = names.find((stream) => !isStreamCovered(rights[right], topic, stream));
    if (foreign !== undefined) throw this.#missing(right, `stream ${shown(foreign)} of topic "${topic}"`);
    // Nodes of the first version forward a read without the name of its stream. They know no topics with streams.
    if (this.#parts.routes.topic({ name: topic }).streams !== true) throw withoutStreams(topic);
  }

  /** The part of a list that the caller may read. Pages without such a stream are left out, up to a number. */
  async #listStreams(fields: FieldsOf<'listStreams'>, listAll: () => Promise<object>): Promise<object> {
    const { rights } = this.#principal;
    const { topic } = fields;
    const isOfSchedules = topic === SCHEDULES_TOPIC;
    const isWhole = isOfSchedules ? rights.monitor === true : isCovered(rights.read, topic);
    if (rights.admin === true || isWhole) return await listAll();
    const mayRead = ({ stream }: ListedStream): boolean =>
      isOfSchedules ? isCovered(rights.names, stream) : isStreamCovered(rights.read, topic, stream);
    let page = await this.#parts.streams.listStreams(fields);
    for (let pages = 1; ; pages += 1) {
      const streams = page.streams.filter(mayRead);
      if (streams.length > 0 || page.next === undefined || pages === LISTED_PAGES_MAX) return { ...page, streams };
      page = await this.#parts.streams.listStreams({ ...fields, after: page.next });
    }
  }

  /** @throws LogError as for a topic that does not exist, when the caller has no right on it. */
  #nameOf(ref: TopicRef, rights: Rights): string {
    const { routes } = this.#parts;
    const name = 'name' in ref ? ref.name : routes.nameOf(ref.id);
    if (name === SCHEDULES_TOPIC) return name;
    if (name === undefined || !mayKnowTopic(rights, name)) throw routes.unknownTopic(ref);
    return name;
  }

  #expectName(name: string | undefined, rights: Rights): void {
    if (name === undefined || !isCovered(rights.names, name)) throw this.#missing('names', `"${name}"`);
  }

  /** A caller with the id or the instance of a consumer takes its partitions, also those of topics not named here. */
  async #syncConsumer(fields: FieldsOf<'syncConsumer'>, signal?: AbortSignal): Promise<object> {
    const { groups } = this.#parts;
    try {
      return await groups.syncConsumer(fields, signal, true);
    } catch (error) {
      if (!LogError.is(error) || error.code !== 'FORBIDDEN') throw error;
      await this.#expectOnGroup(fields);
      return await groups.syncConsumer(fields, signal);
    }
  }

  /** As the group has them: the request does not name them. */
  async #expectOnGroup({ group, lock, consumer, owner, instance }: GroupFields): Promise<void> {
    const name = group ?? lock;
    this.#expect('use', { name });
    if (this.#principal.rights.admin === true) return;
    const { groups, routes } = this.#parts;
    const ids = await groups.topicsOf(name!, consumer ?? owner, instance);
    const topics = [...ids].flatMap((id) => routes.nameOf(id) ?? []);
    const { rights } = this.#principal;
    // Without a name, which the caller may not know.
    if (!topics.every((topic) => isCovered(rights.read, topic))) throw this.#missing('read', `all topics of "${name}"`);
  }

  #missing(right: keyof Rights, on?: string): LogError {
    const { identity } = this.#principal;
    const reason = `User "${identity.name}" needs the right \`${right}\`${on === undefined ? '' : ` on ${on}`}.`;
    this.#parts.audit.count(identity, { action: right, result: 'denied', reason });
    return new LogError('FORBIDDEN', reason);
  }

  /**
   * Ends a wait when the caller loses the right.
   * @param carryOut Ends its wait early when the signal is aborted.
   */
  async #whileAllowed<T>(
    expectAllowed: () => void,
    { waitMs, signal }: { readonly waitMs: number; readonly signal?: AbortSignal | undefined },
    carryOut: (signal?: AbortSignal) => Promise<T>,
  ): Promise<T> {
    expectAllowed();
    if (waitMs === 0) return await carryOut(signal);
    const wait = new AbortController();
    const end = (): void => wait.abort();
    signal?.addEventListener('abort', end);
    if (signal?.aborted) end();
    let stop = (): void => undefined;
    const lost = new Promise<never>((_, reject) => {
      stop = this.#principal.watch(() => {
        const refusal = refusalOf(expectAllowed);
        if (refusal === undefined) return;
        const { code, message, details } = refusal;
        // What came with the request, such as settlements, may have happened.
        reject(new LogError(code, message, { details, outcome: 'unknown' }));
        end();
      });
    });
    try {
      return await Promise.race([carryOut(wait.signal), lost]);
    } finally {
      stop();
      signal?.removeEventListener('abort', end);
    }
  }
}

/** Checks before each result, and ends a wait when the caller loses the right. */
class GuardedReader implements Reader {
  readonly #reader: Reader;
  readonly #principal: Principal;
  readonly #expectAllowed: () => void;
  readonly #quota: UserQuota | undefined;
  readonly #timers: Pick<Timers, 'after'>;
  #endPause: (() => void) | undefined;

  constructor(
    reader: Reader,
    principal: Principal,
    expectAllowed: () => void,
    quota: UserQuota | undefined,
    timers: Pick<Timers, 'after'>,
  ) {
    this.#quota = quota;
    this.#timers = timers;
    this.#reader = reader;
    this.#principal = principal;
    this.#expectAllowed = expectAllowed;
  }

  get topicId(): number {
    return this.#reader.topicId;
  }

  get position(): number {
    return this.#reader.position;
  }

  get earliest(): number {
    return this.#reader.earliest;
  }

  get tail(): number {
    return this.#reader.tail;
  }

  get restsAt(): number | undefined {
    return this.#reader.restsAt;
  }

  get isStranded(): boolean {
    return this.#reader.isStranded;
  }

  stamp(): ReadStamp {
    return this.#reader.stamp();
  }

  async next(bytesMax: number, onWaiting?: () => void): Promise<ReadResult> {
    this.#expectAllowed();
    const stop = this.#principal.watch(() => {
      if (refusalOf(this.#expectAllowed) !== undefined) this.close();
    });
    try {
      await this.#pause(this.#quota?.waitMs('readBytesPerSecond'));
      const result = await this.#reader.next(bytesMax, onWaiting);
      this.#expectAllowed();
      this.#quota?.useAnyway('readBytesPerSecond', bytesOf(result));
      return result;
    } catch (error) {
      // Closed for this reason, perhaps.
      this.#expectAllowed();
      throw error;
    } finally {
      stop();
    }
  }

  close(): void {
    this.#reader.close();
    this.#endPause?.();
  }

  /** Above the quota it can last for minutes. */
  async #pause(waitMs: number | undefined): Promise<void> {
    if (waitMs === undefined) return;
    await new Promise<void>((resolve) => {
      const timer = this.#timers.after(waitMs, resolve);
      this.#endPause = () => {
        timer.cancel();
        resolve();
      };
    });
  }
}

type NamingFields = Partial<
  FieldsOf<'describeStream'> &
    FieldsOf<'createQueue'> &
    FieldsOf<'syncConsumer'> &
    FieldsOf<'savePositions'> &
    FieldsOf<'acquireLock'> &
    FieldsOf<'decide'>
>;

type GroupFields = Partial<FieldsOf<'syncConsumer'> & FieldsOf<'releaseLock'>>;

/** By the names of the fields, which mean the same in every operation but two. */
function subjectsOf(operation: OperationName, fields: Fields): Subjects {
  if (operation === 'createTopic') return { newTopics: [(fields as FieldsOf<'createTopic'>).name] };
  const { topic, stream, topics = [], positions = [], group, lock, outbox, deadLetters } = fields as NamingFields;
  const names = [...(topic === undefined ? [] : [topic]), ...topics, ...positions.map((position) => position.topic)];
  const isSet = operation === 'setQueue' && deadLetters !== undefined;
  const letters = (operation === 'createQueue' || isSet) && deadLettersOf(topic!, deadLetters);
  return {
    topics: names.map((name) => ({ name })),
    ...(stream !== undefined && { streams: () => [stream] }),
    isPartial: operation === 'listStreams' || operation === 'cancelLater',
    newTopics: letters === false ? [] : [letters],
    name: group ?? lock ?? outbox,
  };
}

type Shown = (result: object, rights: Rights) => object;

/** The part of an answer that its caller may see. */
const SHOWN: {
  readonly [Name in OperationsWith<'find' | 'listed' | 'inspect'>]: (
    result: ResultOf<Name>,
    rights: Rights,
  ) => ResultOf<Name>;
} = {
  listTopics: ({ topics }, rights) => ({
    topics: topics.filter(({ name }) => mayKnowTopic(rights, name)).map((topic) => shownTopic(topic, rights)),
  }),
  describeTopic: shownTopic,
  listPrepared: (result, rights) => ({
    ...result,
    prepared: result.prepared.filter(({ outbox }) => maySeeAll(rights) || isCovered(rights.names, outbox)),
  }),
  listGroups: (result, rights) => {
    if (maySeeAll(rights)) return result;
    return { ...result, groups: result.groups.filter(({ group }) => isCovered(rights.names, group)) };
  },
  describeGroup: (result, rights) => ({
    ...result,
    consumers: result.consumers.map((consumer) => {
      return { ...consumer, topics: consumer.topics.filter((topic) => mayKnowTopic(rights, topic)) };
    }),
    partitions: result.partitions.filter(({ topic }) => mayDescribeTopic(rights, topic)),
  }),
  cluster: (result, rights) => {
    if (maySeeAll(rights)) return result;
    // With the id of its disk, a stranger could pose as a node.
    return { ...result, nodes: result.nodes.map((node) => ({ ...node, diskUuid: undefined })) };
  },
};

/** The token may be new. That of a caller who has logged in was known here. */
function isUnknownCaller(error: unknown): boolean {
  return LogError.is(error) && error.code === 'UNAUTHENTICATED';
}

/** A right on streams shows where they are, and not how much the others have. */
function shownTopic(topic: TopicInfo, rights: Rights): TopicInfo {
  if (mayDescribeTopic(rights, topic.name)) return topic;
  const { name, id, streams, partitions } = topic;
  const places = partitions.map(({ streamsFrom: _, ...place }) => ({ ...place, earliest: 0, tail: 0 }));
  const retention = { maxBytes: undefined, maxAgeMs: undefined, maxRecords: undefined };
  return { name, id, streams, retention, partitions: places };
}

function keyOf(ref: TopicRef): string | number {
  return 'name' in ref ? ref.name : ref.id;
}

function subjectOf({ topic, stream }: Pick<ReadRequest, 'topic' | 'stream'>): Subjects {
  return { topics: [topic], ...(stream !== undefined && { streams: () => [stream] }) };
}

/** The streams of all records of a batch. None: a record has no stream, or it cannot be seen which one. */
function streamsIn(batch: Uint8Array): readonly string[] {
  if (!hasPlainRecords(batch)) return [];
  const names = new Set<string | undefined>();
  visitKeys(batch, ({ key }) => void names.add(key && nameOfKey(key)));
  return names.has(undefined) ? [] : [...(names as Set<string>)];
}

/** Undefined: the bytes are no text, so that two keys could look the same. */
function nameOfKey(key: Uint8Array): string | undefined {
  try {
    return KEY_TEXT.decode(key);
  } catch {
    return undefined;
  }
}

function bytesOf({ batches }: Pick<ReadResult, 'batches'>): number {
  return batches.reduce((sum, { byteLength }) => sum + byteLength, 0);
}

function maySeeAll({ admin, monitor }: Rights): boolean {
  return admin === true || monitor === true;
}

function refusalOf(expectAllowed: () => unknown): LogError | undefined {
  try {
    expectAllowed();
    return undefined;
  } catch (error) {
    if (LogError.is(error)) return error;
    throw error;
  }
}
