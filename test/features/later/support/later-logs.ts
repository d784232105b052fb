/**
 * One partition of `.later` and two topics that get its records, in memory. Each request can fail, or be the last one
 * of its process, and clocks can jump.
 */

import type { AppendRequest } from '../../../../src/api/index.ts';
import { PROBE_SEQUENCE } from '../../../../src/broker/appends/delivery.ts';
import { type Accepted, LaterLeader } from '../../../../src/features/later/leader.ts';
import { LaterMachine } from '../../../../src/features/later/machine/index.ts';
import { OutboxLeader } from '../../../../src/features/later/outbox/leader.ts';
import { Catalog } from '../../../../src/machines/index.ts';
import type { StreamLog } from '../../../../src/node/index.ts';
import { type AppendOutcome, crc32c } from '../../../../src/partition/index.ts';
import { nextEpochOf, ProducerTable } from '../../../../src/partition/state/producer-table.ts';
import { LEVEL_MIN } from '../../../../src/protocol/feature-level.ts';
import {
  BATCH_BYTES_MAX,
  decodeRecords,
  encodeRecordBatch,
  LogError,
  markerOf,
  type NewRecord,
  type ProducerTuple,
  patchBatch,
  readBatchHeader,
} from '../../../../src/protocol/index.ts';
import { type Life, SimTime, simEnv } from '../../../broker/support/sim-env.ts';

/** As for dead letters (test/features/queues/dead-letters/support/two-logs.ts). */
export type Fate = 'done' | 'killed before' | 'killed after' | 'failed before' | 'failed after' | 'late';
export type Step = 'accept' | 'probe' | 'begin-batch' | 'append' | 'delivered' | 'advance' | 'rewind' | 'other';

export interface Arrived {
  readonly value: string;
  /** By the clock of the leader that sent it. */
  readonly atMs: number;
}

const SOURCE = 9;
export const TARGETS = [1, 2] as const;
const STEPS: readonly (Step | undefined)[] = [
  undefined,
  'begin-batch',
  'delivered',
  'other',
  'other',
  'other',
  'advance',
  'rewind',
];
const unknown = (): LogError => new LogError('NOT_LEADER', undefined, { outcome: 'unknown' });

interface Target {
  producers: ProducerTable;
  readonly arrived: Arrived[];
  isFull: boolean;
  /** It refuses batches with more bytes, as a node of 0.3.0 with a lowered limit does. */
  bytesMax?: number;
  /** Why its streams refuse a batch that is not a duplicate. */
  refusalOf?: ((request: AppendRequest) => LogError | undefined) | undefined;
}

export class LaterLogs {
  readonly time: SimTime = new SimTime();
  readonly life: Life = { isOver: false, skewMs: 0 };
  readonly machine: LaterMachine = new LaterMachine();
  readonly catalog: Catalog = new Catalog();
  readonly targets: Map<number, Target> = new Map(
    TARGETS.map((target) => [target, { producers: new ProducerTable(), arrived: [], isFull: false }]),
  );
  readonly lines: { readonly level: string; readonly message: string; readonly fields: object }[] = [];
  dropped = 0;
  /** How often a stream of `.later` was looked up. */
  lookups = 0;
  /** How long it takes to find the records of a minute. */
  readMs = 1;
  fateOf: (step: Step) => Fate = () => 'done';
  /** Whether `.later` has no memory for the streams that a move to an added partition needs. */
  refusesMoves = false;
  /** Whether the targets are copies, which refuse every request. */
  hasCopies = false;
  leader: LaterLeader;
  outbox!: OutboxLeader;
  /** The batches of `.later`. */
  readonly #batches: Uint8Array[] = [];
  /** The batch of each record. */
  readonly #batchOf: Uint8Array[] = [];
  /** When each record was appended. */
  readonly #times: number[] = [];
  readonly #streams = new Map<string, { offsets: number[]; isDeleted: boolean }>();
  /** The hashes of the stream names. A leader looks up each minute of 90 days, and nearly all are absent. */
  readonly #hashes = new Set<number>();
  #appends = 0;
  #earliest = 0;
  #appendTimeMs = 0;
  /** The log of the current leader. */
  log!: StreamLog;
  #tail = 0;
  #index = 0;
  #term = 0;
  #late: (() => unknown)[] = [];

  constructor() {
    const at = (index: number) => ({ index, appendTimeMs: 0 });
    const topic = (name: string) => ({ kind: 'create-topic', name, partitions: 1, replicas: 1, retention: {} });
    const birth = { kind: 'birth', clusterId: 'c', nodes: [{ id: 'n1', diskUuid: 'd1' }] };
    const raise = { kind: 'raise-level', level: LEVEL_MIN };
    for (const [index, command] of [birth, topic('a'), topic('b'), raise].entries())
      this.catalog.apply(command, at(index));
    this.leader = this.#newLeader();
  }

  /** Another node leads the partition. */
  elect(): void {
    this.outbox.end();
    this.leader.end();
    this.leader = this.#newLeader();
  }

  /** Gives topic `a` more partitions. @returns the targets of all. */
  grow(partitions: number): readonly number[] {
    this.catalog.apply({ kind: 'set-partitions', name: 'a', partitions, replicas: 1 }, { index: 8, appendTimeMs: 0 });
    const groups = this.catalog.topic('a')!.partitions.map(({ groupId }) => groupId);
    for (const group of groups.filter((one) => !this.targets.has(one))) {
      this.targets.set(group, { producers: new ProducerTable(), arrived: [], isFull: false });
    }
    return groups;
  }

  /** The log start of `.later`. */
  get earliest(): number {
    return this.#earliest;
  }

  /** The size of the batches that are not trimmed. */
  get storedBytes(): number {
    const stored = this.#batches.filter((batch) => readBatchHeader(batch).baseOffset >= this.#earliest);
    return stored.reduce((sum, { length }) => sum + length, 0);
  }

  get nowMs(): number {
    return this.time.nowMs + this.life.skewMs;
  }

  /** Resolves with undefined when nobody knows whether it was accepted, and never when the leader is killed. */
  async accept(
    target: number,
    value: string,
    delayMs: number,
    producer?: ProducerTuple,
  ): Promise<Accepted | undefined> {
    const batch = encodeRecordBatch([{ value: Buffer.from(value) }], { nowMs: 1, crc32c });
    try {
      return await this.leader.accept(target, { delayMs }, batch, producer);
    } catch (error) {
      if (!LogError.is(error)) throw error;
      return undefined;
    }
  }

  /** Accepts one list for target 1. The first word of each value is its key. */
  acceptKeyed(values: readonly string[], delayMs: number, isByKey?: boolean): Promise<Accepted> {
    const records = values.map((value) => ({ key: Buffer.from(value.split(' ')[0]!), value: Buffer.from(value) }));
    return this.leader.accept(1, { delayMs, isByKey }, encodeRecordBatch(records, { nowMs: 1, crc32c }));
  }

  /** Appends a record to `.later`, as an earlier leader could have. */
  store(record: NewRecord): void {
    this.#write(encodeRecordBatch([record], { nowMs: 1, crc32c }), 1, undefined);
  }

  /** Requests of dead processes arrive. */
  async arriveLate(): Promise<void> {
    for (const arrive of this.#late.splice(0)) {
      try {
        arrive();
      } catch (error) {
        if (!LogError.is(error)) throw error;
      }
      await this.time.advance(10);
    }
  }

  valuesOf(target: number): readonly string[] {
    return this.targets.get(target)!.arrived.map(({ value }) => value);
  }

  #newLeader(): LaterLeader {
    this.#term += 1;
    const term = this.#term;
    const isDeposed = (): boolean => term !== this.#term;
    const write = async (step: Step, effect: () => AppendOutcome): Promise<AppendOutcome> => {
      let outcome: AppendOutcome = { kind: 'not-leader' };
      if (isDeposed()) return outcome;
      try {
        await this.#request(step, () => {
          outcome = effect();
        });
      } catch (error) {
        if (!LogError.is(error)) throw error;
        return { kind: 'unknown' };
      }
      return outcome;
    };
    const log: StreamLog = {
      reads: this.#reads(),
      checkProducer: ({ id, epoch, sequence }) => {
        const baseOffset = this.#known.get(`${id} ${epoch} ${sequence}`);
        if (baseOffset === undefined) return { kind: 'new' };
        const found = { baseOffset, index: 1, term: 1, appendTimeMs: 1 };
        return { kind: 'known', knownCount: 1, found, nextSequence: sequence + 1 };
      },
      isLeading: async () => !isDeposed(),
      watchRounds: () => () => undefined,
      append: async (batch, header, producer) => {
        // Some take longer than others.
        this.#appends += 1;
        await new Promise<void>((resolve) => this.time.add((this.#appends * 3) % 5, undefined, resolve));
        const at = this.refusesMoves ? decodeRecords(batch).findIndex(({ key }) => /^moved-/.test(textOf(key!))) : -1;
        if (at >= 0) return { kind: 'streams-full', at: [at] };
        return await write('accept', () => this.#write(batch, header.recordCount, producer));
      },
      trim: (before) =>
        write('other', () => {
          this.#earliest = before;
          return appended(this.#tail, this.#next(), undefined);
        }),
      propose: (bytes) =>
        write(STEPS[bytes[0]!]!, () => {
          this.#appendTimeMs = Math.max(this.#appendTimeMs, this.nowMs);
          const result = this.machine.apply(bytes, { index: this.#next(), appendTimeMs: this.#appendTimeMs });
          return appended(this.#tail, this.#index, result);
        }),
    };
    this.log = log;
    const env = simEnv(this.time, this.#term, this.lines, this.life);
    const leader: LaterLeader = new LaterLeader({
      isCatalogStale: () => false,
      env,
      groupId: SOURCE,
      machine: this.machine,
      log,
      batchBytesMax: BATCH_BYTES_MAX,
      catalog: () => this.catalog,
      append: async (request) => {
        let isDuplicate = false;
        const arrive = (): void => {
          isDuplicate = this.#arrive(request);
        };
        await this.#request(request.producer?.sequence === PROBE_SEQUENCE ? 'probe' : 'append', arrive, true);
        return { baseOffset: undefined, isDuplicate };
      },
      onFull: () => undefined,
      onDelivered: () => undefined,
      onDropped: (records) => {
        this.dropped += records;
      },
      keptFrom: () => this.outbox.keptFrom,
    });
    this.outbox = new OutboxLeader({
      env,
      log,
      later: leader,
      onRepeated: () => undefined,
      onCommitted: () => undefined,
    });
    return leader;
  }

  #next(): number {
    this.#index += 1;
    return this.#index;
  }

  async #request(step: Step, effect: () => unknown, canBeLate = false): Promise<void> {
    const fate = this.fateOf(step);
    if (fate === 'late' && canBeLate) this.#late.push(effect);
    if (fate === 'done' || fate.endsWith('after')) effect();
    if (fate.startsWith('failed')) throw unknown();
    if (fate !== 'done') await new Promise(() => undefined);
    // Nothing is answered in the tick in which it was requested.
    await new Promise<void>((resolve) => this.time.add(1, undefined, resolve));
  }

  readonly #known = new Map<string, number>();

  #write(batch: Uint8Array, count: number, producer: ProducerTuple | undefined): AppendOutcome {
    const name = producer && `${producer.id} ${producer.epoch} ${producer.sequence}`;
    const before = name === undefined ? undefined : this.#known.get(name);
    if (before !== undefined) return { ...appended(before, this.#index, undefined), isDuplicate: true };
    const offset = this.#tail;
    if (name !== undefined) this.#known.set(name, offset);
    patchBatch(batch, offset, 1);
    this.#batches.push(batch);
    this.#tail += count;
    for (const record of decodeRecords(batch)) {
      const stream = textOf(record.key!);
      const isDeleted = markerOf(record) === 'delete';
      const known = this.#streams.get(stream);
      const offsets = isDeleted || known === undefined || known.isDeleted ? [] : known.offsets;
      offsets.push(record.offset);
      this.#streams.set(stream, { offsets, isDeleted });
      this.#hashes.add(hashOf(record.key!));
    }
    this.#appendTimeMs = Math.max(this.#appendTimeMs, this.nowMs);
    for (let left = count; left > 0; left -= 1) {
      this.#times.push(this.#appendTimeMs);
      this.#batchOf.push(batch);
    }
    return appended(offset, this.#next(), undefined, this.#appendTimeMs);
  }

  /** @returns whether the batch was a duplicate. */
  #arrive(request: AppendRequest): boolean {
    const { topic, partition, batch, producer } = request;
    const placed = this.catalog.topicById((topic as { id: number }).id);
    if (placed === undefined) throw new LogError('TOPIC_NOT_FOUND');
    const target = this.targets.get(placed.partitions[partition]!.groupId)!;
    let records = decodeRecords(batch);
    if (this.hasCopies) throw new LogError('FORBIDDEN');
    if (target.isFull) throw new LogError('STORAGE_FULL');
    if (batch.length > (target.bytesMax ?? batch.length)) throw new LogError('TOO_LARGE');
    const isFenced = request.isFence === true && target.producers.mayFence(producer!);
    const verdict = isFenced ? ({ kind: 'new' } as const) : target.producers.check(producer!, records.length);
    if (verdict.kind === 'known') {
      if (verdict.knownCount < records.length) throw new Error('a batch has changed');
      return true;
    }
    if (verdict.kind === 'gap') throw new LogError('SEQUENCE_GAP');
    if (verdict.kind === 'fenced') throw new LogError('PRODUCER_FENCED', undefined, { details: verdict });
    const refusal = isFenced ? undefined : target.refusalOf?.(request);
    if (refusal !== undefined) throw refusal;
    if (isFenced) records = [];
    const header = {
      kind: isFenced ? 'control' : 'batch',
      flags: 0,
      groupId: 1,
      index: 1,
      term: 1,
      payloadBytes: 1,
      payloadChecksum: 0,
    } as const;
    const place = { baseOffset: target.arrived.length, recordCount: records.length, appendTimeMs: this.time.nowMs };
    const entry = {
      ...header,
      ...place,
      producer: isFenced ? nextEpochOf(producer!) : producer!,
      chain: { high: 0, low: 0 },
    };
    target.producers.appended(entry);
    target.producers.applied(entry);
    for (const { value } of records) target.arrived.push({ value: Buffer.from(value).toString(), atMs: this.nowMs });
    return false;
  }

  #reads(): StreamLog['reads'] {
    const logs = this;
    return {
      get earliest() {
        return logs.#earliest;
      },
      get tail() {
        return logs.#tail;
      },
      watch: () => ({ cancel: () => undefined }),
      markersFrom: 0,
      rewrites: 0,
      appliedIndex: 0,
      hasStreams: true,
      offsetOfTime: async (timeMs) => ({ kind: 'offset', offset: logs.#times.filter((atMs) => atMs < timeMs).length }),
      streamRow: (name) => {
        logs.lookups += 1;
        if (!logs.#hashes.has(hashOf(name))) return undefined;
        const row = logs.#streams.get(textOf(name));
        const [first, last] = [row?.offsets[0] ?? 0, row?.offsets.at(-1) ?? 0];
        if (last < logs.#earliest) return undefined;
        return row && { first, last, version: last, isClosed: false, isDeleted: row.isDeleted };
      },
      offsetsOf: async (name, behind, max) => {
        const { offsets = [] } = logs.#streams.get(textOf(name)) ?? {};
        // Other requests come between.
        const found = offsets.filter((offset) => offset > behind).slice(0, max);
        await new Promise<void>((resolve) => logs.time.add(logs.readMs, undefined, resolve));
        return found;
      },
      read: async (offset) => {
        const batch = logs.#batchOf[Math.min(offset, logs.#tail - 1)]!;
        const { baseOffset, recordCount } = readBatchHeader(batch);
        const nextOffset = baseOffset + recordCount;
        return { kind: 'batches', batches: [batch], appendTimes: [1], nextOffset, isCompacted: false };
      },
    };
  }
}

function hashOf(name: Uint8Array): number {
  let hash = 0;
  for (let at = 0; at < name.length; at += 1) hash = (31 * hash + name[at]!) & 0xff_ffff;
  return hash;
}

function textOf({ buffer, byteOffset, length }: Uint8Array): string {
  return Buffer.from(buffer, byteOffset, length).toString('latin1');
}

function appended(
  baseOffset: number,
  index: number,
  result: unknown,
  appendTimeMs = 0,
): Extract<AppendOutcome, { kind: 'appended' }> {
  const place = { baseOffset, index, term: 1, appendTimeMs, isDuplicate: false };
  return { kind: 'appended', ...place, result, partly: undefined };
}
