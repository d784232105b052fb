/**
 * Records for later, on any node. They wait in the internal topic `.later`, and the leader of one of its partitions
 * appends them to their topic when they are due (later-leader.ts). The target chooses the partition, so that it gets
 * all records for later in order.
 */

import type { Admission } from '../../broker/admission.ts';
import type { AppendRequest, AppendResult, Caller, When } from '../../broker/api.ts';
import { askAll, LeaderRequests, REQUEST_MS, type SendOptions } from '../../broker/leader-requests.ts';
import type { OnTopics } from '../../broker/on-topics.ts';
import type { Produce } from '../../broker/produce.ts';
import { checkDeferredBatch } from '../../broker/record-check.ts';
import { TICK_MS } from '../../broker/running-time.ts';
import type { Shedding } from '../../broker/shedding.ts';
import { type AnswerOf, type CallOf, decodeCall, encodeCall } from '../../cluster/index.ts';
import type { CatalogPartition, CatalogTopic } from '../../machines/index.ts';
import type { InternalTopic } from '../../node/index.ts';
import {
  decodeRecords,
  type FieldsOf,
  type Handlers,
  isStreamCovered,
  type LATER_OPERATIONS,
  LATER_PER_PAGE_MAX,
  type LaterInfo,
  type LaterList,
  LogError,
  laterId,
  parseLaterId,
} from '../../protocol/index.ts';
import { LaterLeader } from './later-leader.ts';
import { LATER_TOPIC, ROUTING_LEVEL } from './later-topic.ts';
import type { Due, Later } from './machine/index.ts';
import type { Outboxes } from './outbox/outboxes.ts';
import { isChosenByKey } from './routing.ts';

export interface LatersParts extends OnTopics {
  readonly produce: Produce;
  readonly admission: Admission;
  readonly shedding: Shedding;
  readonly batchBytesMax: number;
  /** Limit of the bytes that wait for one partition. Absent or 0: there is none. */
  readonly delayedBytesMax?: number | undefined;
  readonly outboxes: Outboxes;
}

const PAGE = 100;
/** Of the batches in a list. */
const LISTED_BYTES_MAX = 1024 * 1024;
const CURSOR = /^(\d+)-(\d+)-(\d+)$/;
const KEY_TEXT = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/** A place in the order of a list: by due time, then by partition of `.later`, then by id. */
interface Place extends Due {
  readonly source: number;
}

export class Laters implements Handlers<typeof LATER_OPERATIONS> {
  readonly #parts: LatersParts;
  readonly #requests: LeaderRequests;
  /** By group: the partitions of `.later` that this node leads. */
  readonly #led = new Map<number, LaterLeader>();
  /** Limits what all partitions have in flight, as for a connection. */
  readonly #caller: Caller = { name: 'later', address: '', protocol: 'in-process', inflightBytes: 0 };

  #dueMs = 0;

  constructor(parts: LatersParts) {
    this.#parts = parts;
    this.#requests = new LeaderRequests(parts, (_, body) => this.onRequest(body));
  }

  /** See InternalTopic.lead. */
  lead(...[partition, machine, log]: Parameters<InternalTopic['lead']>): () => void {
    const { env, metrics, host, topics, produce, batchBytesMax, delayedBytesMax, outboxes } = this.#parts;
    const { groupId } = host.catalog.topic(LATER_TOPIC.name)!.partitions[partition]!;
    const leader: LaterLeader = new LaterLeader({
      env,
      groupId,
      machine: machine as Later,
      log,
      batchBytesMax,
      waitingBytesMax: delayedBytesMax === 0 ? undefined : delayedBytesMax,
      onFull: () => metrics.add('logdrive_later_refused_total'),
      tryRaiseLevel: (level) => topics.tryRaiseLevel(level),
      catalog: () => host.catalog,
      append: (request) => produce.append(request, this.#caller),
      onSent: (records) => metrics.add('logdrive_later_delivered_total', records),
      onDropped: (records) => metrics.add('logdrive_later_dropped_total', records),
      keptFrom: () => outbox.keptFrom,
    });
    const outbox = outboxes.lead(groupId, { env, log, later: leader });
    this.#led.set(groupId, leader);
    return () => {
      outbox.end();
      leader.end();
      if (this.#led.get(groupId) === leader) this.#led.delete(groupId);
    };
  }

  tick(): void {
    const nowMs = this.#parts.env.clock.monotonicMs();
    if (nowMs < this.#dueMs) return;
    this.#dueMs = nowMs + TICK_MS;
    let [stopped, undecided, overdueMs] = [0, 0, 0];
    for (const leader of this.#led.values()) {
      stopped += leader.stopped;
      undecided += leader.undecided;
      overdueMs = Math.max(overdueMs, leader.overdueMs);
    }
    this.#parts.metrics.set('logdrive_later_stopped', stopped);
    this.#parts.metrics.set('logdrive_later_undecided', undecided);
    this.#parts.metrics.set('logdrive_later_overdue_seconds', overdueMs / 1_000);
  }

  /** Takes records that are to wait. What would stop them when they are due is refused now. */
  async accept(request: AppendRequest & { readonly later: When }, caller: Caller): Promise<AppendResult> {
    const { routes, topics, admission, shedding, batchBytesMax, env } = this.#parts;
    shedding.expect(request.isLowPriority === true ? 'appends of clients with low priority' : 'appends');
    const { batch, producer, later, timeoutMs = REQUEST_MS } = request;
    const route = routes.partition(request.topic, request.partition);
    checkDeferredBatch(route, batch, { batchBytesMax });
    const target = route.partition.groupId;
    const isByKey = isChosenByKey(route.topic, { target, batch }, later.routing);
    admission.admit(caller, batch.length);
    try {
      const waiting = await topics.ensureInternal(LATER_TOPIC);
      if (producer !== undefined || isByKey === true) await topics.tryRaiseLevel(ROUTING_LEVEL);
      const { groupId } = sourceOf(waiting, target);
      const call = { groupId, accept: { target, delayMs: later.delayMs, atMs: later.atMs, producer, isByKey } };
      const deadlineMs = env.clock.monotonicMs() + Math.min(timeoutMs, REQUEST_MS);
      const options = { bytes: [batch], isRepeatable: producer !== undefined };
      const { accepted } = await this.#send(call, deadlineMs, options);
      const { id: baseOffset, ...place } = accepted!;
      const { id: topicId, name: topic } = route.topic;
      return { topicId, topic, partition: request.partition, recordCount: 1, baseOffset, ...place };
    } finally {
      admission.release(caller, batch.length);
    }
  }

  /** From any node, for a partition of `.later` that this one leads. */
  async onRequest(body: Uint8Array): Promise<readonly Uint8Array[]> {
    const { head, bytes } = decodeCall(body, 'later');
    const { groupId, accept, cancel, list, resolve } = head;
    const leader = this.#led.get(groupId);
    if (leader === undefined) throw new LogError('NOT_LEADER');
    const answer = (fields: AnswerOf<'later'>, batches?: readonly Uint8Array[]): Uint8Array[] =>
      encodeCall(fields, batches);
    if (accept !== undefined)
      return answer({ accepted: await leader.accept(accept.target, accept, bytes, accept.producer) });
    if (cancel !== undefined) {
      const { target, id, minute, only } = cancel;
      const isAllowed = only && ((batch: Uint8Array): boolean => isWithin(only, batch));
      return answer({ isCancelled: await leader.cancel(target, id, minute, isAllowed) });
    }
    if (resolve !== undefined) return answer({ records: await leader.resolve(resolve.targets, resolve.isDropped) });
    const { targets, after, max, hasBatches } = list!;
    const { listed, until } = await leader.list(targets, after, { max, bytesMax: LISTED_BYTES_MAX });
    const trouble = targets.map((target) => leader.troubleOf(target) ?? '');
    const rows = listed.map(({ id, dueMs, target, isCommitted, batch }) => {
      return { id, dueMs, target, isCommitted, ...factsOf(batch), bytes: batch.length };
    });
    return answer({ listed: rows, until, trouble }, hasBatches ? listed.map(({ batch }) => batch) : undefined);
  }

  async listLater(fields: FieldsOf<'listLater'>): Promise<LaterList> {
    const { topic: name, max = PAGE, after, batches: hasBatches = false, partial = false } = fields;
    if (max > LATER_PER_PAGE_MAX) throw new LogError('INVALID', `max is at most ${LATER_PER_PAGE_MAX}, not ${max}.`);
    const from = after === undefined ? undefined : placeOf(after);
    const { routes, env } = this.#parts;
    const topic = routes.topic({ name });
    const nowMs = env.clock.nowMs();
    const sources = this.#sources;
    const targets = topic.partitions.map((placed) => placed.groupId);
    const { answers: pages, missing } = await askAll(
      sources,
      env,
      partial,
      async ({ partition: source, groupId }, ...limits) => {
        // Of what is read behind the end of the page, nothing is shown.
        const list = { targets, after: behind(from, source), max: Math.ceil(max / sources.length), hasBatches };
        const { listed = [], until, trouble = [], bytes } = await this.#send({ groupId, list }, ...limits);
        let at = 0;
        const rows = listed.map(({ target, bytes: length = 0, ...row }) => {
          at += length;
          const batch = hasBatches ? Buffer.from(bytes.subarray(at - length, at)).toString('base64') : undefined;
          const place = targets.indexOf(target);
          const isLate = row.dueMs <= nowMs && trouble[place] !== '';
          const { partition } = topic.partitions[place]!;
          return { ...row, source, partition, batch, ...(isLate && { trouble: trouble[place] }) };
        });
        return { rows, until: until && { ...until, source } };
      },
    );
    // What is behind the end of an unfinished page may have others before it.
    const end = pages.flatMap(({ until }) => until ?? []).sort(byPlace)[0];
    const found = pages.flatMap(({ rows }) => rows).sort(byPlace);
    const shown = found.filter((row) => end === undefined || byPlace(row, end) <= 0).slice(0, max);
    const isAll = end === undefined && shown.length === found.length;
    const last = shown.length === max ? shown.at(-1)! : end;
    return {
      later: shown.map(({ source, isCommitted, ...row }): LaterInfo => {
        // None that cancelLater() takes.
        return { ...row, id: isCommitted === true ? `${row.id}@${source}` : laterId(row.partition, row.id, row.dueMs) };
      }),
      ...(!isAll && last !== undefined && { next: `${last.dueMs}-${last.source}-${last.id}` }),
      ...(missing.length > 0 && { missing }),
    };
  }

  /** @param patterns The permissions of a caller who may append only to some streams of the topic. */
  async cancelLater(
    { topic: name, id, topicId }: FieldsOf<'cancelLater'>,
    _signal?: AbortSignal,
    patterns?: readonly string[],
  ): Promise<{ readonly cancelled: boolean }> {
    const { partition, offset, minute } = parseLaterId(id);
    const { routes, host, topics } = this.#parts;
    // Ids are unique within one topic only. An older topic than the caller's means that this node's catalog lags.
    const { id: present } = routes.topic({ name });
    if (topicId !== undefined && present > topicId) return { cancelled: false };
    if (topicId !== undefined && present < topicId)
      throw new LogError('NOT_YET', 'This node does not know the topic yet.');
    // A leader of 0.3.0 would ignore the patterns.
    if (patterns !== undefined && !(await topics.tryRaiseLevel(ROUTING_LEVEL))) {
      const what = `Until all nodes run version 0.4.0, canceling needs the right \`append\` on all of topic "${name}".`;
      throw new LogError('FORBIDDEN', what);
    }
    const only = patterns && { topic: name, patterns };
    const target = routes.partition({ name }, partition).partition.groupId;
    const waiting = host.catalog.topic(LATER_TOPIC.name);
    if (waiting === undefined) return { cancelled: false };
    const call = { groupId: sourceOf(waiting, target).groupId, cancel: { target, id: offset, minute, only } };
    const { isCancelled = false } = await this.#send(call, undefined, { isRepeatable: true });
    return { cancelled: isCancelled };
  }

  async resolveLater({ topic, drop = false }: FieldsOf<'resolveLater'>): Promise<{ readonly records: number }> {
    const targets = this.#parts.routes.topic({ name: topic }).partitions.map(({ groupId }) => groupId);
    const answers = await Promise.all(
      this.#sources.map(({ groupId }) => this.#send({ groupId, resolve: { targets, isDropped: drop } })),
    );
    return { records: answers.reduce((sum, { records = 0 }) => sum + records, 0) };
  }

  /** The partitions of `.later`: committed transactions wait in any of them. */
  get #sources(): readonly CatalogPartition[] {
    return this.#parts.host.catalog.topic(LATER_TOPIC.name)?.partitions ?? [];
  }

  async #send(
    call: CallOf<'later'>,
    deadlineMs: number = this.#parts.env.clock.monotonicMs() + REQUEST_MS,
    options: SendOptions = {},
  ): Promise<AnswerOf<'later'> & { readonly bytes: Uint8Array }> {
    const { head, bytes } = await this.#requests.send(call.groupId, 'later', call, deadlineMs, options);
    return { ...head, bytes };
  }
}

function sourceOf({ partitions }: CatalogTopic, target: number): CatalogPartition {
  return partitions[target % partitions.length]!;
}

/** Whether every record of a batch belongs to a stream that the patterns cover. */
function isWithin({ topic, patterns }: { topic: string; patterns: readonly string[] }, batch: Uint8Array): boolean {
  return decodeRecords(batch).every(({ key }) => {
    const stream = textOf(key);
    return stream !== undefined && isStreamCovered(patterns, topic, stream);
  });
}

function factsOf(batch: Uint8Array): { readonly records: number; readonly key?: string } {
  const records = decodeRecords(batch);
  const key = textOf(records[0]?.key);
  return { records: records.length, ...(key !== undefined && { key }) };
}

function textOf(key: Uint8Array | undefined): string | undefined {
  try {
    return key && KEY_TEXT.decode(key);
  } catch {
    return undefined;
  }
}

function byPlace(a: Place, b: Place): number {
  return a.dueMs - b.dueMs || a.source - b.source || a.id - b.id;
}

/** @throws LogError INVALID */
function placeOf(cursor: string): Place {
  const [, dueMs, source, id] = CURSOR.exec(cursor) ?? [];
  if (id !== undefined) return { dueMs: Number(dueMs), source: Number(source), id: Number(id) };
  throw new LogError('INVALID', 'after is the `next` of an earlier page of the same topic.');
}

/** Where a source goes on behind a place. */
function behind(place: Place | undefined, source: number): Due {
  if (place === undefined) return { dueMs: 0, id: 0 };
  const { dueMs, id } = place;
  if (source === place.source) return { dueMs, id };
  if (source < place.source) return { dueMs, id: Number.MAX_SAFE_INTEGER };
  return { dueMs: Math.max(0, dueMs - 1), id: Number.MAX_SAFE_INTEGER };
}
