/**
 * The delivery of dead letters between two logs in memory: its source, with the state machine of work queues, and the
 * topic of dead letters, with the producer table of a partition. Each request can fail, or be the last one of its
 * process.
 */

import type { AppendRequest } from '../../../../../src/api/index.ts';
import { runInChunks } from '../../../../../src/base/chunks.ts';
import { PROBE_SEQUENCE } from '../../../../../src/broker/appends/delivery.ts';
import { DeadLetterLeader } from '../../../../../src/features/queues/dead-letters/leader.ts';
import { encodeQueueCommand, type QueueCommand, Queues } from '../../../../../src/features/queues/machine/index.ts';
import { Catalog } from '../../../../../src/machines/index.ts';
import { crc32c } from '../../../../../src/partition/index.ts';
import { nextEpochOf, ProducerTable } from '../../../../../src/partition/state/producer-table.ts';
import { LEVEL_MIN } from '../../../../../src/protocol/feature-level.ts';
import {
  BATCH_BYTES_MAX,
  type DecodedRecord,
  decodeRecords,
  encodeRecordBatch,
  LogError,
  patchBatch,
  type QueueSettings,
  readBatchHeader,
  STORED_BATCH_BYTES_MAX,
} from '../../../../../src/protocol/index.ts';
import { SimTime, simEnv } from '../../../../broker/support/sim-env.ts';

/**
 * What becomes of a request: it has its effect or not, and the process ends, gets an error, or gets the answer. 'late':
 * the process ends, and the request arrives when others have come. 'slow': it takes until then, and the process goes
 * on.
 */
export type Fate = 'done' | 'killed before' | 'killed after' | 'failed before' | 'failed after' | 'late' | 'slow';

/** By the first byte of a command. */
const STEPS: ReadonlyMap<number | undefined, 'begin-batch' | 'delivered'> = new Map([
  [7, 'begin-batch'],
  [11, 'delivered'],
]);
const SOURCE = 1;
const WORKER = 'a'.repeat(32);
const QUEUE: QueueSettings = {
  name: 'send',
  from: 'earliest',
  holdMs: 1_000,
  maxDeliveries: 8,
  backoffMs: [0],
  deadLetters: 'mails.dead',
};
const unknown = (): LogError => new LogError('NOT_LEADER', undefined, { outcome: 'unknown' });

export class TwoLogs {
  readonly time: SimTime = new SimTime();
  readonly machine: Queues = new Queues();
  readonly catalog: Catalog = new Catalog();
  /** The records of the dead-letter topic. */
  readonly letters: DecodedRecord[] = [];
  readonly lines: { readonly level: string; readonly message: string; readonly fields: object }[] = [];
  /** Called for each request. */
  fateOf: (step: 'probe' | 'begin-batch' | 'append' | 'delivered' | 'other') => Fate = () => 'done';
  /** Why the dead-letter topic refuses a batch that is not a duplicate. */
  refusal: LogError | undefined;
  /** The leader has been replaced, and has not noticed yet. */
  isDeposed = false;
  producers: ProducerTable = new ProducerTable();
  leader: DeadLetterLeader;
  /** The batches of the source topic. */
  readonly #batches: Uint8Array[] = [];
  #tail = 0;
  #logStart = 0;
  #index = 0;
  #late: (() => unknown)[] = [];

  constructor() {
    const at = (index: number) => ({ index, appendTimeMs: 0 });
    const commands = [
      { kind: 'birth', clusterId: 'c', nodes: [{ id: 'n1', diskUuid: 'd1' }] },
      { kind: 'create-topic', name: 'mails', partitions: 1, replicas: 1, retention: {} },
      { kind: 'create-topic', name: 'mails.dead', partitions: 1, replicas: 1, retention: {} },
      { kind: 'set-queue', topic: 'mails', queue: QUEUE },
      { kind: 'raise-level', level: LEVEL_MIN },
    ];
    for (const [index, command] of commands.entries()) this.catalog.apply(command, at(index));
    this.apply({ kind: 'open', queue: 'send', next: 0 });
    this.leader = this.#newLeader();
  }

  /** Another node leads the source. */
  elect(): void {
    this.leader.end();
    this.leader = this.#newLeader();
  }

  /** @returns a function that makes the source lose all later entries, and elects a new leader. */
  async mark(): Promise<() => void> {
    const timers = { soon: queueMicrotask };
    const saved = await runInChunks(this.machine.freeze().encode(), timers);
    const restore = await runInChunks(this.machine.decode(saved), timers);
    const [batches, tail] = [this.#batches.length, this.#tail];
    return () => {
      restore();
      [this.#batches.length, this.#tail] = [batches, tail];
      this.elect();
    };
  }

  apply(command: QueueCommand): void {
    this.#index += 1;
    this.machine.apply(encodeQueueCommand(command), { index: this.#index, appendTimeMs: this.time.nowMs });
  }

  /** Opens a second queue with the id of the first, as version 0.5.0 did if both were opened in one entry. */
  openTwin(name: string): void {
    const at = { index: this.machine.get('send')!.id, appendTimeMs: 0 };
    this.catalog.apply({ kind: 'set-queue', topic: 'mails', queue: { ...QUEUE, name } }, { ...at, index: 10 });
    this.machine.apply(encodeQueueCommand({ kind: 'open', queue: name, next: this.#tail }), at);
    this.elect();
  }

  /** Appends records, has them taken, and rejects them. */
  reject(values: readonly Uint8Array[], queue = 'send'): void {
    const range = { first: this.#tail, last: this.#tail + values.length - 1 };
    const batch = encodeRecordBatch(
      values.map((value) => ({ value })),
      { nowMs: 1, crc32c },
    );
    patchBatch(batch, range.first, 1);
    this.#batches.push(batch);
    this.#tail += values.length;
    const ranges = [{ ...range, keyHash: 0, after: -1 }];
    this.apply({ kind: 'take', queue, worker: WORKER, perKey: 0, ranges });
    const settlement = { kind: 'reject', reason: 'no' } as const;
    this.apply({ kind: 'settle', queue, grant: this.#index, settlement, ranges: [range] });
  }

  trim(before: number): void {
    this.#logStart = Math.max(this.#logStart, Math.min(before, this.#tail));
    this.machine.trimmed(this.#logStart);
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

  /** Ticks until nothing is pending, or for so many ticks. */
  async run(ticks = 40): Promise<void> {
    for (let tick = 0; tick < ticks && this.leader.counts.pending > 0; tick += 1) {
      this.leader.tick();
      await this.time.advance(250);
    }
  }

  #newLeader(): DeadLetterLeader {
    return new DeadLetterLeader({
      env: simEnv(this.time, 1, this.lines),
      groupId: SOURCE,
      machine: this.machine,
      batchBytesMax: BATCH_BYTES_MAX,
      catalog: () => this.catalog,
      isCatalogCurrent: () => true,
      catchUpWithCatalog: async () => undefined,
      append: async (request) => {
        let baseOffset: number | undefined;
        const append = (): void => {
          baseOffset = this.#append(request);
        };
        await this.#request(request.producer?.sequence === PROBE_SEQUENCE ? 'probe' : 'append', append, true);
        return { baseOffset, isDuplicate: baseOffset === undefined };
      },
      readCarried: async () => undefined,
      readOriginal: async () => undefined,
      log: {
        reads: this.#reads(),
        isLeading: async () => !this.isDeposed,
        watchRounds: () => () => undefined,
        propose: async (bytes) => {
          const step = STEPS.get(bytes[0]) ?? 'other';
          let result: unknown;
          await this.#request(step, () => {
            this.#index += 1;
            result = this.machine.apply(bytes, { index: this.#index, appendTimeMs: this.time.nowMs });
          });
          const place = { index: this.#index, term: 1, baseOffset: 0, appendTimeMs: 0, isDuplicate: false };
          return { kind: 'appended', ...place, result, partly: undefined };
        },
      },
    });
  }

  async #request(step: Parameters<TwoLogs['fateOf']>[0], effect: () => unknown, canBeLate = false): Promise<void> {
    const fate = this.fateOf(step);
    if (fate === 'slow') {
      await new Promise<void>((resolve) => this.#late.push(resolve));
      effect();
      return;
    }
    if (fate === 'late' && canBeLate) this.#late.push(effect);
    if (fate === 'done' || fate.endsWith('after')) effect();
    if (fate.startsWith('failed')) throw unknown();
    if (fate !== 'done') await new Promise(() => undefined);
  }

  /** @returns the offset of the first record; undefined: they were there. */
  #append({ batch, producer: given, isFence }: AppendRequest): number | undefined {
    const isFenced = isFence === true && this.producers.mayFence(given!);
    const producer = isFenced ? nextEpochOf(given!) : given;
    const records = isFenced ? [] : decodeRecords(batch);
    if (batch.length > STORED_BATCH_BYTES_MAX) throw new LogError('TOO_LARGE');
    const verdict = this.producers.check(producer!, records.length);
    if (verdict.kind === 'known') return undefined;
    if (verdict.kind === 'gap') throw new LogError('SEQUENCE_GAP');
    if (verdict.kind === 'fenced') throw new LogError('PRODUCER_FENCED', undefined, { details: verdict });
    if (this.refusal !== undefined && !isFenced) throw this.refusal;
    const header = {
      kind: isFenced ? 'control' : 'batch',
      flags: 0,
      groupId: 2,
      index: 1,
      term: 1,
      payloadBytes: 1,
      payloadChecksum: 0,
    } as const;
    const place = { baseOffset: this.letters.length, recordCount: records.length, appendTimeMs: this.time.nowMs };
    const entry = { ...header, ...place, producer: producer!, chain: { high: 0, low: 0 } };
    this.producers.appended(entry);
    this.producers.applied(entry);
    this.letters.push(...records);
    return place.baseOffset;
  }

  #reads(): ConstructorParameters<typeof DeadLetterLeader>[0]['log']['reads'] {
    const logs = this;
    return {
      get earliest() {
        return logs.#logStart;
      },
      get tail() {
        return logs.#tail;
      },
      watch: () => ({ cancel: () => undefined }),
      markersFrom: 0,
      rewrites: 0,
      read: async (offset) => {
        if (offset < logs.#logStart) return { kind: 'trimmed' };
        if (offset >= logs.#tail) return { kind: 'at-tail' };
        const batch = logs.#batches.findLast((bytes) => readBatchHeader(bytes).baseOffset <= offset)!;
        const { baseOffset, recordCount } = readBatchHeader(batch);
        const nextOffset = baseOffset + recordCount;
        return { kind: 'batches', batches: [batch], appendTimes: [1], nextOffset, isCompacted: false };
      },
    };
  }
}
