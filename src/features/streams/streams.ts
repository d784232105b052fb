/**
 * Streams of a topic, on any node: finds the partition that a name belongs to, and asks its leader, whose index has
 * every record. To close or to delete a stream is to append a marker.
 */

import type { Caller } from '../../broker/api.ts';
import { type Context, type Feature, handlersOf, type OperationHandlers } from '../../broker/feature.ts';
import { LeaderRequests, REQUEST_MS, type SendOptions } from '../../broker/leader-requests.ts';
import { notIndexed, withoutStreams } from '../../broker/produce.ts';
import {
  type AnswerOf,
  type CallOf,
  type CallServer,
  type CallTypes,
  decodeCall,
  encodeCall,
} from '../../cluster/index.ts';
import { waitPast, withDeadline } from '../../node/index.ts';
import {
  crc32c,
  type KnownStream,
  type Replica,
  type StreamMarkers,
  type WantedVersion,
} from '../../partition/index.ts';
import {
  encodeRecordBatch,
  type FieldsOf,
  FORK,
  GONE_HEADER,
  type Handlers,
  type HeaderTexts,
  idOfSource,
  LogError,
  MARKER_HEADER,
  markerOf,
  type NewRecord,
  partitionOfKey,
  type ResultOf,
  SEQUENCE_HEADER,
  SEQUENCE_MARKER,
  SOURCE,
  STREAM_NAME_BYTES_MAX,
  STREAM_OPERATIONS,
  STREAMS_PER_PAGE_MAX,
  type StreamEnds,
  type StreamInfo,
  statedBy,
  TRIM_HEADER,
} from '../../protocol/index.ts';
import { endMsOf, hidingMarker, isOver } from './ends.ts';
import { IdleStreams, type StreamHolder, type StreamsOver } from './idle-streams.ts';
import { checkKeys, KeyCheck } from './key-check.ts';
import { listStreams, STREAMS_PER_PAGE } from './lists.ts';

type Ends = CallTypes['streamEnds'];

/** Markers of a stream that are read for one answer. */
const MARKERS_PER_PAGE = 1_000;
/** Of nodes that take a cursor with tails. */
const TAILS_LEVEL = 6;
/** Streams that one reads from. */
const FORKS_DEEP_MAX = 16;

export class Streams implements Feature, Handlers<typeof STREAM_OPERATIONS> {
  readonly #parts: Context;
  readonly #requests: LeaderRequests;
  /** By the id of a topic that is to get streams. */
  readonly #keyChecks = new Map<number, KeyCheck>();
  readonly #caller: Caller = { name: 'streams', address: '', protocol: 'in-process', inflightBytes: 0 };

  readonly operations: OperationHandlers = handlersOf(STREAM_OPERATIONS, this);
  readonly calls: CallServer = { streams: { answer: (_, body) => this.onRequest(body) } };
  readonly #idle: IdleStreams;

  constructor(parts: Context) {
    this.#parts = parts;
    this.#requests = new LeaderRequests(parts, this.calls);
    const env = { ...parts.env, clock: parts.removalClock };
    this.#idle = new IdleStreams(env, parts.host, this, parts.options.durableStreamsTopic);
  }

  tick(): void {
    this.#idle.tick();
  }

  /** The streams that `holder` needs are not deleted when they are idle. */
  addHolder(holder: StreamHolder): void {
    this.#idle.addHolder(holder);
  }

  /** From any node, for a partition that this one leads. */
  async onRequest(body: Uint8Array): Promise<readonly Uint8Array[]> {
    const { head } = decodeCall(body, 'streams');
    const {
      groupId,
      stream,
      isEnds = false,
      marker,
      trimBefore,
      before = Number.MAX_SAFE_INTEGER,
      max = STREAMS_PER_PAGE,
    } = head;
    const partition = this.#parts.host.get(groupId);
    if (partition !== undefined && head.isExpected === true) {
      partition.expectStreams();
      return encodeCall({});
    }
    if (partition?.isReadyLeader !== true) throw new LogError('NOT_LEADER');
    const { reads, streams } = partition;
    if (head.keysFrom !== undefined) {
      return encodeCall({ keys: await checkKeys(this.#parts, partition, head.keysFrom) } satisfies AnswerOf<'streams'>);
    }
    if (streams === undefined) throw notIndexed();
    // A former leader would not know of later records.
    await this.#parts.levels.readIndexHere({ groupId, mayLease: false });
    if (stream === undefined) {
      const end = head.end ?? reads.tail;
      const page = await reads.newestStreams(before, Math.min(max, STREAMS_PER_PAGE_MAX), { end });
      return encodeCall({ ...page, end } satisfies AnswerOf<'streams'>);
    }
    const name = Buffer.from(stream);
    const row = await this.#committedRow(partition, name);
    if (row === undefined || ((isEnds || marker !== undefined) && row.isDeleted)) return encodeCall({});
    if (trimBefore !== undefined) {
      expectInLog(reads, trimBefore);
      const trim = await streams.planTrim(name, reads.earliest, trimBefore, reads.tail);
      return encodeCall({ trim } satisfies AnswerOf<'streams'>);
    }
    if (marker !== undefined) {
      // 0.2.0 knows no pages.
      const markersMax = head.before === undefined ? Number.POSITIVE_INFINITY : MARKERS_PER_PAGE;
      const { markers, next } = await reads.streamMarkers(name, row, before, markersMax);
      const wanted = markers.filter((record) => markerOf(record) === marker);
      return encodeCall({ markers: wanted.map(statedBy), next } satisfies AnswerOf<'streams'>);
    }
    if (!isEnds && !row.isDeleted && (await reads.isGone(name, row))) return encodeCall({});
    const answer: AnswerOf<'streams'> = isEnds
      ? { ends: await endsOf(partition, name, row, head.findsSequence) }
      : { found: await reads.describeStream(name, row) };
    return encodeCall(answer);
  }

  /** The stream as it is, once nothing of that can be taken back. Undefined: there is no such stream. */
  async #committedRow(partition: Replica, name: Uint8Array): Promise<KnownStream | undefined> {
    const { reads, term } = partition;
    const row = reads.streamRow(name);
    if (row !== undefined && row.last >= reads.tail) {
      await waitPast(this.#parts.env.timers, partition, row.last, REQUEST_MS, undefined);
      if (row.last >= reads.tail || partition.term !== term) throw new LogError('NOT_LEADER');
    }
    return row;
  }

  listStreams(fields: FieldsOf<'listStreams'>): Promise<ResultOf<'listStreams'>> {
    const { env, peers } = this.#parts;
    return listStreams(this.#topic(fields.topic).partitions, fields, {
      env,
      mayHaveTails: () => peers.list.every(({ isUp, featureLevel = 0 }) => !isUp || featureLevel >= TAILS_LEVEL),
      ask: (call, ...limits) => this.#ask(call, ...limits),
    });
  }

  async describeStream({ topic, stream }: FieldsOf<'describeStream'>): Promise<StreamInfo> {
    const { groupId, partition } = this.#placeOf(topic, stream);
    const { found } = await this.#ask({ groupId, stream });
    if (found === undefined) throw noStream(topic, stream);
    return { stream, partition, ...found };
  }

  /**
   * For a topic that is to get streams.
   * @throws LogError INVALID when some of its records would be in none; NOT_YET when the deadline comes first.
   */
  async expectKeysInPlace(name: string, deadlineMs: number): Promise<void> {
    const { routes, env } = this.#parts;
    const { id, partitions } = routes.topic({ name });
    if (partitions.length === 1) return;
    let check = this.#keyChecks.get(id);
    if (check === undefined) {
      check = new KeyCheck(env.clock, partitions.length, async (partition, from) => {
        const { keys } = await this.#ask({ groupId: partitions[partition]!.groupId, keysFrom: from });
        return keys!;
      });
      this.#keyChecks.set(id, check);
    }
    const late = (): LogError => new LogError('NOT_YET', `The keys of topic "${name}" are still being checked.`);
    await withDeadline(env.timers, deadlineMs - env.clock.monotonicMs(), check.run(), late);
    this.#keyChecks.delete(id);
    const [first, ...others] = check.wrong;
    if (first === undefined) return;
    const { partition, before } = first;
    const which = `partition ${partition}${others.length === 0 ? '' : ` and ${others.length} more`}`;
    const what = `Topic "${name}" has records in ${which} whose keys belong to other partitions: they would be in no stream.`;
    const advice = `Copy them into a new topic with streams, or trim partition ${partition} below offset ${before}.`;
    throw new LogError('INVALID', `${what} ${advice}`, { details: { topic: name, partition, offset: before } });
  }

  /** Undefined: there is no such stream. */
  async streamEnds(topic: string, stream: string, findsSequence?: boolean): Promise<StreamEnds | undefined> {
    const { groupId, partition } = this.#placeOf(topic, stream);
    const { ends } = await this.#ask({ groupId, stream, isEnds: true, findsSequence });
    return ends && { partition, ...ends };
  }

  /** As describeStream, but only of one that is not deleted. */
  async #existing({ topic, stream }: FieldsOf<'describeStream'>): Promise<StreamInfo> {
    const info = await this.describeStream({ topic, stream });
    if (info.isDeleted) throw noStream(topic, stream);
    return info;
  }

  async closeStream({ topic, stream, ifVersion }: FieldsOf<'closeStream'>): Promise<StreamInfo> {
    for (;;) {
      const ends = await this.streamEnds(topic, stream);
      if (ends === undefined) throw noStream(topic, stream);
      expectVersion(stream, ends, ifVersion);
      if (ends.isClosed) return this.describeStream({ topic, stream });
      // It may be deleted meanwhile: a marker behind that would be a closed stream without records.
      const isMarked = await this.mark(topic, stream, { [MARKER_HEADER]: 'close' }, ifVersion ?? { began: ends.began });
      if (isMarked) return this.describeStream({ topic, stream });
    }
  }

  /** To trim a stream is to append a marker, too. One that hides the last record must come before the next one. */
  async trimStream({ topic, stream, before, ifVersion }: FieldsOf<'trimStream'>): Promise<StreamInfo> {
    const { groupId } = this.#placeOf(topic, stream);
    for (let isDone = false; !isDone; ) {
      const ends = await this.streamEnds(topic, stream);
      if (ends === undefined) throw noStream(topic, stream);
      expectVersion(stream, ends, ifVersion);
      const { trim } = await this.#ask({ groupId, stream, trimBefore: before });
      if (trim === undefined) break;
      if (await this.hasForks(topic, stream, ends.began)) {
        const what = `Stream ${JSON.stringify(stream)} has forks, which are read through it.`;
        throw new LogError('HAS_FORKS', what, { details: { topic } });
      }
      const texts = { [MARKER_HEADER]: trim.isAll ? 'clear' : 'trim', [TRIM_HEADER]: `${trim.first}` };
      // A Durable Stream goes on from the headers of its last record.
      const kept = trim.isAll && ends.first?.[MARKER_HEADER] === 'create' ? ends.last : {};
      isDone = await this.mark(topic, stream, { ...kept, ...texts }, trim.isAll ? ends.version : ifVersion);
    }
    return this.describeStream({ topic, stream });
  }

  /**
   * Whether a fork needs the records of the stream that began there: a stream whose first record says so, and that is
   * not over, or has such forks itself. @param depth Of forks of forks.
   */
  async hasForks(topic: string, stream: string, began: number, depth: number = FORKS_DEEP_MAX): Promise<boolean> {
    const { groupId } = this.#placeOf(topic, stream);
    for (let before: number | undefined = Number.MAX_SAFE_INTEGER; before !== undefined; ) {
      const page: AnswerOf<'streams'> = await this.#ask({ groupId, stream, marker: FORK, before });
      for (const { [FORK]: fork } of page.markers ?? []) {
        const ends = fork === undefined ? undefined : await this.streamEnds(topic, fork);
        // Its creation may have failed, or its name is used for something else now.
        if (ends?.first?.[SOURCE] !== idOfSource(stream, { began })) continue;
        if (!isOver(ends, this.#parts.env.clock.nowMs())) return true;
        if (depth > 1 && (await this.hasForks(topic, fork!, ends.began, depth - 1))) return true;
      }
      before = page.next;
    }
    return false;
  }

  async deleteStream({ topic, stream, ifVersion }: FieldsOf<'deleteStream'>): Promise<object> {
    for (;;) {
      expectVersion(stream, await this.#existing({ topic, stream }), ifVersion);
      if (await this.mark(topic, stream, { [MARKER_HEADER]: 'delete' }, ifVersion)) return { topic, stream };
    }
  }

  /** See BrokerApi. The marker repeats the headers of the record before it. */
  async touchStream(topic: string, stream: string, everyMs: number): Promise<number> {
    const nowMs = this.#parts.env.clock.nowMs();
    const ends = await this.streamEnds(topic, stream);
    // Another reader was faster, or the stream is over: nothing brings it back.
    if (ends === undefined || isOver(ends, nowMs)) return nowMs;
    if (nowMs - ends.writtenAtMs < everyMs) return ends.writtenAtMs;
    await this.mark(topic, stream, { ...ends.last, [MARKER_HEADER]: 'touch' }, ends.version);
    return nowMs;
  }

  /**
   * Deletes a Durable Stream that is over. While forks need it, it is only hidden from all others.
   * @returns whether it is deleted
   */
  async endExpired(topic: string, stream: string, version: number): Promise<boolean> {
    const ends = await this.streamEnds(topic, stream);
    if (ends?.version !== version || !isOver(ends, this.#parts.env.clock.nowMs())) return false;
    if (await this.hasForks(topic, stream, ends.began)) {
      if (ends.last[GONE_HEADER] === undefined) await this.mark(topic, stream, hidingMarker(ends.isClosed), version);
      return false;
    }
    return await this.mark(topic, stream, { [MARKER_HEADER]: 'delete' }, version);
  }

  /** Those that are over, in a page of the streams of a partition that this node leads. */
  async findOver(partition: Replica, before: number, nowMs: number): Promise<StreamsOver> {
    const { reads } = partition;
    const page = await reads.newestStreams(before, STREAMS_PER_PAGE_MAX, { isAll: true });
    if (page === undefined) throw notIndexed();
    const over: { stream: string; version: number }[] = [];
    let endMs = Number.POSITIVE_INFINITY;
    let failure: unknown;
    for (const { stream } of page.listed) {
      const name = Buffer.from(stream);
      const row = reads.streamRow(name);
      if (row === undefined || row.isDeleted || row.last >= reads.tail) continue;
      try {
        const ends = await endsOf(partition, name, row);
        if (isOver(ends, nowMs)) over.push({ stream, version: ends.version });
        else endMs = Math.min(endMs, endMsOf(ends));
      } catch (error) {
        failure ??= error;
      }
    }
    return { over, endMs, failure, next: page.next };
  }

  /** Deletes a stream, unless it has a newer record. @returns whether it did. */
  deleteIdle(topic: string, stream: string, version: number): Promise<boolean> {
    return this.mark(topic, stream, { [MARKER_HEADER]: 'delete' }, version);
  }

  /** Appends a marker. @returns false if another caller was faster: the stream is closed, or has another version. */
  mark(topic: string, stream: string, texts: HeaderTexts, ifVersion?: WantedVersion): Promise<boolean> {
    const headers = Object.entries(texts).map(([key, text]) => ({ key, value: Buffer.from(text) }));
    return this.append(topic, stream, { value: new Uint8Array(0), headers }, ifVersion);
  }

  /** Appends a record. @returns false if another caller was faster: the stream is closed, or has another version. */
  async append(
    topic: string,
    stream: string,
    content: Pick<NewRecord, 'value' | 'headers'>,
    ifVersion?: WantedVersion,
  ): Promise<boolean> {
    const { env, produce } = this.#parts;
    const record = { ...content, key: Buffer.from(stream) };
    const batch = encodeRecordBatch([record], { nowMs: env.clock.nowMs(), crc32c });
    const { partition } = this.#placeOf(topic, stream);
    const request = { topic: { name: topic }, partition, batch, producer: undefined, redirect: false, ifVersion };
    try {
      await produce.append(request, this.#caller);
      return true;
    } catch (error) {
      if (!LogError.is(error) || !['CLOSED_STREAM', 'VERSION_CONFLICT'].includes(error.code)) throw error;
      return false;
    }
  }

  async #ask(
    call: CallOf<'streams'>,
    deadlineMs: number = this.#parts.env.clock.monotonicMs() + REQUEST_MS,
    options: SendOptions = {},
  ): Promise<AnswerOf<'streams'>> {
    return (await this.#requests.send(call.groupId, 'streams', call, deadlineMs, options)).head;
  }

  #topic(name: string): ReturnType<Context['routes']['topic']> {
    const topic = this.#parts.routes.topic({ name });
    if (topic.streams !== true) throw withoutStreams(name);
    return topic;
  }

  #placeOf(name: string, stream: string): { readonly groupId: number; readonly partition: number } {
    const { partitions } = this.#topic(name);
    const key = Buffer.from(stream);
    if (key.length > STREAM_NAME_BYTES_MAX) {
      throw new LogError(
        'INVALID',
        `The name of a stream has at most ${STREAM_NAME_BYTES_MAX} bytes, not ${key.length}.`,
      );
    }
    return partitions[partitionOfKey(key, partitions.length)]!;
  }
}

/** @throws LogError VERSION_CONFLICT */
function expectVersion(stream: string, { version }: { readonly version: number }, wanted: number | undefined): void {
  if (wanted === undefined || wanted === version) return;
  const what = `Stream ${JSON.stringify(stream)} has version ${version}.`;
  throw new LogError('VERSION_CONFLICT', what, { details: { version } });
}

/** @throws LogError OUT_OF_RANGE */
function expectInLog({ earliest, tail }: Replica['reads'], before: number): void {
  if (before <= tail) return;
  const details = { offset: before, earliest, tail };
  throw new LogError('OUT_OF_RANGE', `Cannot trim before ${before}: the tail is ${tail}.`, { details });
}

async function endsOf(
  { reads }: Replica,
  name: Uint8Array,
  row: KnownStream,
  findsSequence: boolean = false,
): Promise<Ends> {
  const { version, isClosed } = row;
  const last = await reads.streamRecord(name, row.last);
  if (last === undefined) throw new LogError('NOT_YET', 'The last record of the stream cannot be read at the moment.');
  let first = row.first === row.last ? last : await reads.streamRecord(name, row.first);
  if (first === undefined) {
    // The row may still have the beginning of an older stream, all of which was trimmed before this one began.
    const stored = await reads.firstStored(name, row);
    if (stored !== undefined && markerOf(stored.record) === 'create') first = stored;
  }
  const began = first?.record.offset ?? row.first;
  const stated = statedBy(last.record);
  const sequence =
    findsSequence && stated[SEQUENCE_HEADER] === undefined ? await lastSequence(reads, name, row) : undefined;
  return {
    ...{ began, version, isClosed, first: first && statedBy(first.record), writtenAtMs: last.appendTimeMs },
    last: { ...stated, ...(sequence !== undefined && { [SEQUENCE_HEADER]: sequence }) },
  };
}

/** The last Stream-Seq, behind which other programs appended. There is none before a marker that announces it. */
async function lastSequence(reads: Replica['reads'], name: Uint8Array, row: KnownStream): Promise<string | undefined> {
  let announced: number | undefined;
  for (let before: number | undefined = row.last + 1; before !== undefined && announced === undefined; ) {
    const page: StreamMarkers = await reads.streamMarkers(name, row, before, MARKERS_PER_PAGE);
    announced = page.markers.findLast((record) => markerOf(record) === SEQUENCE_MARKER)?.offset;
    before = page.next;
  }
  if (announced === undefined) return undefined;
  for await (const { record } of reads.streamBackwards(name, row, announced)) {
    const sequence = statedBy(record)[SEQUENCE_HEADER];
    if (sequence !== undefined) return sequence;
  }
  return undefined;
}

export function noStream(topic: string, stream: string): LogError {
  return new LogError('NOT_FOUND', `Topic "${topic}" has no stream ${JSON.stringify(stream)}.`, { details: { topic } });
}
