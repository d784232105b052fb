/**
 * The operations of a node for one caller, so that everything it requests has a name, an address and a protocol: in the
 * log, in the metrics, and for the limits that count per connection. Whether the caller may is decided in front of this
 * (permissions/guard.ts).
 */
import type { Env, LogFields } from '../base/env.ts';
import type { Metrics } from '../base/metrics.ts';
import type {
  AppendRequest,
  AppendResult,
  Caller,
  FoundTopic,
  Identity,
  Reader,
  ReadRequest,
  ReadResult,
  SubscribeRequest,
  TailResult,
} from '../broker/api.ts';
import { withClientProducer } from '../broker/cluster-producers.ts';
import type { Feature } from '../broker/feature.ts';
import { type Fetch, withoutEffect } from '../broker/fetch.ts';
import type { NodeOperations } from '../broker/nodes.ts';
import type { Produce } from '../broker/produce.ts';
import type { Shedding } from '../broker/shedding.ts';
import { appendOnce } from '../broker/stream-producer.ts';
import type { TopicUsages } from '../broker/topic-usage.ts';
import type { Topics } from '../broker/topics.ts';
import type { Streams } from '../features/streams/streams.ts';
import type { HealthCheck, Readiness, Routes } from '../node/index.ts';
import {
  ACCESS_OPERATIONS,
  type ClusterInfo,
  checkedFields,
  type Fields,
  type HeaderTexts,
  isOperation,
  LogError,
  NODE_OPERATIONS,
  OPERATIONS,
  type OperationName,
  type OperationRow,
  type StreamEnds,
  type TakeBody,
  TOPIC_OPERATIONS,
  type TopicRef,
  type WantedLevel,
} from '../protocol/index.ts';
import type { Access } from './access/access.ts';
import type { Audit, AuditEvent } from './access/audit.ts';
import type { Principal } from './access/principal.ts';
import { textWithoutSecrets, withoutSecrets } from './access/secrets.ts';
import type { Laters, Outboxes } from './frame-later.ts';
import type { Groups, Queues, TakeResult } from './frame-queues.ts';
import type { Overviews } from './overview/overviews.ts';

export interface CallerBrokerParts {
  readonly nodeId: string;
  readonly version: string;
  readonly env: Env;
  readonly metrics: Metrics;
  readonly routes: Routes;
  readonly produce: Produce;
  readonly fetch: Fetch;
  readonly topics: Topics;
  readonly nodes: NodeOperations;
  readonly groups: Groups;
  readonly queues: Queues;
  readonly streams: Streams;
  readonly laters: Laters;
  readonly outboxes: Outboxes;
  readonly features: readonly Feature[];
  readonly access: Access;
  readonly overviews: Overviews;
  readonly audit: Audit;
  readonly usages: TopicUsages;
  readonly readiness: Readiness;
  readonly shedding: Shedding;
  isStopping(): boolean;
}

/** What the log says of an operation that changes something, by the `result` of its metric. */
const RESULTS = {
  done: 'an operation was carried out',
  refused: 'an operation was refused and changed nothing',
  unknown: 'an operation failed and may have had an effect',
} as const;

/** For lines of the log. */
export function callerFields({ name, address, protocol }: Identity): LogFields {
  return { caller: name, address, protocol };
}

interface ReportedFacts {
  readonly fields?: Fields | undefined;
  readonly code?: string | undefined;
  readonly reason?: string | undefined;
}

/** Carries out an operation if its caller may. */
type Guarded = (
  operation: OperationName,
  fields: Fields,
  carryOut: (signal?: AbortSignal) => Promise<object>,
) => Promise<object>;

export class CallerBroker {
  readonly caller: Caller;
  readonly #parts: CallerBrokerParts;
  readonly #principal: Principal;

  constructor(parts: CallerBrokerParts, principal: Principal) {
    this.caller = { ...principal.identity, inflightBytes: 0 };
    this.#parts = parts;
    this.#principal = principal;
  }

  async append(request: AppendRequest): Promise<AppendResult> {
    const { laters, usages, isStopping } = this.#parts;
    if (isStopping()) throw new LogError('DRAINING', undefined, { details: { retryAfterMs: 0 } });
    if (request.later !== undefined) return await laters.accept({ ...request, later: request.later }, this.caller);
    const result = await this.#produce(withClientProducer(request));
    usages.onAppended(result.topicId, result.recordCount, request.batch.byteLength);
    return result;
  }

  #produce(request: AppendRequest): Promise<AppendResult> {
    const { produce, routes } = this.#parts;
    const { producer, sequencedStream: stream } = request;
    if (producer === undefined || stream === undefined) return produce.append(request, this.caller);
    const log = {
      append: (each: AppendRequest) => produce.append(each, this.caller),
      streamEnds: this.streamEnds.bind(this),
    };
    return appendOnce(log, { topic: routes.topic(request.topic).name, stream, producer, request });
  }

  read(request: ReadRequest): Promise<ReadResult> {
    return withoutEffect(this.#parts.fetch.read(request, this.caller));
  }

  subscribe(request: SubscribeRequest): Promise<Reader> {
    return withoutEffect(this.#parts.fetch.subscribe(request, this.caller));
  }

  take(request: Omit<TakeBody, 'kind'>, signal?: AbortSignal): Promise<TakeResult> {
    return this.#parts.queues.take(request, signal);
  }

  tail(topic: TopicRef, partition: number, wanted?: WantedLevel): Promise<TailResult> {
    return withoutEffect(this.#parts.fetch.tail(topic, partition, this.caller, wanted));
  }

  streamEnds(topic: string, stream: string, findsSequence?: boolean): Promise<StreamEnds | undefined> {
    return withoutEffect(this.#parts.streams.streamEnds(topic, stream, findsSequence));
  }

  hasForks(topic: string, stream: string, began: number): Promise<boolean> {
    return withoutEffect(this.#parts.streams.hasForks(topic, stream, began));
  }

  async markStream(topic: string, stream: string, version: number, headers: HeaderTexts): Promise<boolean> {
    const isMarked = await this.#parts.streams.mark(topic, stream, headers, version);
    // For people a Durable Stream is deleted by that, also while its forks keep its records.
    if (isMarked) this.#report('deleteStream', 'done', { fields: { topic, stream } });
    return isMarked;
  }

  endExpired(topic: string, stream: string, version: number): Promise<boolean> {
    return this.#parts.streams.endExpired(topic, stream, version);
  }

  touchStream(topic: string, stream: string, everyMs: number): Promise<number> {
    return this.#parts.streams.touchStream(topic, stream, everyMs);
  }

  async findTopic(name: string): Promise<FoundTopic> {
    const { id, partitions } = this.#parts.routes.topic({ name });
    return { id, partitions: partitions.length };
  }

  cluster(): ClusterInfo {
    return this.#parts.nodes.clusterFor(this.caller);
  }

  readiness(): readonly HealthCheck[] {
    const { readiness, shedding } = this.#parts;
    return [...readiness.checks(), shedding.check()];
  }

  async run(name: string, given: Fields, guarded: Guarded): Promise<object> {
    const { nodeId, version, topics, nodes, features, access, overviews } = this.#parts;
    if (!isOperation(name)) {
      const what = `Node ${nodeId} (version ${version}) has no operation ${JSON.stringify(name.slice(0, 64))}.`;
      throw new LogError('UNSUPPORTED', what);
    }
    const handlers: unknown = (
      [
        [ACCESS_OPERATIONS, access],
        ...features.map(({ operations }) => [operations, operations] as const),
        [TOPIC_OPERATIONS, topics],
        [NODE_OPERATIONS, nodes],
      ] as const
    ).find(([operations]) => Object.hasOwn(operations, name))![1];
    let fields: Fields | undefined;
    try {
      fields = checkedFields(name, given);
      const checked = fields;
      type Handler = (fields: Fields, signal: AbortSignal | undefined) => Promise<object>;
      const result = await guarded(name, checked, async (signal) => {
        // These depend on the caller.
        if (name === 'cluster') return this.cluster();
        if (name === 'whoami') return this.#principal.info();
        if (name === 'createSession') return await access.createSession(this.#principal, checked);
        if (name === 'endSession') return await access.endSession(this.#principal);
        if (name === 'overview') return await overviews.overview(checked);
        return await (handlers as Record<string, Handler>)[name]!(checked, signal);
      });
      this.#report(name, 'done', { fields });
      return result;
    } catch (error) {
      const { code, outcome, message } = error as Partial<LogError>;
      this.#report(name, outcome === 'none' ? 'refused' : 'unknown', { fields, code, reason: message });
      throw error;
    }
  }

  #report(operation: OperationName, result: keyof typeof RESULTS, given: ReportedFacts): void {
    const { protocol } = this.caller;
    const { env, metrics } = this.#parts;
    metrics.add('logdrive_operations_total', 1, { operation, protocol, result });
    const row: OperationRow = OPERATIONS[operation];
    if (row.effect === 'none') return;
    const facts = shownFacts(row, given);
    const event = { action: operation, result, on: facts.fields, reason: facts.reason };
    const isNews = row.isRoutine !== true && this.#audit(event, facts.code, isFrequent(row) || result === 'refused');
    const fields = { operation, ...facts, ...callerFields(this.caller) };
    if (isNews) env.logger.info(fields, RESULTS[result]);
    else env.logger.debug(fields, RESULTS[result]);
  }

  /**
   * @param isCounted A caller can cause it as often as it likes: the log and the audit must not grow with that.
   * @returns whether the log needs a line for it.
   */
  #audit(event: AuditEvent, code: string | undefined, isCounted: boolean): boolean {
    const { audit } = this.#parts;
    // The guard has reported the missing right.
    if (code === 'FORBIDDEN') return false;
    if (isCounted) return audit.count(this.caller, event);
    audit.record(this.caller, event);
    return true;
  }
}

/** Programs without any right to change settings can repeat it. */
function isFrequent({ effect, permission }: OperationRow): boolean {
  return permission === 'anyone' || (effect === 'idempotent' && (permission === 'append' || permission === 'use'));
}

/** For the log and the audit. */
function shownFacts(
  { secretFields = [], isRoutine }: OperationRow,
  { fields, code, reason }: ReportedFacts,
): ReportedFacts {
  // The lists of a routine request are long, and there are many of them.
  const isShown = ([name, value]: [string, unknown]): boolean =>
    !secretFields.includes(name) && (isRoutine !== true || typeof value !== 'object');
  return {
    ...(fields && { fields: withoutSecrets(Object.fromEntries(Object.entries(fields).filter(isShown))) }),
    ...(code !== undefined && { code }),
    ...(reason !== undefined && { reason: textWithoutSecrets(reason) }),
  };
}
