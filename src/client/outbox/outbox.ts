/**
 * Records that belong to a database transaction: all of them are appended if it committed, and none if it did not,
 * whichever process fails and when. If a process dies in between, the other processes of the outbox are asked to check
 * the database. prepared.ts has the crash argument.
 */
import type { TimerHandle } from '../../base/env.ts';
import { base64Of, headerListOf } from '../../base/record-json.ts';
import { expectEmptyIfNull, isUnmarked } from '../../protocol/empty-values.ts';
import {
  CHECK_MS_DEFAULT,
  CHECK_MS_MAX,
  DELIVERY_WAIT_MS_MAX,
  type Delivery,
  isBytes,
  LogError,
  nameProblem,
  PREPARED_BYTES_MAX,
  type PreparedInfo,
  shown,
  textProblem,
  VERDICTS,
  type Verdict,
} from '../../protocol/index.ts';
import { inCurrentContext } from '../callbacks/async-context.ts';
import type { Failures } from '../callbacks/failures.ts';
import { finishedWork } from '../callbacks/returned-work.ts';
import { activeTrace, withoutTrace } from '../callbacks/trace.ts';
import { resentAfter } from '../connection/operation.ts';
import { checkOptions, integer, type Settings } from '../connection/options.ts';
import type { Platform, WallTimers } from '../connection/platform.ts';
import type { Requests } from '../connection/requests.ts';
import type { TopicDirectory } from '../connection/topic-directory.ts';
import { randomProducerId } from '../producer/producer-options.ts';
import {
  type CheckedRecord,
  encodeContent,
  encodeHeaders,
  expectNoMarker,
  lacksValue,
  type NewRecord,
  newScratch,
  nullMarkOf,
  whenChecked,
} from '../records/record.ts';
import { expectUncompacted } from '../records/unmarked.ts';
import { jobOptionsOf, type NewJobOptions } from '../topic/enqueue.ts';
import { type KeyOf, type TopicOrName, typedTopicOf, type ValueOf } from '../topic/topic-record.ts';
import { PreparedAttempts } from './prepared.ts';

export interface OutboxOptions {
  /**
   * Returns the verdict of a transaction whose process is silent: `'commit'` if the database has it. Any process of the
   * outbox may be asked, and is asked again if the function throws or takes more than 30 seconds.
   */
  readonly check: (ref: string) => Verdict | Promise<Verdict>;
  /**
   * Declares that `check` stores its `'rollback'` in the database, where it keeps the transaction from committing.
   * Otherwise the transaction may still commit, so that verdict is refused, and the records stay prepared.
   * Default: false.
   */
  readonly checkStoresRollback?: boolean;
  /** How long to wait for a verdict before calling `check`. Default: 60000. */
  readonly checkAfterMs?: number;
}

/**
 * The codec of a topic handle encodes and checks the key and the value, as for append(). With the options of a job,
 * `afterMs` counts from prepare(). `H` is the type of the headers, of which prepare() accepts the same as append().
 */
export interface PreparedRecord<T extends TopicOrName = string, H = Readonly<Record<string, string>>>
  extends NewJobOptions,
    Pick<NewRecord<unknown>, 'timestamp' | 'isNull'> {
  readonly topic: T;
  readonly key?: KeyOf<T, string | Uint8Array> | undefined;
  readonly value: ValueOf<T, string | Uint8Array>;
  readonly headers?: H | undefined;
}

interface AnyRecord extends NewJobOptions, Pick<NewRecord<unknown>, 'headers' | 'timestamp' | 'isNull'> {
  readonly topic: TopicOrName;
  readonly key?: unknown;
  readonly value: unknown;
}

export interface PrepareOptions {
  /**
   * The transaction's identifier, which `check` looks up in the database. For a day after its commit, other attempts
   * with the same `ref` append nothing, and other records under that `ref` are refused. Default: the generated id.
   */
  readonly ref?: string | undefined;
  /** Aborting it stops waiting for the response. Records that were prepared are left to `check`. */
  readonly signal?: AbortSignal | undefined;
}

/** A Delivery, unless the caller expects a `Promise<void>`. */
type DeliveryOrVoid<R> = Promise<R> extends Promise<void> ? R : Delivery;

/** Durable records that await a verdict. */
export interface Prepared {
  readonly id: string;
  readonly ref: string;
  /**
   * Makes the verdict durable, then waits up to a second for the records to reach their topics. After `delivered`,
   * whatever the program appends next comes after them. Records that someone else has rolled back are prepared again.
   * @throws LogError DECIDED after rollback().
   */
  commit<R = Delivery>(): Promise<DeliveryOrVoid<R>>;
  /** The signature that a test double implements. */
  commit(): Promise<Delivery>;
  /**
   * Discards the records, and resolves when the verdict is durable. Call it only if the transaction has certainly not
   * committed: a COMMIT that fails may have succeeded.
   * @throws LogError DECIDED
   */
  rollback(): Promise<void>;
}

/** A database transaction that has committed. */
export interface Committed<R> {
  /** What the transaction's function has returned. */
  readonly result: R;
  readonly delivery: Delivery;
}

/** Appends records if, and only if, a database transaction commits. */
export interface Outbox extends AsyncDisposable {
  readonly name: string;
  /**
   * Prepares the records, calls `work`, and commits the records. `work` runs the database transaction, stores `ref` in
   * it for `check`, and returns once the database has committed. If `work` throws, the call rejects with that error,
   * and `check` decides later, because the database may have committed nevertheless.
   * @throws LogError as prepare() does, before `work` is called.
   */
  transaction<T extends TopicOrName, R>(
    record: PreparedRecord<T, NewRecord<unknown>['headers']>,
    work: (ref: string) => R | Promise<R>,
    options?: PrepareOptions,
  ): Promise<Committed<R>>;
  transaction<const Topics extends readonly TopicOrName[], R>(
    records: { readonly [At in keyof Topics]: PreparedRecord<Topics[At], NewRecord<unknown>['headers']> },
    work: (ref: string) => R | Promise<R>,
    options?: PrepareOptions,
  ): Promise<Committed<R>>;
  /**
   * Stores records durably without appending them. Begin the transaction after it resolves.
   * @throws LogError CLOSED_STREAM if the stream of a record is closed, INVALID if `ref` is in use for other records.
   */
  prepare<T extends TopicOrName>(
    record: PreparedRecord<T, NewRecord<unknown>['headers']>,
    options?: PrepareOptions,
  ): Promise<Prepared>;
  prepare<const Topics extends readonly TopicOrName[]>(
    records: { readonly [At in keyof Topics]: PreparedRecord<Topics[At], NewRecord<unknown>['headers']> },
    options?: PrepareOptions,
  ): Promise<Prepared>;
  prepare(records: PreparedRecord | readonly PreparedRecord[], options?: PrepareOptions): Promise<Prepared>;
  /** Stops answering checks in this process. Resolves when the running checks have ended or timed out. */
  stop(): Promise<void>;
}

export interface OutboxHost {
  readonly directory: TopicDirectory;
  readonly platform: Platform;
  readonly settings: Pick<Settings, 'requestTimeoutMs' | 'baggage'>;
  readonly requests: Requests;
  readonly failures: Failures;
  checkOpen(): void;
  onOutboxClosed(outbox: ClientOutbox): void;
}

/** Bounds of the interval between polls for due checks. The interval is shorter with a short `checkAfterMs`. */
const POLL_MS_MIN = 100;
const POLL_MS_MAX = 5_000;
const POLLS_PER_DELAY = 4;
/** A check that takes longer counts as failed, so that its transaction is checked again. */
const CHECK_TIMEOUT_MS = 30_000;
/** The part of a wait that the node gets. The rest is for its response. */
const NODE_WAIT_SHARE = 0.9;
const TEXT = new TextEncoder();

export class ClientOutbox implements Outbox {
  readonly name: string;
  readonly #host: OutboxHost;
  readonly #check: OutboxOptions['check'];
  readonly #checkStoresRollback: boolean;
  readonly #checkAfterMs: number;
  #timer: TimerHandle | undefined;
  #isStopped = false;
  #hasWarnedOfDrop = false;
  /** The checks that this process is answering. One that hangs does not hold up the others. */
  readonly #checks = new Set<Promise<void>>();
  /** Functions that end the wait for a running check, by transaction id. */
  readonly #running = new Map<string, () => void>();

  /** @throws LogError INVALID */
  constructor(host: OutboxHost, name: string, options: OutboxOptions) {
    const problem = nameProblem('outbox', name);
    if (problem !== undefined) throw new LogError('INVALID', problem);
    checkOptions('outbox()', options, { check: true, checkStoresRollback: true, checkAfterMs: true });
    const { check, checkStoresRollback = false, checkAfterMs = CHECK_MS_DEFAULT } = options;
    if (typeof check !== 'function') throw new LogError('INVALID', `check is a function, not ${shown(check)}.`);
    if (typeof checkStoresRollback !== 'boolean') {
      throw new LogError('INVALID', `checkStoresRollback is true or false, not ${shown(checkStoresRollback)}.`);
    }
    this.name = name;
    this.#host = host;
    this.#check = inCurrentContext(host.platform, (ref: string) => withoutTrace(() => check(ref)));
    this.#checkStoresRollback = checkStoresRollback;
    this.#checkAfterMs = integer('checkAfterMs', checkAfterMs, 1, CHECK_MS_MAX);
    this.#pollLater();
  }

  async transaction<R>(
    records: AnyRecord | readonly AnyRecord[],
    work: (ref: string) => R | Promise<R>,
    options: PrepareOptions = {},
  ): Promise<Committed<R>> {
    if (typeof work !== 'function') throw new LogError('INVALID', `work is a function, not ${shown(work)}.`);
    const { ref, attempts } = await this.#prepare('transaction()', records, options);
    const result = (await finishedWork(work(ref))) as R;
    try {
      return { result, delivery: await attempts.commit() };
    } catch (error) {
      if (!LogError.is(error)) throw error;
      if (attempts.isDiscarded) throw unconfirmed(this.name, ref, error);
      this.#host.failures.warn(`Outbox "${this.name}" leaves transaction ${ref} to its check: ${error.message}`);
      return { result, delivery: 'pending' };
    }
  }

  async prepare(records: AnyRecord | readonly AnyRecord[], options: PrepareOptions = {}): Promise<Prepared> {
    const { id, ref, attempts } = await this.#prepare('prepare()', records, options);
    return { id, ref, commit: () => attempts.commit(), rollback: () => attempts.rollback() };
  }

  async #prepare(
    method: string,
    records: AnyRecord | readonly AnyRecord[],
    options: PrepareOptions,
  ): Promise<{ readonly id: string; readonly ref: string; readonly attempts: PreparedAttempts }> {
    const { platform, requests, checkOpen } = this.#host;
    checkOpen();
    checkOptions(method, options, { ref: true, signal: true });
    // The client chooses the id, so that a repeated request finds what the first request has prepared.
    const id = randomProducerId(platform);
    const { ref = id, signal } = options;
    if (typeof ref !== 'string' || ref === '')
      throw new LogError('INVALID', `ref must be a non-empty string, not ${shown(ref)}.`);
    const list = Array.isArray(records) ? records : [records as AnyRecord];
    const { plain, encoded, unmarked } = jsonOf(list, platform.clock.nowMs());
    const traced = plain.map((record) => tracedJson(record, this.#host.settings.baggage));
    const fields = { outbox: this.name, ref, checkAfterMs: this.#checkAfterMs };
    const prepare = (attempt: string, until?: AbortSignal): Promise<unknown> => {
      const send = (json: readonly object[]): Promise<unknown> =>
        requests.run('prepare', { ...fields, id: attempt, records: json }, { signal: until });
      return send(traced).catch((error: LogError) => {
        // The trace may be what exceeds a limit.
        const isRefused = error.code === 'TOO_LARGE' || error.code === 'INVALID';
        if (!isRefused || traced.every((record, at) => record === plain[at])) throw error;
        return resentAfter(error, send(plain));
      });
    };
    await whenChecked(encoded);
    for (const topic of unmarked) await expectUncompacted(this.#host.directory, topic);
    await prepare(id, signal);
    const attempts = new PreparedAttempts(id, {
      prepare,
      commit: (attempt) => this.#commit(attempt),
      rollback: (attempt) => this.#decide(attempt, 'rollback'),
    });
    return { id, ref, attempts };
  }

  async #decide(id: string, verdict: Verdict): Promise<void> {
    await this.#host.requests.run('decide', { outbox: this.name, id, verdict });
  }

  /**
   * The wait is a second request, which travels while the records do. So no failure of it can hide that the verdict is
   * durable.
   */
  async #commit(id: string): Promise<Delivery> {
    const { platform, settings, requests } = this.#host;
    const deadlineMs = platform.clock.monotonicMs() + settings.requestTimeoutMs;
    await this.#decide(id, 'commit');
    const timeoutMs = Math.min(DELIVERY_WAIT_MS_MAX, deadlineMs - platform.clock.monotonicMs());
    if (timeoutMs <= 0) return 'pending';
    const fields = { outbox: this.name, id, verdict: 'commit', waitMs: Math.floor(timeoutMs * NODE_WAIT_SHARE) };
    try {
      const { delivery = 'pending' } = await requests.run('decide', fields, { timeoutMs });
      if (delivery === 'dropped') this.#warnOfDrop(id);
      return delivery;
    } catch (error) {
      if (!LogError.is(error)) throw error;
      return 'pending';
    }
  }

  #warnOfDrop(id: string): void {
    if (this.#hasWarnedOfDrop) return;
    this.#hasWarnedOfDrop = true;
    this.#host.platform.warn(
      `logdrive: Outbox "${this.name}" has dropped records of transaction ${id}, because their stream was closed or ` +
        "their topic was deleted. Check whether commit() returns 'dropped'.",
    );
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#timer?.cancel();
    await Promise.all(this.#checks);
    this.#host.onOutboxClosed(this);
  }

  /** Stops without waiting for running checks, because the client was closed. */
  abort(): void {
    for (const giveUp of this.#running.values()) giveUp();
    void this.stop();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }

  #pollLater(): void {
    if (this.#isStopped) return;
    const { platform } = this.#host;
    const timers: WallTimers = platform.wallTimers ?? platform.timers;
    const delayMs = Math.min(Math.max(this.#checkAfterMs / POLLS_PER_DELAY, POLL_MS_MIN), POLL_MS_MAX);
    const poll = async (): Promise<void> => {
      const checks = this.#takeChecks();
      this.#checks.add(checks);
      await checks;
      this.#checks.delete(checks);
    };
    const dueMs = platform.clock.nowMs() + delayMs;
    this.#timer = timers.after(delayMs, poll, { kind: 'outbox', name: this.name, dueMs });
  }

  async #takeChecks(): Promise<void> {
    let due: readonly PreparedInfo[] = [];
    try {
      due = (await this.#host.requests.run('takeChecks', { outbox: this.name })).prepared;
    } catch (error) {
      if (!LogError.is(error)) throw error;
      this.#failed(error);
    }
    this.#pollLater();
    await Promise.all(due.map((one) => this.#answerInTime(one)));
  }

  /** A check that times out is not interrupted: if it returns after all, its verdict is sent. */
  async #answerInTime(prepared: PreparedInfo): Promise<void> {
    const { id, ref } = prepared;
    if (this.#running.has(id)) return;
    const { timers, wallTimers = timers } = this.#host.platform;
    let timer: TimerHandle | undefined;
    const givenUp = new Promise<void>((giveUp) => {
      this.#running.set(id, giveUp);
      timer = wallTimers.after(CHECK_TIMEOUT_MS, async () => {
        this.#failed(new LogError('TIMEOUT', `${ref}: no verdict within ${CHECK_TIMEOUT_MS / 1_000} seconds.`));
        giveUp();
      });
    });
    await Promise.race([this.#answer(prepared), givenUp]);
    timer?.cancel();
    this.#running.delete(id);
  }

  async #answer({ id, ref }: PreparedInfo): Promise<void> {
    try {
      const verdict = await this.#check(ref);
      if (!VERDICTS.includes(verdict)) {
        throw new LogError('INVALID', `check returned ${shown(verdict)} in place of 'commit' or 'rollback'.`);
      }
      if (verdict === 'rollback' && !this.#checkStoresRollback) throw unstoredRollback(this.name, id, ref);
      await this.#decide(id, verdict);
    } catch (error) {
      // The transaction's own process has decided meanwhile.
      if (LogError.is(error) && error.code === 'DECIDED') return;
      const what = `${ref}: ${String((error as Error | null)?.message ?? error)}`;
      this.#failed(LogError.is(error) ? error : new LogError('ABORTED', what, { cause: error }));
    }
  }

  /** Reports a failed check. The cluster will ask again. */
  #failed(error: LogError): void {
    if (!this.#isStopped) this.#host.failures.report({ kind: 'check-failed', outbox: this.name, error });
  }
}

function unstoredRollback(outbox: string, id: string, ref: string): LogError {
  return new LogError(
    'INVALID',
    `check returned 'rollback' for ${ref}, but that transaction may still commit, so its records stay prepared. Make ` +
      "check store its 'rollback' in a table of verdicts, and pass checkStoresRollback: true to outbox(). If the " +
      `transaction has certainly failed, you can also run "logdrive outbox rollback ${outbox} ${id}".`,
  );
}

/** The error of a transaction whose database has committed, and whose records no check may be asked about. */
function unconfirmed(outbox: string, ref: string, cause: LogError): LogError {
  const what = `The database has committed transaction ${ref}, but outbox "${outbox}" could not commit its records.`;
  const remedy = 'Someone has rolled them back, so prepare() them with this ref, and commit() them.';
  return new LogError(cause.code, `${what} ${remedy}`, { cause, outcome: 'unknown' });
}

/**
 * Returns the records as JSON, and those among them whose codecs may still be checking their values.
 * @throws LogError INVALID, TOO_LARGE
 */
function jsonOf(
  records: readonly AnyRecord[],
  nowMs: number,
): { plain: readonly object[]; encoded: readonly CheckedRecord[]; unmarked: ReadonlySet<string> } {
  /** The topics that get an empty value without `isNull`. */
  const unmarked = new Set<string>();
  const encoded: CheckedRecord[] = [];
  const withCodec = (record: AnyRecord): AnyRecord => {
    const typed = typedTopicOf(record.topic);
    if (typed === undefined) return record;
    const scratch = newScratch();
    encodeContent(scratch, record, typed.codec);
    encoded.push(scratch);
    return { ...record, topic: typed.name, key: scratch.key, value: scratch.value };
  };
  let actualBytes = 0;
  const bytesOf = (name: string, given: unknown): Uint8Array => {
    const problem = typeof given === 'string' ? textProblem(given) : undefined;
    if (problem !== undefined) throw new LogError('INVALID', `The ${name} of a prepared record ${problem}.`);
    const bytes = typeof given === 'string' ? TEXT.encode(given) : given;
    if (!isBytes(bytes))
      throw new LogError('INVALID', `The ${name} of a prepared record is text or bytes, not ${shown(given)}.`);
    actualBytes += bytes.length;
    return bytes;
  };
  const plain = records.map((record): object => {
    expectNoMarker(record);
    checkOptions('a prepared record', record, {
      topic: true,
      key: true,
      value: true,
      headers: true,
      timestamp: true,
      isNull: true,
      name: true,
      keepNameMs: true,
      replace: true,
      afterMs: true,
      at: true,
      priority: true,
      maxDeliveries: true,
      backoffMs: true,
    });
    const job = withCodec(record);
    const { topic, key, value, headers, timestamp } = job;
    const isNull = nullMarkOf(record);
    // JSON would turn a Map or a Headers object into an empty object.
    if (typeof headers === 'object' && headers !== null && !Array.isArray(headers) && Symbol.iterator in headers) {
      throw new LogError('INVALID', 'The headers of a prepared record must be a plain object.');
    }
    const valueBytes = lacksValue(job) ? new Uint8Array(0) : bytesOf('value', value);
    const keyBytes = key === undefined ? undefined : bytesOf('key', key);
    expectEmptyIfNull(valueBytes, isNull);
    if (isUnmarked({ key: keyBytes, value: valueBytes, isNull })) unmarked.add(topic as string);
    return {
      topic,
      valueBase64: base64Of(valueBytes),
      ...(isNull !== undefined && { isNull }),
      ...(keyBytes !== undefined && { keyBase64: base64Of(keyBytes) }),
      ...(headers !== undefined && { headers: hasBytes(headers) ? headerListOf(encodeHeaders(headers)) : headers }),
      ...(timestamp !== undefined && { timestamp }),
      ...jobOptionsOf(job, keyBytes, nowMs),
    };
  });
  if (actualBytes <= PREPARED_BYTES_MAX) return { plain, encoded, unmarked };
  throw new LogError('TOO_LARGE', `Records of ${actualBytes} bytes are over the limit for one transaction.`, {
    details: { limitBytes: PREPARED_BYTES_MAX, actualBytes },
  });
}

/** Headers with only text are already JSON, which the node checks. */
function hasBytes(headers: NewRecord<unknown>['headers']): boolean {
  return Object.values(headers ?? {}).some((one) => isBytes(one) || isBytes(one?.value));
}

function tracedJson(record: Pick<AnyRecord, 'headers'>, baggage: boolean): object {
  const headers = record.headers ?? {};
  if (typeof headers !== 'object') return record;
  const list = Array.isArray(headers) ? headers : undefined;
  const trace = activeTrace(baggage, (key) => list?.some((one) => one?.key === key) ?? key in headers);
  if (trace === undefined) return record;
  const added = Object.entries(trace).map(([key, value]) => ({ key, value }));
  return { ...record, headers: list ? [...list, ...added] : { ...trace, ...headers } };
}
