/**
 * Copies topics of one cluster into another one, for ever. A lock in the target elects one of several mirrors, and its
 * token is the epoch of all appends (partition-copy.ts says why a mirror may die at any moment).
 */
import { setMaxListeners } from 'node:events';
import { sleep } from '../../src/base/sleep.ts';
import type { Client, Lock } from '../../src/client/index.ts';
import { isCovered, LogError } from '../../src/protocol/index.ts';
import type { SavedQueue } from '../backup/format.ts';
import { readGroups } from '../backup/positions.ts';
import { readQueues } from '../backup/queues.ts';
import { UsageError } from '../cli/exit.ts';
import { PositionsCopy } from './positions-copy.ts';
import { SchedulesCopy } from './schedules.ts';
import { Slots } from './slots.ts';
import {
  ensureState,
  type MirrorState,
  readState,
  STATE_TOPIC,
  type TopicState,
  topicRow,
  writeState,
} from './state.ts';
import type { Intervals, MirrorEnv } from './timing.ts';
import { type Progress, TopicCopy } from './topic-copy.ts';
import { WaitingCopy } from './waiting-copy.ts';

export interface MirrorParts {
  readonly env: MirrorEnv;
  readonly intervals: Intervals;
  readonly source: Client;
  readonly target: Client;
  /** The address of the source, for people. */
  readonly sourceName: string;
  /** Names of topics; one that ends with `*` is a beginning. */
  readonly topics: readonly string[];
  readonly discarded: ReadonlySet<string>;
  log(line: string): void;
  /** @param lag For each topic: the time in seconds since the copy had all that its source has. */
  onBegun(lag: () => ReadonlyMap<string, number>): void;
}

const RETRY_MS_MAX = 10_000;
/** A read has 2 MiB and one batch at most, which are in memory until they are appended. */
const READS_MAX = 10;

export async function runMirror(parts: MirrorParts, signal: AbortSignal): Promise<void> {
  const { env, target, log } = parts;
  const { sessionMs, lockNoticeMs } = parts.intervals;
  let retryMs = 100;
  let problem: string | undefined;
  while (!signal.aborted) {
    let lock: Lock | undefined;
    try {
      const clusterId = await clusterIdOf(parts.source);
      // Its topics would become copies of themselves, which nobody may write to.
      if ((await target.admin.cluster()).clusterId === clusterId) {
        throw new UsageError('--from and --to are the same cluster');
      }
      const notice = env.timers.after(lockNoticeMs, () =>
        log('another mirror copies from this source: waiting until it ends'),
      );
      lock = await target.lock(`${STATE_TOPIC}.${clusterId}`, { signal, sessionMs }).finally(() => notice.cancel());
      const state = (await readState(target, { hasBatches: false })).get(clusterId);
      const session = new Session(parts, clusterId, lock.token, state);
      parts.onBegun(() => session.lag());
      log(`copying from ${parts.sourceName}`);
      [retryMs, problem] = [100, undefined];
      await session.run(AbortSignal.any([signal, lock.signal]));
    } catch (error) {
      if (signal.aborted) return;
      if (!LogError.is(error) || error.code === 'UNSUPPORTED') throw error;
      if (error.message !== problem) log(`retrying: ${error.message}`);
      problem = error.message;
      await sleep(env.timers, retryMs, signal);
      retryMs = Math.min(2 * retryMs, RETRY_MS_MAX);
    } finally {
      // If that fails, it is free when its session ends.
      await lock?.release().catch(() => undefined);
    }
  }
}

async function clusterIdOf({ admin }: Client): Promise<string> {
  const { clusterId } = await admin.cluster();
  if (clusterId === undefined)
    throw new LogError('NO_LEADER', 'The nodes of the source have not formed a cluster yet.');
  return clusterId;
}

interface StateCopies {
  readonly positions: PositionsCopy;
  readonly waiting: WaitingCopy;
  readonly schedules: SchedulesCopy;
  /** By topic, as they were last read: the source may be lost one partition after the other. */
  readonly queues: Map<string, readonly SavedQueue[]>;
}

/** From getting the lock until it is lost. */
class Session {
  readonly #parts: MirrorParts;
  readonly #clusterId: string;
  readonly #epoch: number;
  /** As an earlier mirror has left it. */
  readonly #state: MirrorState | undefined;
  readonly #slots = new Slots(READS_MAX);
  readonly #topics = new Map<string, TopicCopy>();
  readonly #works: Promise<void>[] = [];
  readonly #failed = new AbortController();

  constructor(parts: MirrorParts, clusterId: string, epoch: number, state: MirrorState | undefined) {
    this.#state = state;
    this.#parts = parts;
    this.#clusterId = clusterId;
    this.#epoch = epoch;
  }

  /** @throws LogError when it cannot go on. */
  async run(signal: AbortSignal): Promise<void> {
    const either = AbortSignal.any([signal, this.#failed.signal]);
    // The loop of each topic listens while it pauses.
    setMaxListeners(0, either);
    await Promise.all([this.#failing(this.#followTopics(either)), this.#failing(this.#followState(either))]);
    await Promise.all(this.#works);
    for (const topic of this.#topics.values()) topic.end();
    if (this.#failed.signal.aborted) throw this.#failed.signal.reason;
  }

  /** Its failure ends the session. */
  async #failing(work: Promise<void>): Promise<void> {
    await work.catch((error: unknown) => this.#failed.abort(error));
  }

  /** For each topic: the time in seconds since the copy had all that its source has. */
  lag(): ReadonlyMap<string, number> {
    const nowMs = this.#parts.env.clock.nowMs();
    const lag = new Map<string, number>();
    for (const { name, progress } of this.#topics.values()) {
      if (progress !== undefined) lag.set(name, (nowMs - syncedAtMs(progress)) / 1_000);
    }
    return lag;
  }

  async #followTopics(signal: AbortSignal): Promise<void> {
    const { env, intervals, log, topics } = this.#parts;
    let problem: string | undefined;
    const report = (what: string | undefined): void => {
      if (what !== undefined && what !== problem) log(what);
      problem = what;
    };
    while (!signal.aborted) {
      try {
        for (const topic of await this.#newTopics()) this.#works.push(this.#failing(this.#follow(topic, signal)));
        // A name may have a mistake.
        report(this.#topics.size > 0 ? undefined : `the source has no topic to copy yet: ${topics.join(', ')}`);
      } catch (error) {
        if (!LogError.is(error)) throw error;
        report(`the topics of the source cannot be listed: ${error.message}`);
      }
      await sleep(env.timers, intervals.stateMs, signal);
    }
  }

  async #follow(topic: TopicCopy, signal: AbortSignal): Promise<void> {
    const { env, intervals } = this.#parts;
    while (!signal.aborted) {
      await topic.look();
      await sleep(env.timers, Math.max(intervals.pollMs, this.#topics.size), signal);
    }
  }

  async #newTopics(): Promise<readonly TopicCopy[]> {
    const { env, intervals, source, target, sourceName, topics, discarded, log } = this.#parts;
    const found: TopicCopy[] = [];
    for await (const { name, mirror } of source.admin.listTopics()) {
      // A copy is copied from its own source, so that there are no circles.
      const isCopy = mirror !== undefined && mirror.isPromoted !== true;
      if (isCopy || name === STATE_TOPIC || this.#topics.has(name) || !isCovered(topics, name)) continue;
      const mark = { source: sourceName, clusterId: this.#clusterId, epoch: this.#epoch };
      const onProblem = (what: string | undefined): void => log(what ?? `topic "${name}" is copied again`);
      const syncedAtMs = this.#state?.topics.get(name)?.progress.map((known) => known.syncedAtMs) ?? [];
      const own = { mark, discarded, slots: this.#slots, syncedAtMs, onProblem };
      const topic = new TopicCopy({ env, intervals, source, target, name, ...own });
      this.#topics.set(name, topic);
      found.push(topic);
    }
    return found;
  }

  async #followState(signal: AbortSignal): Promise<void> {
    const { env, intervals, log } = this.#parts;
    let copies: StateCopies | undefined;
    const ids = new Map<string, number>();
    let problem: string | undefined;
    while (!signal.aborted) {
      await sleep(env.timers, copies === undefined ? intervals.firstStateMs : intervals.stateMs, signal);
      if (signal.aborted || ![...this.#topics.values()].some(({ progress }) => progress !== undefined)) continue;
      try {
        const found = await this.#copies();
        // Without a new record nobody else would find out.
        for (const topic of this.#topics.values()) if (!found.has(topic.name)) topic.lookAnew();
        // One that was made anew has none of the positions, and a promotion has used up what waited.
        const isAnew = [...found].some(([name, id]) => (ids.get(name) ?? id) !== id);
        if (copies === undefined || isAnew) copies = await this.#openState();
        for (const [name, id] of found) ids.set(name, id);
        await this.#copyState(copies, found, signal);
        problem = undefined;
      } catch (error) {
        if (!LogError.is(error)) throw error;
        if (error.message !== problem) log(`groups, queues and records for later are not copied: ${error.message}`);
        problem = error.message;
      }
    }
  }

  async #openState(): Promise<StateCopies> {
    const { env, target } = this.#parts;
    await ensureState(target);
    const state = (await readState(target, { hasBatches: false })).get(this.#clusterId);
    const waiting = new WaitingCopy(env.clock, this.#clusterId, state);
    const schedules = new SchedulesCopy(this.#clusterId, state);
    const queues = new Map([...(state?.topics ?? [])].map(([name, topic]) => [name, topic.queues]));
    return { positions: new PositionsCopy(), waiting, schedules, queues };
  }

  /**
   * The ids of the copies, by name. Without those that were promoted: their groups belong to the applications of the
   * target.
   */
  async #copies(): Promise<ReadonlyMap<string, number>> {
    const ids = new Map<string, number>();
    for await (const { name, id, mirror } of this.#parts.target.admin.listTopics()) {
      if (mirror?.clusterId === this.#clusterId && mirror.isPromoted !== true) ids.set(name, id);
    }
    return ids;
  }

  async #copyState(
    { positions, waiting, schedules, queues: known }: StateCopies,
    copies: ReadonlyMap<string, number>,
    signal: AbortSignal,
  ): Promise<void> {
    const { env, source, target } = this.#parts;
    const copied = [...this.#topics.values()].flatMap(({ name, progress, removesSettled }) => {
      return progress === undefined || !copies.has(name)
        ? []
        : [{ name, partitions: progress, removesSettled, queues: known.get(name) }];
    });
    // Before the queues and positions are read: none may be ahead of what is copied.
    const groups = await readGroups(source, copied);
    const queues = await readQueues(source, copied);
    await positions.save(target, groups.found, new Map(copied.map(({ name, partitions }) => [name, partitions])));
    await schedules.follow(source, target);
    for (const { name, partitions: progress, removesSettled } of copied) {
      if (signal.aborted) return;
      await waiting.follow(source, target, name, syncedAtMs(progress));
      known.set(name, queues.found.get(name) ?? []);
      const of = { queues: known.get(name)!, deadJobs: queues.deadJobs.get(name) ?? [] };
      const state: TopicState = { atMs: env.clock.nowMs(), progress, ...of, removesSettled };
      await writeState(target, [topicRow(this.#clusterId, name, state)]);
    }
    const problem = groups.problem ?? queues.problem;
    if (problem !== undefined) throw problem;
  }
}

function syncedAtMs(progress: readonly Progress[]): number {
  return Math.min(...progress.map((partition) => partition.syncedAtMs));
}
