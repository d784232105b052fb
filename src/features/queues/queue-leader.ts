/**
 * The leader's side of a work queue in one partition: chooses records for workers, takes settlements, and notices
 * workers that are gone. It only proposes; a record belongs to a worker once that is applied, and no answer is given
 * before.
 *
 * A worker names every job that it has. What the state says it holds, and it does not name, was lost on the way and is
 * sent again under the same grant.
 */
import type { Env, TimerHandle } from '../../base/env.ts';
import type { Metrics } from '../../base/metrics.ts';
import { expectAppended } from '../../broker/leader-requests.ts';
import type { RemovalClock } from '../../broker/removal-clock.ts';
import { isSilent, type RunningTime } from '../../broker/running-time.ts';
import type { CatalogQueue } from '../../machines/index.ts';
import type { TopicLog } from '../../node/index.ts';
import {
  DELIVERIES_DEFAULT,
  firstChars,
  IN_HAND_MAX,
  type JobRange,
  type JobSettlement,
  LogError,
  QUEUE_AHEAD_MAX,
  QUEUE_OPEN_MAX,
  type QueuePartitionInfo,
  REASON_CHARS_MAX,
  type TakeBody,
  type TakenRange,
  TIME_MS_MAX,
} from '../../protocol/index.ts';
import { awaitedIn } from './awaited-names.ts';
import { Candidates } from './candidates.ts';
import { type Cut, Cutter } from './cutter.ts';
import { Expiry } from './expiry.ts';
import { KeyedCandidates, type KeyRules } from './keyed-candidates.ts';
import {
  type DeadLetterRef,
  ERROR_CHARS_MAX,
  encodeQueueCommand,
  type OffsetRange,
  type OpenRecord,
  offsetsOf,
  type Queue,
  type QueueCommand,
  type QueueOutcome,
  type Queues,
  rangesOf,
  type Settlement,
  WAITS_LEVEL,
  type WantedRange,
} from './machine/index.ts';
import { Meter } from './meter.ts';
import { RateLimit, SlotGiver, type Slots } from './rate.ts';
import { Suspects } from './suspects.ts';
import { WaitingJobs } from './waiting-jobs.ts';

export interface QueueLeaderParts {
  readonly env: Env;
  readonly metrics: Metrics;
  readonly time: RunningTime;
  readonly machine: Queues;
  readonly log: TopicLog;
  readonly topic: string;
  readonly partition: number;
  readonly name: string;
  /** Undefined: records go out in the order of the log. */
  readonly rules: KeyRules | undefined;
  /** See oneATurn(). */
  nextTurn(): Promise<void>;
  /** As the catalog has them now. */
  settings(): CatalogQueue | undefined;
  /** Time slots of the queue, for its rate. */
  askSlots(): Promise<Slots>;
  /** Whether commands of feature level 7 may be written. */
  isNew(): boolean;
  /** The cluster's feature level. */
  level(): number;
  /** See Topics.tryRaiseLevel(). */
  tryRaiseLevel(level: number): Promise<boolean>;
  /** Whether an answer with this name is stored for the job. */
  hasAnswer(offset: number, name: string): Promise<boolean>;
  /** A record as the topic of the dead letters has it, for the place of the job; undefined: it is gone. */
  readCopy(copy: DeadLetterRef, offset: number): Promise<Uint8Array | undefined>;
  readonly removalClock: RemovalClock;
  /** Ends the queue if nobody has worked on it since then, in any partition. */
  endUnused(sinceMs: number): Promise<unknown>;
  /** Of an added partition: whether all that came before it is settled. */
  mayStart(): Promise<boolean>;
}

export type TakeRequest = Omit<TakeBody, 'kind' | 'topic' | 'partition' | 'queue'>;

export interface TakeAnswer {
  readonly taken: readonly TakenRange[];
  readonly notHeld: readonly JobRange[];
  readonly holdMs: number;
  readonly batches: readonly Uint8Array[];
}

/** As a client gets it. */
export interface TakeResult extends TakeAnswer {
  readonly topicId: number;
}

interface Worker {
  /** For people. */
  name: string;
  /** Jobs that it has taken ahead of a free handler, and may not have begun. */
  readonly ahead: Map<number, { readonly grant: number; readonly sinceMs: number }>;
  /** When its last request arrived. */
  heardMs: number;
  /** Only that one waits for work. */
  latest: TakeRequest | undefined;
  /** Ends its wait. */
  end: (() => void) | undefined;
  /** What may give it jobs soon. */
  readonly giving: Set<Promise<unknown>>;
}

interface Wanted {
  readonly recordsMax: number;
  readonly bytesMax: number;
  /** How many of them, the last ones, have no free handler yet. */
  readonly ahead: number;
}

type SettleCommand = Extract<QueueCommand, { kind: 'settle' }>;

interface Given extends Omit<Cut, 'erased'> {
  readonly taken: readonly TakenRange[];
}

/** A dead letter that takes longer cannot be appended now. */
const ARRIVAL_MS = 2_000;
/** A worker hands back sooner what it has taken ahead and not begun. */
const BEGUN_MS = 1_000;
/** By the label of the metric. */
const HOW: Readonly<Record<Settlement['kind'], string>> = {
  ack: 'ack',
  retry: 'retry',
  fail: 'retry',
  reject: 'reject',
  refuse: 'reject',
  return: 'return',
  postpone: 'postpone',
  wait: 'postpone',
  await: 'postpone',
};

const NOTHING: Given = { taken: [], ranges: [], batches: [] };
/** A worker that was woken for nothing is not woken again before that: meanwhile the node does other work. */
const PAUSE_MS = 20;
/** Of a worker. */
const NAME_CHARS_MAX = 100;

export class QueueLeader {
  readonly #parts: QueueLeaderParts;
  readonly #candidates: Candidates;
  readonly #cutter: Cutter;
  readonly #expiry: Expiry;
  readonly #workers = new Map<string, Worker>();
  /** Workers whose loss is not applied yet. */
  readonly #losing = new Map<string, Promise<unknown>>();
  readonly #suspects: Suspects;
  readonly #waitingJobs: WaitingJobs;
  /** Of an odd place. */
  #isTurnOfNew = false;
  /** Workers that wait, the longest one first: how to wake each. */
  readonly #waiting = new Map<() => void, string>();
  #watch: { cancel(): void } | undefined;
  #dueTimer: TimerHandle | undefined;
  readonly #rate: RateLimit;
  readonly #done: Meter;
  /** Jobs wait until those of other partitions are settled. */
  #isHeldBack: boolean;
  readonly #slots: SlotGiver;
  #isStarting = false;
  /** Not applied yet. */
  readonly #proposed = new Set<Promise<unknown>>();
  #isEnded = false;

  constructor(parts: QueueLeaderParts) {
    this.#parts = parts;
    const queue = (): Queue | undefined => this.#queue;
    const found = (noWork: readonly OffsetRange[]): void => this.#found(noWork);
    const { rules, log, nextTurn } = parts;
    const known = { nextTurn, queue, found };
    this.#candidates =
      rules === undefined ? new Candidates(known) : new KeyedCandidates({ ...known, rules, reads: log.reads });
    const deliveriesMax = (): number => parts.settings()?.maxDeliveries ?? DELIVERIES_DEFAULT;
    this.#suspects = new Suspects({ deliveriesMax, queue, nowMs: () => parts.time.nowMs });
    const wake = async (offset: number): Promise<void> => {
      await this.#propose({ kind: 'reopen', queue: parts.name, to: '', ranges: rangesOf([offset]) });
      this.reopened([offset]);
    };
    this.#waitingJobs = new WaitingJobs({ env: parts.env, queue, hasAnswer: parts.hasAnswer, wake });
    this.#cutter = new Cutter(parts.log.reads, (offset) => {
      const copy = queue()?.find(offset)?.copy;
      return copy && parts.readCopy(copy, offset);
    });
    const { clock, timers } = parts.env;
    const rate = (): number | undefined => parts.settings()?.ratePerSecond;
    this.#rate = new RateLimit({ clock, timers, rate, ask: parts.askSlots, onSlots: () => this.#wake() });
    this.#slots = new SlotGiver(clock.monotonicMs());
    this.#done = new Meter(clock.monotonicMs());
    const noteUse = (): Promise<unknown> => this.#propose({ kind: 'used', queue: parts.name });
    const end = parts.partition === 0 ? parts.endUnused : undefined;
    this.#expiry = new Expiry({ clock: parts.removalClock, noteUse, end });
    this.#candidates.tick(false, clock.nowMs());
    // A key may have moved here, and its last record waits for another delivery there.
    const isAdded = parts.partition >= (parts.settings()?.partitions ?? 0);
    this.#isHeldBack = rules?.isOrdered === true && isAdded && queue()?.isDispatched(log.reads.earliest) === false;
    // An earlier leader has reported what was removed in its time.
    this.#queue?.takeTrimmed();
  }

  /** Undefined: it gives out all records in the order of the log. */
  get rules(): KeyRules | undefined {
    return this.#parts.rules;
  }

  /** Requests that wait come back. Resolves when the state has all that was proposed: then another one may begin. */
  async end(): Promise<void> {
    this.#isEnded = true;
    this.#candidates.end();
    this.#waitingJobs.end();
    this.#watch?.cancel();
    this.#dueTimer?.cancel();
    for (const wake of this.#waiting.keys()) wake();
    await Promise.allSettled(this.#proposed);
  }

  async take(request: TakeRequest, signal?: AbortSignal): Promise<TakeAnswer> {
    const { worker: id, settle, bytesMax, waitMs, isLeaving, ahead = 0, workerName = '' } = request;
    // Until then the state has jobs for its own that others get soon.
    const losing = this.#losing.get(id);
    if (losing !== undefined) await losing;
    const settings = this.#parts.settings();
    if (settings === undefined || this.#queue === undefined) throw this.#notFound();
    const worker = this.#worker(id);
    worker.heardMs = this.#parts.time.nowMs;
    worker.latest = request;
    this.#expiry.use();
    worker.name = firstChars(workerName, NAME_CHARS_MAX);
    this.#forgetBegun(worker, id);
    // So that settlements never wait behind a request that waits for work.
    worker.end?.();
    const missing = this.#missing(request);
    const settled = this.#settle(settle, settings, worker.name);
    const count = countOf(missing);
    const recordsMax = Math.min(request.recordsMax, IN_HAND_MAX - countOf(request.held)) - count;
    const returned = isLeaving ? this.#return(id, settle) : undefined;
    const giving = isLeaving ? NOTHING : this.#giveTo(worker, id, { recordsMax, bytesMax, ahead }, settings);
    const lost = this.#lost(request);
    // All at once: when this node leads no more, several of them fail.
    const [late, first] = await Promise.all([settled, giving, returned]);
    let given = first;
    const again = await this.#again(missing, bytesMax);
    // Jobs of its own that cannot be read now are no answer: the worker would ask for them without a pause.
    const places = request.recordsMax - ahead;
    const mayWait =
      !isLeaving && settle.length === 0 && again.taken.length === 0 && places > 0 && recordsMax + count > 0;
    const { clock } = this.#parts.env;
    const deadlineMs = clock.monotonicMs() + waitMs;
    let pauseMs = 0;
    for (
      let leftMs = waitMs;
      mayWait && worker.latest === request && given.taken.length === 0 && leftMs > 0;
      leftMs = deadlineMs - clock.monotonicMs()
    ) {
      if (!(await this.#workComes(worker, id, { leftMs, pauseMs }, signal))) break;
      given = await this.#giveTo(worker, id, { recordsMax, bytesMax, ahead }, settings);
      pauseMs = PAUSE_MS;
    }
    // What was just committed shows that this node leads. Otherwise a former leader could confirm jobs of another
    // worker.
    const isCommitted = given.taken.length > 0 || settle.length > 0;
    if (!isCommitted && (this.#isEnded || !(await this.#parts.log.isLeading()))) throw new LogError('NOT_LEADER');
    // Also what a person has cancelled while the request waited. A later request may have settled some.
    const lostByNow = worker.latest === request ? this.#lost(request) : lost;
    return {
      taken: [...again.taken, ...given.taken],
      batches: [...again.batches, ...given.batches],
      notHeld: [...late, ...lostByNow],
      holdMs: settings.holdMs,
    };
  }

  /** To be called every TICK_MS. */
  tick(): void {
    const { time, env, topic, name, metrics, settings } = this.#parts;
    const { holdMs, expiresAfterMs } = settings() ?? {};
    if (holdMs === undefined) return;
    this.#done.tick(env.clock.monotonicMs());
    const trimmed = this.#queue?.takeTrimmed() ?? 0;
    if (trimmed > 0) {
      env.logger.warn({ topic, queue: name, records: trimmed }, 'records were removed before workers settled them');
      metrics.add('logdrive_queue_trimmed_total', trimmed);
    }
    this.#candidates.tick(trimmed > 0, env.clock.nowMs());
    this.#waitingJobs.tick();
    if (this.#isHeldBack && !this.#isStarting) this.#inBackground(() => this.#start());
    // The state knows all that have jobs: also from an earlier leader, or by a request that came after the last one.
    for (const id of this.#queue?.workers ?? []) this.#worker(id);
    for (const [id, worker] of this.#workers) {
      const { heardMs, end, giving } = worker;
      if (!isSilent(heardMs, holdMs, time.nowMs) || end !== undefined || this.#losing.has(id)) continue;
      this.#forget(id);
      if (this.#queue?.leasedBy(id).size === 0 && giving.size === 0) continue;
      const losing = this.#lose(id, worker).finally(() => this.#losing.delete(id));
      this.#losing.set(id, losing);
      // If it fails, the worker is lost after another hold.
      this.#inBackground(() => losing);
    }
    const { usedAtMs = 0 } = this.#queue ?? {};
    const using = this.#expiry.tick({ expiresAfterMs, usedAtMs, isUsed: this.#workers.size > 0 });
    if (using !== undefined) this.#inBackground(() => using);
    this.#wake();
  }

  async #lose(id: string, { ahead, giving }: Worker): Promise<void> {
    // Others get what is still on its way to it, too.
    await Promise.allSettled(giving);
    const held = [...(this.#queue?.leasedBy(id).keys() ?? [])];
    if (held.length === 0) return;
    const { env, topic, name, metrics } = this.#parts;
    env.logger.warn({ topic, queue: name, worker: id, jobs: held.length }, 'a worker was silent for too long');
    metrics.add('logdrive_queue_workers_lost_total');
    // A prefetched job may have begun and killed the worker. So only the first loss of a job can go uncounted.
    const notBegun = [...ahead].flatMap(([offset, { grant }]) => {
      const record = this.#queue?.open.get(offset);
      return record?.grant === grant && record.losses === 0 ? [{ first: offset, last: offset }] : [];
    });
    const lost = { kind: 'lost', queue: name, worker: id, ahead: notBegun } as const;
    await this.#propose(this.#parts.isNew() ? lost : { kind: 'lose', queue: name, worker: id });
    for (const offset of held) this.#candidates.add(offset);
    this.#wake();
  }

  info(): Omit<QueuePartitionInfo, 'partition'> {
    const queue = this.#queue;
    const { leased: held, rejected: leaving } = queue?.counts ?? { leased: 0, rejected: 0 };
    const waiting = (queue?.open.size ?? 0) - held - leaving + (queue?.postponed.size ?? 0);
    const { tail } = this.#parts.log.reads;
    const lag = Math.max(0, tail - (queue?.next ?? 0) - (queue?.ahead.size ?? 0));
    const firstOpen = queue?.firstUnsettled ?? tail;
    // Before feature level 7 nobody knows.
    const dead = this.#parts.isNew() ? (queue?.dead.size ?? 0) : undefined;
    return { held, waiting, leaving, dead, lag, firstOpen, blocked: this.#blocked() };
  }

  #blocked(): string | undefined {
    if (this.#parts.settings()?.paused === true) return 'the queue is paused';
    if (this.#isHeldBack)
      return 'jobs of this new partition wait until those before them in other partitions are settled';
    if (this.#isFull()) return `${QUEUE_OPEN_MAX} records are open: only these are given out`;
    if ((this.#queue?.ahead.runCount ?? 0) < QUEUE_AHEAD_MAX) return undefined;
    return `records were given out in ${QUEUE_AHEAD_MAX} places ahead of others: the oldest go first`;
  }

  /** Jobs that workers have completed, lately. */
  get donePerSecond(): number {
    return this.#done.perSecond(this.#parts.env.clock.monotonicMs());
  }

  /** Age of the oldest record that is not settled, unless it waits for its time on purpose; 0: there is none. */
  async oldestMs(): Promise<number> {
    const { log, env } = this.#parts;
    const first = this.#queue?.firstLate(env.clock.nowMs()) ?? log.reads.tail;
    if (first >= log.reads.tail) return 0;
    const outcome = await log.reads.read(first, 1);
    const [appendTimeMs] = outcome.kind === 'batches' ? outcome.appendTimes : [];
    return appendTimeMs === undefined ? 0 : Math.max(0, env.clock.nowMs() - appendTimeMs);
  }

  get workers(): Iterable<string> {
    return this.#workers.keys();
  }

  giveSlots(): Slots {
    const { settings, env } = this.#parts;
    return this.#slots.give(settings()?.ratePerSecond ?? 1, env.clock.monotonicMs());
  }

  nameOf(worker: string): string | undefined {
    return this.#workers.get(worker)?.name || undefined;
  }

  /** Ends jobs for a person, in any state. */
  async drop(ranges: readonly OffsetRange[]): Promise<void> {
    const cancelled = offsetsOf(ranges).filter((offset) => this.#queue?.dead.has(offset) !== true).length;
    await this.#skipErased(ranges);
    if (cancelled > 0) this.#parts.metrics.add('logdrive_queue_settled_total', cancelled, { how: 'cancel' });
    // Workers get to know at once what they have lost.
    for (const worker of this.#workers.values()) worker.end?.();
    this.#wake();
  }

  /** Gives dead or postponed jobs to workers again. @returns how many. */
  async reopen(ranges: readonly OffsetRange[], to: string): Promise<number> {
    await this.arrival(ranges);
    const { outcome } = await this.#propose({ kind: 'reopen', queue: this.#parts.name, to, ranges });
    return outcome.kind === 'changed' ? outcome.jobs : 0;
  }

  /** Wakes the job if it waits for an answer that is stored. @returns how many jobs were woken. */
  async answered(offset: number): Promise<number> {
    return (await this.#waitingJobs.answered(offset)) ? 1 : 0;
  }

  /** Waits until those of the jobs that are rejected have the place of their dead letter. People see both earlier. */
  async arrival(ranges: readonly OffsetRange[]): Promise<void> {
    const { clock, timers } = this.#parts.env;
    const untilMs = clock.monotonicMs() + ARRIVAL_MS;
    const isUnderWay = (): boolean =>
      offsetsOf(ranges).some((offset) => this.#queue?.open.get(offset)?.reason !== undefined);
    while (!this.#isEnded && clock.monotonicMs() < untilMs && isUnderWay()) {
      await new Promise<void>((resolve) => timers.after(PAUSE_MS, resolve));
    }
    if (this.#isEnded) throw new LogError('NOT_LEADER');
  }

  /** Jobs of this queue were dead or postponed, and can go to a worker now. */
  reopened(offsets: readonly number[]): void {
    for (const offset of offsets) if (this.#queue?.postponed.get(offset)?.timeMs === 0) this.#candidates.add(offset);
    this.#wake();
  }

  async #start(): Promise<void> {
    this.#isStarting = true;
    try {
      this.#isHeldBack = !(await this.#parts.mayStart());
    } finally {
      this.#isStarting = false;
    }
    this.#wake();
  }

  // Giving out.

  /** More may be given out. */
  #found(noWork: readonly OffsetRange[]): void {
    // If it fails, the next leader finds them again.
    if (noWork.length > 0) this.#inBackground(() => this.#skip(noWork));
    this.#wake();
  }

  async #skip(ranges: readonly OffsetRange[]): Promise<void> {
    await this.#propose({ kind: 'skip', queue: this.#parts.name, ranges });
  }

  /** Records that were given out before, or were about to be. */
  async #skipErased(ranges: readonly OffsetRange[]): Promise<void> {
    const settled = this.#candidates.settling(ranges);
    await this.#skip(ranges);
    settled();
  }

  /** Gives the worker jobs, of which its last request returns those that come too late. */
  #giveTo(worker: Worker, id: string, wanted: Wanted, settings: CatalogQueue): Promise<Given> {
    const given = this.#give(worker, id, wanted, settings);
    worker.giving.add(given);
    return given.finally(() => worker.giving.delete(given));
  }

  async #give(worker: Worker, id: string, wanted: Wanted, settings: CatalogQueue): Promise<Given> {
    const { recordsMax, bytesMax, ahead } = wanted;
    const looking = this.#candidates.look();
    if (looking !== undefined) await looking;
    // Workers that wait share what there is: a few records go to as many workers.
    const count = this.#candidates.count(this.#parts.log.reads.tail, this.#parts.env.clock.nowMs());
    const fairShare = Math.max(1, Math.ceil(count / (this.#waiting.size + 1)));
    const max = count === 0 && this.#suspects.isEmpty ? 0 : Math.min(recordsMax, fairShare, this.#allowed());
    const places = Math.max(0, Math.min(max, recordsMax - ahead));
    const chosen = this.#choose(id, places, max, settings);
    if (chosen.length === 0) return NOTHING;
    this.#rate.use(countOf(chosen));
    let taken: readonly TakenRange[] = [];
    try {
      const found = await this.#cutter.cut(chosen, bytesMax);
      if (found.erased.length > 0) await this.#skipErased(found.erased);
      if (found.ranges.length === 0) return NOTHING;
      const perKey = this.#parts.rules?.perKey ?? 0;
      // Only a range of several records is cut in two, and it has no share.
      const claims = new Map(chosen.map((range) => [range.first, range]));
      const ranges = found.ranges.map((range) => ({ keyHash: 0, after: -1, ...claims.get(range.first), ...range }));
      const command = { kind: 'take', queue: this.#parts.name, worker: id, perKey, ranges } as const;
      const { outcome, index: grant } = await this.#propose(command);
      if (outcome.kind !== 'dispatched') return NOTHING;
      taken = outcome.ranges.map((range) => ({ ...range, grant }));
      const sinceMs = this.#parts.time.nowMs;
      for (const offset of offsetsOf(taken).slice(places)) worker.ahead.set(offset, { grant, sinceMs });
      if (countOf(taken) === countOf(found.ranges)) return { ...found, taken };
      return { ...(await this.#cutter.cut(taken, Number.POSITIVE_INFINITY)), taken };
    } finally {
      this.#chosen(id, chosen, taken);
    }
  }

  /**
   * In the order of the log. New jobs get half of the places as long as there are any, so that neither they nor those
   * of a mended outage wait for all the others.
   * @param places How many of them go to a free handler: the others are new ones, which have other deliveries.
   */
  #choose(id: string, places: number, max: number, settings: CatalogQueue): readonly WantedRange[] {
    if (max <= 0) return [];
    this.#isTurnOfNew = !this.#isTurnOfNew;
    const half = Math.floor((places + (this.#isTurnOfNew ? 0 : 1)) / 2);
    const waiting = this.#takeWaiting(id, half, settings);
    // Which one is begun last is up to the worker: with another delivery in doubt, all have a place.
    const isTried = settings.maxDeliveries === 1 || waiting.length > 0;
    const left = (isTried ? places : max) - waiting.length;
    const fresh = this.#isFull() ? [] : this.#candidates.takeNew(left, this.#parts.log.reads.tail);
    const more = this.#takeWaiting(id, places - waiting.length - countOf(fresh), settings);
    return [...waiting, ...fresh, ...more].sort((a, b) => a.first - b.first);
  }

  /** Jobs that were given before, or are free after all. */
  #takeWaiting(id: string, max: number, { maxDeliveries, holdMs }: CatalogQueue): readonly WantedRange[] {
    const nowMs = this.#parts.env.clock.nowMs();
    const isWanted = (offset: number, record: OpenRecord): boolean => {
      if (record.deliveries < maxDeliveries) return !this.#suspects.add(offset, record);
      this.#rejectLater(offset, record);
      return false;
    };
    const suspect = (): number | undefined => this.#suspects.take(id, holdMs);
    const jobs: WantedRange[] = [];
    while (jobs.length < max) {
      const offset = suspect() ?? this.#candidates.takeWaiting(nowMs, isWanted) ?? suspect();
      if (offset === undefined) break;
      jobs.push({ first: offset, last: offset, keyHash: this.#queue?.find(offset)?.keyHash ?? 0, after: -1 });
    }
    return jobs;
  }

  #isFull(): boolean {
    return (this.#queue?.open.size ?? 0) >= QUEUE_OPEN_MAX;
  }

  /** Some of them may not have been given. */
  #chosen(id: string, chosen: readonly WantedRange[], given: readonly OffsetRange[]): void {
    const isDispatched = (offset: number): boolean =>
      given.some(({ first, last }) => first <= offset && offset <= last);
    this.#suspects.chosen(id, chosen, isDispatched);
    this.#candidates.chosen(chosen, isDispatched);
    if (countOf(chosen) !== countOf(given)) this.#wake();
  }

  /** What the worker holds and does not know of. */
  #missing({ worker, held, settle }: TakeRequest): readonly TakenRange[] {
    const known = [...held, ...settle];
    const missing: { first: number; last: number; grant: number; deliveries: number }[] = [];
    for (const [offset, { grant, deliveries }] of this.#queue?.leasedBy(worker) ?? []) {
      if (known.some((range) => range.first <= offset && offset <= range.last && range.grant === grant)) continue;
      const range = missing.at(-1);
      if (range?.last === offset - 1 && range.grant === grant && range.deliveries === deliveries) range.last = offset;
      else missing.push({ first: offset, last: offset, grant, deliveries });
    }
    return missing.sort((a, b) => a.first - b.first);
  }

  /** What the worker takes for its own, and is not. */
  #lost({ worker, held }: TakeRequest): readonly JobRange[] {
    const own = this.#queue?.leasedBy(worker);
    return held.flatMap(({ first, last, grant }) =>
      offsetsOf([{ first, last }])
        .filter((offset) => own?.get(offset)?.grant !== grant)
        .map((offset) => ({ first: offset, last: offset, grant })),
    );
  }

  async #again(missing: readonly TakenRange[], bytesMax: number): Promise<Given> {
    if (missing.length === 0) return NOTHING;
    const found = await this.#cutter.cut(missing, bytesMax);
    if (found.erased.length > 0) {
      // While the worker had them. What is left of the others is cut again.
      await this.#skipErased(found.erased);
      const isErased = (offset: number): boolean => offsetsOf(found.erased).includes(offset);
      const single = missing.flatMap((range) =>
        offsetsOf([range]).map((offset) => ({ ...range, first: offset, last: offset })),
      );
      return this.#again(
        single.filter(({ first }) => !isErased(first)),
        bytesMax,
      );
    }
    const last = found.ranges.at(-1)?.last ?? -1;
    const taken = missing
      .filter(({ first }) => first <= last)
      .map((range) => ({ ...range, last: Math.min(range.last, last) }));
    return { ...found, taken };
  }

  // Settling.

  async #settle(
    settlements: readonly JobSettlement[],
    settings: CatalogQueue,
    worker: string,
  ): Promise<readonly JobRange[]> {
    if (settlements.some(({ isUntilAnswered }) => isUntilAnswered)) await this.#parts.tryRaiseLevel(WAITS_LEVEL);
    const settled = settlements.flatMap((jobs) =>
      this.#commandsOf(jobs, settings, worker).map((command) => this.#settleOnce(command, jobs.delayMs)),
    );
    return (await Promise.all(settled)).flat();
  }

  /** Each by itself: one that fails must not keep the others from being given out again. */
  async #settleOnce(command: SettleCommand, delayMs = 0): Promise<readonly JobRange[]> {
    const { grant, settlement, ranges } = command;
    const settled = this.#candidates.settling(ranges);
    const { outcome } = await this.#propose(command);
    settled();
    this.#parts.metrics.add('logdrive_queue_settled_total', countOf(ranges), { how: HOW[settlement.kind] });
    if (settlement.kind === 'ack') this.#done.add(countOf(ranges));
    const nowMs = this.#parts.env.clock.nowMs();
    for (const offset of settlement.kind === 'ack' ? [] : offsetsOf(ranges)) {
      const record = this.#queue?.find(offset);
      const isFree = record?.grant === grant && record.worker === undefined && record.reason === undefined;
      // Before feature level 7 the state has no time for a job that is postponed.
      const dueMs = record?.dueMs === 0 && delayMs > 0 ? nowMs + delayMs : (record?.dueMs ?? 0);
      if (isFree) this.#candidates.add(offset, dueMs > nowMs ? dueMs : 0);
      if (settlement.kind === 'wait' || settlement.kind === 'await') this.#waitingJobs.began(offset);
    }
    this.#wake();
    return outcome.kind === 'settled' ? outcome.notHeld.map((range) => ({ ...range, grant })) : [];
  }

  /** Retries get their delay here, by their deliveries, and end with the last one. */
  #commandsOf(jobs: JobSettlement, settings: CatalogQueue, worker: string): readonly SettleCommand[] {
    const { first, last, grant, how, delayMs } = jobs;
    const isNew = this.#parts.isNew();
    const nowMs = this.#parts.env.clock.nowMs();
    const reason = jobs.reason && firstChars(jobs.reason, REASON_CHARS_MAX);
    const queue = this.#parts.name;
    const command = (settlement: Settlement, ranges: readonly OffsetRange[]) =>
      ({ kind: 'settle', queue, grant, settlement, ranges }) as const;
    const rejected = (why: string): Settlement =>
      isNew ? { kind: 'refuse', reason: why, worker } : { kind: 'reject', reason: why };
    // It was interrupted: a job that may be begun once is not begun again. With a delay it only waits.
    if (how === 'return' && reason !== undefined && delayMs === undefined && settings.maxDeliveries === 1) {
      return [command(rejected(reason), [{ first, last }])];
    }
    if (how === 'return' && isNew && delayMs !== undefined && delayMs > 0) {
      return [command(this.#postponement(jobs, Math.min(nowMs + delayMs, TIME_MS_MAX), worker), [{ first, last }])];
    }
    if (how === 'ack' || how === 'return') return [command({ kind: how }, [{ first, last }])];
    if (how === 'reject') return [command(rejected(reason ?? 'rejected'), [{ first, last }])];
    const byDeliveries = new Map<number, number[]>();
    for (const offset of offsetsOf([{ first, last }])) {
      const { deliveries = 1 } = this.#queue?.find(offset) ?? {};
      const offsets = byDeliveries.get(deliveries);
      if (offsets === undefined) byDeliveries.set(deliveries, [offset]);
      else offsets.push(offset);
    }
    return Array.from(byDeliveries, ([deliveries, offsets]) => {
      const { backoffMs, maxDeliveries } = settings;
      const ranges = rangesOf(offsets);
      if (deliveries >= maxDeliveries) {
        return command(rejected(reason ?? `given up after ${deliveries} deliveries`), ranges);
      }
      const ownMs = delayMs ?? backoffMs[Math.min(deliveries, backoffMs.length) - 1] ?? 0;
      const dueMs = Math.min(nowMs + ownMs, TIME_MS_MAX);
      const error = firstChars(reason ?? '', ERROR_CHARS_MAX);
      return command(isNew ? { kind: 'fail', dueMs, error, worker } : { kind: 'retry', dueMs }, ranges);
    });
  }

  #postponement({ first, last, reason, isUntilAnswered }: JobSettlement, dueMs: number, worker: string): Settlement {
    if (reason === undefined) {
      // `postpone` keeps the job's note. If that is left from an earlier wait, an answer would end this delay.
      const hasWaited = (offset: number): boolean => awaitedIn(this.#queue?.notes.get(offset)?.error).length > 0;
      if (!offsetsOf([{ first, last }]).some(hasWaited)) return { kind: 'postpone', dueMs };
    }
    const error = firstChars(reason ?? '', ERROR_CHARS_MAX);
    const names = awaitedIn(reason && firstChars(reason, REASON_CHARS_MAX));
    if (names.length === 0 || this.#parts.level() < WAITS_LEVEL) return { kind: 'wait', dueMs, error, worker };
    return { kind: 'await', dueMs: isUntilAnswered === true ? TIME_MS_MAX : dueMs, error, worker, names };
  }

  /** The worker goes: others get what it did not begin. */
  async #return(id: string, settled: readonly JobSettlement[]): Promise<void> {
    await Promise.allSettled(this.#worker(id).giving);
    const isSettled = (offset: number): boolean => settled.some(({ first, last }) => first <= offset && offset <= last);
    const held = [...(this.#queue?.leasedBy(id) ?? [])].filter(([offset]) => !isSettled(offset));
    const commands = held.map(([offset, { grant }]) => {
      return { first: offset, last: offset, grant, how: 'return' } as const;
    });
    const settings = this.#parts.settings();
    if (settings !== undefined) await this.#settle(commands, settings, '');
    this.#forget(id);
  }

  #rejectLater(offset: number, { grant, deliveries }: OpenRecord): void {
    const { error } = this.#queue?.notes.get(offset) ?? {};
    const reason = [`given up after ${deliveries} deliveries`, ...(error ? [error] : [])].join(': ');
    const settlement = { kind: 'reject', reason } as const;
    const ranges = [{ first: offset, last: offset }];
    const rejected = this.#propose({ kind: 'settle', queue: this.#parts.name, grant, settlement, ranges });
    // If it fails, the next take finds it again.
    this.#inBackground(() => rejected.finally(() => this.#candidates.add(offset)));
  }

  // Waiting.

  /** Resolves when there may be work, with false when the request shall return. */
  #workComes(
    worker: Worker,
    id: string,
    { leftMs, pauseMs }: { readonly leftMs: number; readonly pauseMs: number },
    signal: AbortSignal | undefined,
  ): Promise<boolean> {
    if (this.#isEnded || signal?.aborted === true) return Promise.resolve(false);
    return new Promise((resolve) => {
      let pause: TimerHandle | undefined;
      const finish = (goesOn: boolean): void => {
        timer.cancel();
        pause?.cancel();
        signal?.removeEventListener('abort', end);
        this.#waiting.delete(wake);
        if (worker.end === end) worker.end = undefined;
        resolve(goesOn);
      };
      const end = (): void => finish(false);
      const wake = (): void => finish(!this.#isEnded);
      const wait = (): void => {
        if (this.#isEnded) {
          finish(false);
          return;
        }
        this.#waiting.set(wake, id);
        this.#wake();
      };
      const { timers } = this.#parts.env;
      const timer = timers.after(leftMs, end);
      signal?.addEventListener('abort', end);
      worker.end = end;
      if (pauseMs > 0) pause = timers.after(pauseMs, wait);
      else wait();
    });
  }

  /** Wakes one worker that waits, if there is work for it. It wakes the next one. */
  #wake(): void {
    if (this.#waiting.size === 0 || this.#isEnded) return;
    const { reads } = this.#parts.log;
    const { timers, clock } = this.#parts.env;
    const nowMs = clock.nowMs();
    this.#candidates.look();
    const next = this.#nextToWake(nowMs);
    if (next !== undefined && this.#allowed() > 0) {
      this.#waiting.delete(next);
      next();
      if (this.#waiting.size > 0) timers.soon(() => this.#wake());
      return;
    }
    this.#watch?.cancel();
    // A closed log wakes at once, again and again.
    this.#watch = reads.watch(reads.tail, (reason) => (reason === 'closed' ? this.end() : this.#wake()));
    this.#dueTimer?.cancel();
    const { nextDueMs = 0 } = this.#candidates;
    // What is due by now waits for the rate, of which the next tick allows more.
    if (nextDueMs > nowMs) this.#dueTimer = timers.after(nextDueMs - nowMs, () => this.#wake());
  }

  #nextToWake(nowMs: number): (() => void) | undefined {
    if (this.#candidates.has(this.#parts.log.reads.tail, nowMs, this.#isFull()))
      return this.#waiting.keys().next().value;
    const { holdMs } = this.#parts.settings() ?? {};
    if (this.#suspects.isEmpty || holdMs === undefined) return undefined;
    for (const [wake, id] of this.#waiting) if (this.#suspects.mayGoTo(id, holdMs)) return wake;
    return undefined;
  }

  /** How many records may be given out now. */
  #allowed(): number {
    return this.#isHeldBack || this.#parts.settings()?.paused === true ? 0 : this.#rate.allowed;
  }

  /** What the worker still has after that time was begun, and what it has no more does not matter. */
  #forgetBegun({ ahead }: Worker, id: string): void {
    const held = ahead.size === 0 ? undefined : this.#queue?.leasedBy(id);
    for (const [offset, { grant, sinceMs }] of ahead) {
      const isOver = this.#parts.time.nowMs - sinceMs >= BEGUN_MS;
      if (isOver || held?.get(offset)?.grant !== grant) ahead.delete(offset);
    }
  }

  #worker(id: string): Worker {
    const known = this.#workers.get(id);
    if (known !== undefined) return known;
    const worker: Worker = {
      name: '',
      ahead: new Map(),
      heardMs: this.#parts.time.nowMs,
      latest: undefined,
      end: undefined,
      giving: new Set(),
    };
    this.#workers.set(id, worker);
    return worker;
  }

  #forget(id: string): void {
    this.#workers.delete(id);
    this.#suspects.forget(id);
  }

  get #queue(): Queue | undefined {
    return this.#parts.machine.get(this.#parts.name);
  }

  async #propose(command: QueueCommand): Promise<{ readonly outcome: QueueOutcome; readonly index: number }> {
    if (this.#isEnded) throw new LogError('NOT_LEADER');
    const proposed = this.#parts.log.propose(encodeQueueCommand(command));
    this.#proposed.add(proposed);
    try {
      const { result, index } = expectAppended(await proposed);
      return { outcome: result as QueueOutcome, index };
    } finally {
      this.#proposed.delete(proposed);
    }
  }

  /** If it fails, another node leads from now on, and finds in the state what is left to do. */
  #inBackground(work: () => Promise<unknown>): void {
    work().catch((error: unknown) => {
      // Any other error is a broken invariant.
      if (!LogError.is(error)) throw error;
      this.#parts.env.logger.debug({ err: error }, 'a change of a work queue failed');
    });
  }

  #notFound(): LogError {
    const { topic, name } = this.#parts;
    return new LogError('QUEUE_NOT_FOUND', `Topic "${topic}" has no queue "${name}".`, { details: { topic } });
  }
}

function countOf(ranges: readonly OffsetRange[]): number {
  return ranges.reduce((sum, { first, last }) => sum + last - first + 1, 0);
}
