/**
 * Moves records from one partition, the source, into another one, the target, exactly once and in order.
 *
 * The sender is an idempotent producer whose epoch and sequence are replicated state of the source. One batch is in
 * flight at a time:
 *
 *   1. Begin: the source commits which records the batch has, and its epoch and sequence.
 *   2. Append: the batch is appended to the target under that epoch and sequence.
 *   3. Complete: the source commits that the records were delivered.
 *
 * After any failure this leader or the next one sends the batch again, as it was committed:
 *
 *   - Before 1 nothing was sent, and the records are still in the source.
 *   - Between 1 and 2 the target expects that sequence, and appends the batch.
 *   - Between 2 and 3 it expects a higher one, and acknowledges the batch as a duplicate. The same holds for a delayed
 *     request of an earlier leader.
 *   - After 3 nothing is left to send. The command names the sequence, so applying it twice changes nothing.
 *
 * A batch is aborted when it is known that it has not arrived and never will. Its records return to the source, which
 * may change or drop them, and the next batch starts a new epoch. That is known in two cases:
 *
 *   - The only request that ever carried the batch had no effect.
 *   - The target has fenced the epoch. The sender asks for that when a repeated request is refused because of its
 *     records, since an earlier request could still succeed. After a crash between the fence and the abort, the next
 *     leader is refused as fenced, and asks again.
 *
 * No batch begins while the target is demoted. The one in flight is completed or aborted, with a fence if necessary.
 *
 * A target forgets a producer seven days after its last append. So a sender that was idle for a day starts a new epoch,
 * and a batch that has been in flight for six days is in doubt: an operator decides whether it is sent again.
 *
 * A source that has lost entries would reuse their sequences, and the target would drop new records as duplicates. A
 * loss may leave no evidence, so every sender asks the target for its epoch before the first new batch, and skips to a
 * higher epoch. This probe changes nothing, so a crash or a deposed leader does no harm. The new epoch also exceeds the
 * time in seconds. That guards against a lost batch whose request is still on its way, provided that the clock has
 * passed the epoch of that batch.
 *
 * A loss can also put a batch back in flight after the target has seen a later epoch. Nobody can tell whether that
 * batch arrived, so it is aborted and sent again, like the records of the lost batches after it.
 */
import { onLogError } from '../../base/background.ts';
import { Backoff } from '../../base/backoff.ts';
import type { Env } from '../../base/env.ts';
import type { Catalog, CatalogTopic } from '../../machines/index.ts';
import { crc32c } from '../../partition/index.ts';
import { type ErrorCode, type ErrorDetails, encodeRecordBatch, LogError } from '../../protocol/index.ts';
import { isOutdatedCount } from '../../protocol/refusals.ts';
import type { AppendRequest, AppendResult } from '../api.ts';

export interface SenderContext {
  readonly env: Env;
  catalog(): Pick<Catalog, 'topic' | 'topicOfGroup' | 'isDeleted' | 'level' | 'clusterId'>;
  append(request: AppendRequest): Promise<Pick<AppendResult, 'baseOffset' | 'isDuplicate'>>;
  /** Whether this node has lost the leadership of the source. */
  isEnded(): boolean;
}

export interface BatchId {
  readonly epoch: number;
  readonly sequence: number;
}

/** The replicated state of a sender. Its id is that of the batch in flight, or else of the next one. */
export interface SenderState extends BatchId {
  /** The time of the last change. */
  readonly sinceMs: number;
  /** The batch in flight, if there is one. */
  readonly inFlight?: object | undefined;
}

export type EncodedBatch = Pick<AppendRequest, 'batch' | 'isAnywhere' | 'placedBy'>;

/** A source's records for one target. Its methods throw a LogError when its log cannot be read or written now. */
export interface Source<Batch> {
  /** Returns the replicated state, or undefined if nothing was ever sent. */
  state(): SenderState | undefined;
  /** The producer id for an epoch, which defaults to that of the batch in flight. */
  producerId(epoch?: number): string;
  /** The lowest epoch for the next batch. Default: 0. */
  firstEpoch?(): number;
  /** Chooses the records of the next batch. Undefined: there are none. */
  next(): Promise<Batch | undefined>;
  /** Commits step 1. @returns false if the state has changed since the records were chosen. */
  begin(batch: Batch, id: BatchId): Promise<boolean>;
  /** Reads the batch in flight again, with as many records as it had. */
  read(): Promise<Batch>;
  /** Encodes the batch. It returns new bytes on each call, because the target writes into them. */
  encode(batch: Batch, topic: CatalogTopic): EncodedBatch;
  /** Commits step 3. @param baseOffset The offset of the batch in the target, if the target still knows it. */
  complete(batch: Batch, id: BatchId, baseOffset: number | undefined): Promise<void>;
  /** Commits that no batch is in flight, and that the next one starts this epoch. */
  abort(epoch: number): Promise<void>;
  /** Called after a batch was aborted because of `error`. It throws, unless the sender can continue at once. */
  onAborted(batch: Batch, error: LogError): Promise<void>;
  /** Called in place of sending once the target was deleted. */
  onTargetDeleted(): Promise<void>;
  /** Called in place of sending while the target is demoted. */
  onSuspended?(): Promise<void>;
  /** Returns the message for a batch in doubt. @param doubt Completes a sentence whose subject is the records. */
  describeDoubt(doubt: string): string;
  /** Logs a stall. Called only when its message is new. */
  onStall(stall: Stall): void;
}

/** Why nothing is sent. The sender keeps retrying. */
export interface Stall {
  readonly error: LogError;
  /** The batch in flight may have arrived, and the target cannot tell. */
  readonly isInDoubt: boolean;
  /** The stall does not end by itself: the batch is in doubt, or the target refuses it permanently. */
  readonly needsOperator: boolean;
}

/** The size limit of a batch, unless its first item is larger. */
export const DELIVERY_BYTES_MAX: number = 1024 * 1024;

const APPEND_MS = 5_000;
const DAY_MS = 24 * 3_600_000;
const IDLE_MS_MAX = DAY_MS;
const IN_FLIGHT_MS_MAX = 6 * DAY_MS;
const RETRY_MS_MIN = 250;
const RETRY_MS_MAX = 10_000;
/** A sequence that no producer reaches, so the target refuses it in every epoch. */
export const PROBE_SEQUENCE: number = 2 ** 52;
/** The target expects another epoch or sequence. */
const OUT_OF_SEQUENCE: readonly ErrorCode[] = ['SEQUENCE_GAP', 'PRODUCER_FENCED'];
/** The target will refuse the same batch again. */
const PERMANENT: readonly ErrorCode[] = ['TOO_LARGE', 'INVALID', 'FORBIDDEN'];

export function isPermanent({ code }: LogError): boolean {
  return PERMANENT.includes(code);
}

/** Whether the target has refused certain records because of their streams. `details.records` names them. */
export function isStreamRefusal({ details }: LogError): boolean {
  return details.records !== undefined;
}

export class Sender<Batch> {
  readonly #context: SenderContext;
  readonly #target: number;
  readonly #source: Source<Batch>;
  readonly #backoff = new Backoff(RETRY_MS_MIN, RETRY_MS_MAX);
  readonly #epochMin: number;
  /** The result of the last probe. With a `producerId`, the target has no batch of that producer from this epoch on. */
  #probed: { readonly epoch: number; readonly producerId?: string } = { epoch: 0 };
  #stall: Stall | undefined;
  /** The running task. It never rejects. */
  #task: Promise<unknown> | undefined;
  #retryAtMs = 0;

  /** @param target The Raft group that gets the records. */
  constructor(context: SenderContext, target: number, source: Source<Batch>) {
    this.#context = context;
    this.#target = target;
    this.#source = source;
    this.#epochMin = Math.floor(context.env.clock.nowMs() / 1_000) % 2 ** 32;
  }

  get stall(): Stall | undefined {
    return this.#stall;
  }

  get isIdle(): boolean {
    return this.#task === undefined;
  }

  /** Whether this sender holds the result of a probe. Each probe takes an epoch, which should not outrun the clock. */
  get isWorthKeeping(): boolean {
    return this.#probed.producerId !== undefined && this.#stall === undefined && this.#source.state() !== undefined;
  }

  /** Whether the target is demoted. */
  get isSuspended(): boolean {
    return this.#context.catalog().topicOfGroup(this.#target)?.demotion !== undefined;
  }

  /** Whether it is idle, and has waited long enough after its last failure. */
  get isReady(): boolean {
    return this.isIdle && this.#context.env.clock.monotonicMs() >= this.#retryAtMs;
  }

  /** Sends in the background until the source has no more records. Does nothing unless the sender is ready. */
  send(): void {
    if (!this.isReady || this.#context.isEnded()) return;
    this.#task = this.#sendAll()
      .then(
        () => {
          this.#stall = undefined;
          this.#backoff.reset();
        },
        (error: unknown) => this.#onFailure(LogError.is(error) ? error : this.#unexpected(error)),
      )
      .finally(() => {
        this.#task = undefined;
      });
  }

  /** Runs an operator's decision while nothing is being sent. The next send() then retries without a delay. */
  async decide<T>(decision: () => Promise<T>): Promise<T> {
    while (this.#task !== undefined) await this.#task;
    const decided = decision();
    this.#task = Promise.allSettled([decided]);
    try {
      return await decided;
    } finally {
      this.#task = undefined;
      this.#retryAtMs = 0;
    }
  }

  /** Starts a new epoch and ends the stall, although the batch in flight may have arrived. Only within decide(). */
  async abandon(): Promise<void> {
    await this.#abort(this.#source.state()?.epoch ?? 0, this.#stall?.error);
    this.#stall = undefined;
  }

  async #sendAll(): Promise<void> {
    const { env, catalog, isEnded } = this.#context;
    const source = this.#source;
    while (!isEnded()) {
      if (catalog().isDeleted(this.#target)) return await source.onTargetDeleted();
      const state = source.state();
      if (state?.inFlight !== undefined) {
        await this.#resend(state);
        // The stall is cleared so that an operator's decision about that batch cannot apply to the next one.
        this.#stall = undefined;
        continue;
      }
      if (this.isSuspended) return await source.onSuspended?.();
      const batch = await source.next();
      if (batch === undefined) return;
      const epochMin = Math.max(this.#probed.epoch, scaledEpoch(this.#epochMin, source.firstEpoch?.() ?? 0));
      const id = nextId(state, env.clock.nowMs(), epochMin);
      if (this.#probed.producerId !== source.producerId(id.epoch)) {
        await this.#probe(id.epoch, batch);
        continue;
      }
      if (!(await source.begin(batch, id))) return;
      await this.#deliver(batch, id, true);
    }
  }

  /** The target answers PRODUCER_FENCED with its epoch if that is later, and otherwise SEQUENCE_GAP. */
  async #probe(epoch: number, waiting: Batch): Promise<void> {
    const producer = { id: this.#source.producerId(epoch), epoch, sequence: PROBE_SEQUENCE };
    // A compacted topic demands a key.
    const record = { key: Buffer.from('probe'), value: new Uint8Array(0) };
    const batch = encodeRecordBatch([record], { nowMs: this.#context.env.clock.nowMs(), crc32c });
    try {
      await this.#context.append({ ...this.#requestTo(this.#topic()), producer, batch, isAnywhere: true });
    } catch (error) {
      if (!LogError.is(error)) throw error;
      if (error.code === 'SEQUENCE_GAP') this.#probed = { epoch: epoch + 1, producerId: producer.id };
      else if (error.code === 'PRODUCER_FENCED') this.#probed = { epoch: error.details.epoch ?? epoch + 1 };
      else if (error.code !== 'FORBIDDEN') throw error;
      else if (!this.isSuspended) await this.#source.onAborted(waiting, error);
    }
  }

  #requestTo({ id, partitions }: CatalogTopic): Omit<AppendRequest, 'batch' | 'producer'> {
    const { partition } = partitions.find(({ groupId }) => groupId === this.#target)!;
    return { topic: { id }, partition, redirect: false, timeoutMs: APPEND_MS };
  }

  async #resend({ epoch, sequence, sinceMs }: SenderState): Promise<void> {
    if (this.#context.env.clock.nowMs() - sinceMs > IN_FLIGHT_MS_MAX) {
      throw this.#inDoubt(`has not acknowledged them since ${new Date(sinceMs).toISOString()}`);
    }
    await this.#deliver(await this.#source.read(), { epoch, sequence }, false);
  }

  async #deliver(batch: Batch, id: BatchId, isFirst: boolean): Promise<void> {
    const source = this.#source;
    // The source may have dropped the batch together with its state, for example because its owner was deleted.
    if (source.state()?.inFlight === undefined) return;
    const topic = this.#topic();
    const producer = { id: source.producerId(), ...id };
    const request = { ...this.#requestTo(topic), producer };
    const append = (isFence?: true): Promise<Appended | LogError> =>
      this.#context.append({ ...request, ...source.encode(batch, topic), isFence }).catch(onLogError((error) => error));

    const result = await append();
    if (!LogError.is(result)) return await source.complete(batch, id, result.baseOffset);
    const wasOnlyRequest = isFirst && result.outcome === 'none';
    const arrived = wasOnlyRequest ? undefined : await this.#findOutcome(result, () => append(true));
    if (arrived !== undefined) return await source.complete(batch, id, arrived.baseOffset);
    await this.#abort(id.epoch, result);
    if (!OUT_OF_SEQUENCE.includes(result.code) && !this.isSuspended) await source.onAborted(batch, result);
  }

  /**
   * Finds out what became of a batch that was refused, but that an earlier request may have carried too.
   * @returns the acknowledgment if it has arrived, and undefined if it has to be aborted.
   * @throws LogError if it has to stay in flight.
   */
  async #findOutcome(refusal: LogError, fence: () => Promise<Appended | LogError>): Promise<Appended | undefined> {
    // An earlier request may have named a higher partition count than this one.
    const needsFence = isStreamRefusal(refusal) || isOutdatedCount(refusal) || refusal.code === 'PRODUCER_FENCED';
    const isDemoted = (refusal.code === 'FORBIDDEN' || refusal.code === 'NOT_YET') && this.isSuspended;
    if (needsFence || isDemoted) {
      const result = await fence();
      if (!LogError.is(result)) return result.isDuplicate ? result : undefined;
      if (result.code === 'PRODUCER_FENCED') return undefined;
      throw this.#unresolved(result);
    }
    // A target checks sequences before streams, so the batch has not arrived. Without a fence, only the same refusal
    // keeps a delayed request out. A closed stream stays closed unless it is deleted, but memory can become free.
    if (isStreamRefusal(refusal) && refusal.code !== 'STREAMS_FULL') return undefined;
    throw this.#unresolved(refusal);
  }

  /** The error for a batch that stays in flight: in doubt, unless a retry can succeed. */
  #unresolved(error: LogError): LogError {
    if (OUT_OF_SEQUENCE.includes(error.code)) return this.#inDoubt('no longer knows what it received', error.details);
    return isPermanent(error) ? this.#inDoubt(`refuses them now (${error.message})`) : error;
  }

  #inDoubt(why: string, details: ErrorDetails = {}): LogError {
    const message = this.#source.describeDoubt(`may be in topic "${this.#topic().name}" or not: it ${why}.`);
    return new LogError('SEQUENCE_GAP', message, { outcome: 'unknown', details });
  }

  /** Aborts the batch in flight. @param error If the target has fenced the producer, this has the target's epoch. */
  async #abort(epoch: number, error: LogError | undefined): Promise<void> {
    // This node may lead again by now, with another sender that has sent the batch too.
    if (this.#context.isEnded()) throw new LogError('NOT_LEADER');
    await this.#source.abort(Math.max(epoch, error?.details.epoch ?? 0) + 1);
  }

  #topic(): CatalogTopic {
    const topic = this.#context.catalog().topicOfGroup(this.#target);
    if (topic === undefined) throw new LogError('NOT_YET', 'This node does not know the topic yet.');
    return topic;
  }

  /** Stored records may have caused the error, so it stalls this sender instead of ending one leader after another. */
  #unexpected(cause: unknown): LogError {
    this.#context.env.logger.error({ group: this.#target, err: cause }, 'a delivery failed unexpectedly');
    return new LogError('INTERNAL', 'The delivery failed unexpectedly. See the log of its node.', { cause });
  }

  #onFailure(error: LogError): void {
    const { env, isEnded } = this.#context;
    // The next leader of the source continues.
    if (isEnded() || error.code === 'NOT_LEADER') return;
    const isInDoubt = OUT_OF_SEQUENCE.includes(error.code);
    const stall = { error, isInDoubt, needsOperator: isInDoubt || isPermanent(error) };
    if (error.message !== this.#stall?.error.message) this.#source.onStall(stall);
    this.#stall = stall;
    this.#retryAtMs = env.clock.monotonicMs() + this.#backoff.next();
  }
}

type Appended = Awaited<ReturnType<SenderContext['append']>>;

/** Maps all epochs to those from `first` on. A later time must never give a lower one. */
function scaledEpoch(epoch: number, first: number): number {
  return first + Math.floor(epoch * (1 - first / 2 ** 32));
}

function nextId(state: SenderState | undefined, nowMs: number, epochMin: number): BatchId {
  if (state === undefined || state.epoch < epochMin) return { epoch: epochMin, sequence: 0 };
  const { epoch, sequence, sinceMs } = state;
  return nowMs - sinceMs > IDLE_MS_MAX ? { epoch: epoch + 1, sequence: 0 } : { epoch, sequence };
}
