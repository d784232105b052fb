/** A mirror from getting the lock until losing it. It polls each topic, runs the rounds of state, and reports. */

import { setMaxListeners } from 'node:events';
import { Semaphore } from '../../base/semaphore.ts';
import { sleep } from '../../base/sleep.ts';
import type { Client } from '../../client/index.ts';
import { isCovered, LogError } from '../../protocol/index.ts';
import { convertAll, lastReport } from './legacy-state.ts';
import { recoveryPointOf } from './recovery-point.ts';
import { Round } from './round.ts';
import { LEGACY_DELAYED, MirrorState, type Report, stateRows } from './state.ts';
import { type Intervals, type MirrorEnv, reportMs } from './timing.ts';
import { type ActiveCopy, TopicCopy, type TopicCopyParts } from './topic-copy.ts';
import { isCopy, isWanted, topicsOf } from './topics.ts';

export interface SessionParts {
  readonly env: MirrorEnv;
  readonly intervals: Intervals;
  readonly source: Client;
  readonly target: Client;
  /** The address of the source, for messages. */
  readonly sourceName: string;
  /** Names of topics. One that ends with `*` is a prefix. */
  readonly topics: readonly string[];
  /** The values of --discard-from. */
  readonly discarded: ReadonlySet<string>;
  log(line: string): void;
}

export interface SessionIds {
  readonly sourceId: string;
  readonly targetId: string;
  /** The fencing token of the lock. */
  readonly epoch: number;
}

/** A read has at most 2 MiB and one batch, which are in memory until they are appended. */
const READS_MAX = 10;
/** The partitions whose keys are compared with those of the source at a time. */
const CHECKS_MAX = 1;

/** What a mirror reports to Prometheus, in seconds by topic. */
export interface Lags {
  /** The age of the recovery point of each topic that should be copied. It is infinite if there is none. */
  recoveryAge(): ReadonlyMap<string, number>;
  /** The time since each running copy last had all records of its source. */
  recordLag(): ReadonlyMap<string, number>;
}

export class Session implements Lags {
  readonly #parts: TopicCopyParts;
  readonly #topics = new Map<string, TopicCopy>();
  readonly #works: Promise<void>[] = [];
  readonly #failed = new AbortController();
  /** Aborts when the session ends, for whatever reason. */
  readonly #signal: AbortSignal;
  /** The ids of the copies of this source that the target listed last, by name. */
  #copies: ReadonlyMap<string, number> = new Map();
  /** When each topic was last reported, by the monotonic clock, and with which problem. */
  readonly #reported = new Map<string, { readonly atMs: number; readonly problem: string | undefined }>();
  readonly #reporting = new Semaphore(1);
  /** The last line that was logged about each subject. */
  readonly #logged = new Map<string, string | undefined>();
  /** The warnings of the last round, which are not logged again. */
  #warnings: ReadonlySet<string> = new Set();
  #isRepeatingChecks = false;

  private constructor(parts: SessionParts, { sourceId, targetId, epoch }: SessionIds, held: AbortSignal) {
    const { source, target, sourceName } = parts;
    this.#signal = AbortSignal.any([held, this.#failed.signal]);
    // The loop of each topic listens while it pauses.
    setMaxListeners(0, this.#signal);
    const holder = { env: parts.env, sourceId, targetId, token: epoch, signal: this.#signal };
    const rows = stateRows(target, (kind) => kind === LEGACY_DELAYED, holder);
    this.#parts = {
      ...parts,
      log: (line) => {
        // The end of a session makes its last requests fail.
        if (!this.#signal.aborted) parts.log(line);
      },
      mark: { source: sourceName, clusterId: sourceId, epoch, hasTimes: true },
      state: new MirrorState(rows, sourceId),
      receipts: new MirrorState(stateRows(source), targetId),
      slots: { reads: new Semaphore(READS_MAX), checks: new Semaphore(CHECKS_MAX) },
      expectSameCluster: () => {
        // A cluster that was set up again by the same script has the same topic ids.
        if (source.cluster.id === sourceId) return;
        this.#failed.abort(
          new LogError('INVALID', `${sourceName} is now another cluster than the one that was copied.`),
        );
        throw this.#failed.signal.reason;
      },
    };
  }

  /** @param held Aborts when the mirror is stopped or has lost its lock. */
  static async open(parts: SessionParts, ids: SessionIds, held: AbortSignal): Promise<Session> {
    const session = new Session(parts, ids, held);
    await session.#parts.state.rows.refresh();
    await convertAll(session.#parts.state);
    return session;
  }

  /** @throws LogError when it cannot go on. */
  async run(): Promise<void> {
    await Promise.all([this.#failing(this.#runRounds()), this.#failing(this.#runReports())]);
    await Promise.all(this.#works);
    for (const topic of this.#topics.values()) topic.drop();
    this.#failed.signal.throwIfAborted();
  }

  recoveryAge(): ReadonlyMap<string, number> {
    const { env, state } = this.#parts;
    const reportOf = (name: string): Report | undefined => {
      const [topic, id] = [this.#topics.get(name), this.#copies.get(name)];
      if (topic?.active !== undefined) return topic.report;
      return id === undefined ? undefined : lastReport(state, { name, id });
    };
    const ages = new Map<string, number>();
    for (const { name, isWanted } of this.#topics.values()) {
      if (!isWanted) continue;
      const { atMs = Number.NEGATIVE_INFINITY } = recoveryPointOf(name, reportOf);
      ages.set(name, Math.max(0, env.clock.nowMs() - atMs) / 1_000);
    }
    return ages;
  }

  recordLag(): ReadonlyMap<string, number> {
    const nowMs = this.#parts.env.clock.nowMs();
    const lags = this.#active().map(({ name, partitions }) => {
      return [name, (nowMs - Math.min(...partitions.map(({ lagSinceMs }) => lagSinceMs))) / 1_000] as const;
    });
    return new Map(lags);
  }

  /** A failure of the work ends the session. */
  async #failing(work: Promise<void>): Promise<void> {
    await work.catch((error: unknown) => {
      if (error !== this.#signal.reason) this.#failed.abort(error);
    });
  }

  #active(): readonly ActiveCopy[] {
    return [...this.#topics.values()].flatMap(({ active }) => (active?.partitions[0] === undefined ? [] : [active]));
  }

  /** Logs a line unless it is the same as the last one about its subject. */
  #logOnce(subject: string, line: string | undefined): void {
    if (line !== undefined && line !== this.#logged.get(subject)) this.#parts.log(line);
    this.#logged.set(subject, line);
  }

  async #runRounds(): Promise<void> {
    const { env, state } = this.#parts;
    while (!this.#signal.aborted) {
      const [startMs, request] = [env.clock.monotonicMs(), state.lastRequest];
      const copies = this.#active();
      if (!this.#isRepeatingChecks) void this.#failing(this.#repeatDeferredChecks(copies));
      try {
        await this.#findTopics();
        await this.#runRound(copies);
      } catch (error) {
        if (!LogError.is(error)) throw error;
        this.#logOnce('state', `groups, queues and delayed records are not copied: ${error.message}`);
        for (const { rounds, partitions } of copies) {
          rounds.problem = `Its state is not copied: ${error.message}`;
          // The round may have failed before it could check the tails that the polls report.
          for (const partition of partitions) partition.confirm(undefined, env.clock.nowMs());
        }
      }
      for (const { rounds } of copies) rounds.hasHadRound = true;
      if (this.#signal.aborted) return;
      await this.#report(({ active }) => active?.rounds.hasHadRound === true);
      await this.#untilRoundIsDue(startMs, request);
    }
  }

  /** The partitions take turns, so that a hanging store leaves the client's other reads free. */
  async #repeatDeferredChecks(copies: readonly ActiveCopy[]): Promise<void> {
    this.#isRepeatingChecks = true;
    for (const { cursor } of copies.flatMap(({ partitions }) => partitions)) await cursor.repeatDeferredChecks();
    this.#isRepeatingChecks = false;
  }

  async #runRound(copies: readonly ActiveCopy[]): Promise<void> {
    const { rows } = this.#parts.state;
    // A round stores only what differs from the rows, so no late write may change them.
    await (copies.length === 0 ? rows.refresh() : rows.refreshFenced());
    // The state of a stopped topic stays as it is, like its records.
    const running = copies.filter((copy) => {
      const { active, isRefused } = this.#topics.get(copy.name)!;
      return active === copy && !isRefused;
    });
    if (running.length === 0) return;
    const stopped = [...this.#topics.values()].filter(({ isStopped }) => isStopped).map(({ name }) => name);
    const round = new Round(this.#parts, running, new Set(stopped));
    const [gap] = await round.run(this.#signal);
    for (const line of round.warnings) if (!this.#warnings.has(line)) this.#parts.log(line);
    this.#warnings = new Set(round.warnings);
    this.#logOnce('state', gap && `groups, queues and delayed records are not copied: ${gap.error.message}`);
  }

  async #untilRoundIsDue(startMs: number, request: number | undefined): Promise<void> {
    const { env, intervals, state } = this.#parts;
    const endMs = env.clock.monotonicMs();
    for (;;) {
      const leftMs = startMs + intervals.stateMs - env.clock.monotonicMs();
      await sleep(env.timers, Math.max(intervals.pollMs, Math.min(leftMs, intervals.firstStateMs / 4)), this.#signal);
      const nowMs = env.clock.monotonicMs();
      if (this.#signal.aborted || nowMs >= startMs + intervals.stateMs) return;
      if (nowMs >= endMs + intervals.firstStateMs && this.#active().some(({ rounds }) => !rounds.hasHadRound)) return;
      try {
        await state.rows.refresh();
      } catch (error) {
        if (!LogError.is(error)) throw error;
        this.#logOnce('target', `retrying: ${error.message}`);
      }
      if (state.lastRequest !== request) return;
    }
  }

  /** Starts to follow new topics, and drops the copies whose topic was replaced or promoted on either side. */
  async #findTopics(): Promise<void> {
    const { source, target, mark, topics: patterns, expectSameCluster } = this.#parts;
    const adopted = new Set(this.#active());
    const listed = [...(await topicsOf(target)).values()];
    const copies = listed.filter((topic) => isCopy(topic) && topic.mirror.clusterId === mark.clusterId);
    const ids = new Map(copies.map(({ name, id }) => [name, id]));
    this.#copies = ids;
    // A copy whose topic is gone in the source is followed too, so that its report says so.
    for (const name of ids.keys()) if (isCovered(patterns, name)) this.#add(name);
    const checked = (): readonly TopicCopy[] => [...this.#topics.values()].filter(({ active }) => adopted.has(active!));
    for (const topic of checked()) if (ids.get(topic.name) !== topic.active!.info.id) topic.drop();
    const originals = await topicsOf(source);
    expectSameCluster();
    for (const topic of checked()) if (!topic.isSameSource(originals.get(topic.name))) topic.drop();
    for (const topic of originals.values()) if (isWanted(topic, patterns)) this.#add(topic.name);
    // A name may have a typo.
    const none = `the source has no topic to copy yet: ${patterns.join(', ')}`;
    this.#logOnce('topics', this.#topics.size > 0 ? undefined : none);
  }

  #add(name: string): void {
    if (this.#topics.has(name)) return;
    const topic = new TopicCopy(this.#parts, name);
    this.#topics.set(name, topic);
    this.#reported.set(name, { atMs: this.#parts.env.clock.monotonicMs(), problem: undefined });
    this.#works.push(this.#failing(this.#runPolls(topic)));
  }

  async #runPolls(topic: TopicCopy): Promise<void> {
    const { env, intervals } = this.#parts;
    while (!this.#signal.aborted) {
      await topic.poll();
      await sleep(env.timers, Math.max(intervals.pollMs, this.#topics.size), this.#signal);
    }
  }

  /** Reports new problems at once, and shows that the mirror is alive while a round takes long. */
  async #runReports(): Promise<void> {
    const { env, intervals, state } = this.#parts;
    while (!this.#signal.aborted) {
      await this.#report((topic) => {
        const { atMs, problem } = this.#reported.get(topic.name)!;
        const isSilent = env.clock.monotonicMs() - atMs >= reportMs(intervals);
        if (topic.active === undefined && !topic.isRefused && !this.#copies.has(topic.name)) return false;
        // An attempt to adopt the topic may have deleted the report, without which the status has no row for it.
        const isMissing = topic.isRefused && state.reportOf(topic.name) === undefined;
        return isSilent || isMissing || topic.problem !== problem;
      });
      await sleep(env.timers, intervals.firstStateMs, this.#signal);
    }
  }

  /** Reports are written one after the other, so that an older one never replaces a newer one. */
  #report(isDue: (topic: TopicCopy) => boolean): Promise<void> {
    const { env, state } = this.#parts;
    return this.#reporting.run(async () => {
      const atMs = env.clock.monotonicMs();
      const reports = new Map([...this.#topics.values()].filter(isDue).map(({ name, report }) => [name, report]));
      try {
        await state.writeReports(reports);
        for (const [name, { problem }] of reports) this.#reported.set(name, { atMs, problem });
      } catch (error) {
        if (!LogError.is(error)) throw error;
        this.#logOnce('reports', `the status cannot be stored: ${error.message}`);
      }
    });
  }
}
