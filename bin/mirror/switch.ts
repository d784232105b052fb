/**
 * A planned move to the target. It promotes the copies only after this sequence, in which no clocks are compared:
 *
 *   1. Read the tails of the source.
 *   2. Request a round of state from the running mirror, and wait until a complete round has begun after the request.
 *      The mirror reports a round only when the records up to its end are copied too.
 *   3. Read the tails again. If they have moved, the round did not begin after the last append: start over.
 *   4. Start over too if a copy lacks a trim that preceded the last append or the switch, whichever came later. A
 *      trim may follow the round that releases it.
 */
import { sleep } from '../../src/base/sleep.ts';
import type { Client, TopicInfo } from '../../src/client/index.ts';
import { historyOf, isSameTimeline, LogError } from '../../src/protocol/index.ts';
import { UsageError } from '../cli/exit.ts';
import { isReached } from './checkpoint.ts';
import { progressOf } from './dead-letters.ts';
import { hasPromotion, lastReport } from './legacy-state.ts';
import { type Promoted, type PromotionParts, promote } from './promotion.ts';
import { MirrorState, stateRows } from './state.ts';
import type { Intervals } from './timing.ts';
import { clusterIdOf, currentTopicsOf, isCopy, isWanted, startsOf, tailsOf } from './topics.ts';

export interface SwitchParts extends Omit<PromotionParts, 'topicIds'> {
  readonly intervals: Intervals;
  readonly source: Client;
  /** How long to wait for the mirror and for the last appends. */
  readonly timeoutMs: number;
  log(line: string): void;
}

export interface Switched {
  /** Each `sourceTail` was read after the promotion. If it is above `copied`, somebody appended during the switch. */
  readonly promoted: readonly Promoted[];
  /** The topics that have records in the source, but were created there too late to be promoted. */
  readonly missed: readonly string[];
}

/** @throws LogError TIMEOUT before anything is promoted. After any failure the switch can be repeated. */
export async function switchOver(parts: SwitchParts): Promise<Switched> {
  const { source, target } = parts;
  const [sourceId, targetId] = [await clusterIdOf(source, 'source'), await clusterIdOf(target, 'target')];
  if (sourceId === targetId) throw new UsageError('--from and --to are the same cluster');
  const { topicIds, originalIds } = await new Drain(parts, sourceId).run();
  const promoted = await promote({ ...parts, topics: [...topicIds.keys()], topicIds });
  const topics = [...(await currentTopicsOf(source)).values()];
  const created = topics.filter((topic) => isWanted(topic, parts.topics) && !originalIds.has(topic.id));
  const tails = await tailsOf(source, [...topics.filter(({ id }) => originalIds.has(id)), ...created]);
  return {
    promoted: promoted.map((one) => withSourceTails(one, tails.get(one.topic) ?? [])),
    missed: created.map(({ name }) => name).filter((name) => tails.get(name)!.some((tail) => tail > 0)),
  };
}

/** Partitions that the source has added during the promotion are listed too, with nothing copied. */
function withSourceTails(promoted: Promoted, tails: readonly number[]): Promoted {
  const length = Math.max(promoted.partitions.length, tails.length);
  const partitions = Array.from({ length }, (_, partition) => {
    const { copied = 0, timestampMs } = promoted.partitions[partition] ?? {};
    return { partition, copied, timestampMs, sourceTail: tails[partition] };
  });
  return { ...promoted, partitions };
}

interface PromotedCopy {
  readonly original: TopicInfo;
  readonly promoted: TopicInfo;
}

interface Selection {
  /** The copies that are not promoted yet, as the source describes them. */
  readonly open: readonly TopicInfo[];
  /** The copies whose promotion has begun and has not finished. */
  readonly interrupted: readonly PromotedCopy[];
  /** The copies whose promotion has finished. */
  readonly done: readonly PromotedCopy[];
}

interface Drained {
  /** The ids of the topics to promote in the target, by name. */
  readonly topicIds: ReadonlyMap<string, number>;
  /** The ids of their originals in the source. */
  readonly originalIds: ReadonlySet<number>;
}

/** Waits until the target has everything that the source has. */
class Drain {
  readonly #parts: SwitchParts;
  readonly #state: MirrorState;
  readonly #deadlineMs: number;
  #reason: string | undefined;
  /** The ids of the copies that the current attempt has found complete or promoted, by name. */
  #readyIds = new Map<string, number>();

  constructor(parts: SwitchParts, sourceId: string) {
    this.#parts = parts;
    this.#state = new MirrorState(stateRows(parts.target), sourceId);
    this.#deadlineMs = parts.env.clock.monotonicMs() + parts.timeoutMs;
  }

  async run(): Promise<Drained> {
    const { source } = this.#parts;
    await this.#state.rows.refresh();
    let starts: ReadonlyMap<string, readonly number[]> | undefined;
    for (;;) {
      const { open, interrupted, done } = await this.#select();
      const begun = [...interrupted, ...done];
      this.#readyIds = new Map(begun.map(({ promoted }) => [promoted.name, promoted.id]));
      const originalIds = new Set([...open, ...begun.map(({ original }) => original)].map(({ id }) => id));
      if (open.length === 0) return { topicIds: this.#readyIds, originalIds };
      await this.#expectNothingLeft(done);
      const before = await tailsOf(source, open);
      // The first offsets are read again only after an append, because retention keeps trimming the source.
      starts ??= await startsOf(source, open);
      const request = await this.#state.requestRound();
      for (let reason = await this.#lack(open, request); reason !== undefined; ) {
        await this.#wait(reason);
        reason = await this.#lack(open, request);
      }
      const after = await tailsOf(source, (await this.#select()).open);
      const [busy] = [...after].find(([name, tails]) => tails.join() !== before.get(name)?.join()) ?? [];
      const reason =
        busy === undefined
          ? await this.#missingTrim(open, starts, interrupted)
          : `Topic "${busy}" is still being appended to in the source.`;
      if (reason === undefined) return { topicIds: this.#readyIds, originalIds };
      if (busy !== undefined) starts = undefined;
      await this.#wait(reason);
    }
  }

  /** A copy whose topic is gone in the source is left alone. */
  async #select(): Promise<Selection> {
    const { source, target, topics: patterns } = this.#parts;
    const [originals, inTarget] = await Promise.all([currentTopicsOf(source), currentTopicsOf(target)]);
    const wanted = [...originals.values()].filter((topic) => isWanted(topic, patterns));
    const open = wanted.filter((topic) => !this.#isPromotedFrom(topic, inTarget.get(topic.name)));
    const others = wanted
      .filter((topic) => !open.includes(topic))
      .map((original) => ({ original, promoted: inTarget.get(original.name)! }));
    const interrupted = others.filter(
      ({ promoted }) => promoted.isPromoting === true || hasPromotion(this.#state, promoted.name),
    );
    const done = others.filter((one) => !interrupted.includes(one));
    return { open, interrupted, done };
  }

  /** A topic that was promoted for a drill lacks what the source has appended since. */
  async #expectNothingLeft(done: readonly PromotedCopy[]): Promise<void> {
    for (const { original, promoted } of done) {
      const tails = (await tailsOf(this.#parts.source, [original])).get(original.name)!;
      if (tails.join() === promoted.timelines?.at(-1)?.firstOffsets.join()) continue;
      const what = `Nothing was promoted. Topic "${original.name}" was promoted earlier, and its source may have more.`;
      throw new LogError('INVALID', `${what} Delete it in the target, so that it is copied again, or leave it out.`);
    }
  }

  /** Whether an earlier attempt, or a drill, has promoted the copy of this topic in its present timeline. */
  #isPromotedFrom(original: TopicInfo, copy: TopicInfo | undefined): boolean {
    const { clusterId } = this.#state;
    if (copy?.mirror?.clusterId !== clusterId || copy.mirror.topicId !== original.id) return false;
    if (copy.mirror.isPromoted !== true && copy.isPromoting !== true) return false;
    const current = historyOf(original, clusterId).at(-1)!;
    return copy.timelines?.some((timeline) => isSameTimeline(timeline, current)) ?? true;
  }

  /** What the switch is still waiting for, if anything. */
  async #lack(open: readonly TopicInfo[], request: number): Promise<string | undefined> {
    const [inTarget] = await Promise.all([currentTopicsOf(this.#parts.target), this.#state.rows.refresh()]);
    for (const { name, id } of open) {
      const copy = inTarget.get(name);
      const isOwn = copy !== undefined && isCopy(copy) && copy.mirror.clusterId === this.#state.clusterId;
      const report = isOwn ? lastReport(this.#state, copy) : this.#state.reportOf(name);
      if (isOwn && copy.mirror.topicId === id && (report?.answered ?? -1) >= request) {
        this.#readyIds.set(name, copy.id);
        continue;
      }
      const why = report?.problem ?? 'A mirror of version 0.4.0 or later must be running for it.';
      return `Topic "${name}" ${isOwn ? 'is not completely copied yet' : 'has no copy in the target'}. ${why}`;
    }
    return undefined;
  }

  /** Names a copy that begins before the offsets at which its source began, if there is one. */
  async #missingTrim(
    open: readonly TopicInfo[],
    starts: ReadonlyMap<string, readonly number[]>,
    interrupted: readonly PromotedCopy[],
  ): Promise<string | undefined> {
    for (const [name, copied] of await startsOf(this.#parts.target, open)) {
      const isBehind = starts.get(name)?.some((start, at) => start > copied[at]!);
      if (isBehind)
        return `Topic "${name}" is not trimmed as far as its source yet.${await this.#trimAdvice(interrupted)}`;
    }
    return undefined;
  }

  /** Waiting does not help if the trim needs dead letters that the mirror may no longer copy. */
  async #trimAdvice(interrupted: readonly PromotedCopy[]): Promise<string> {
    for (const { original, promoted } of interrupted) {
      const progress = await progressOf(this.#parts, this.#state.clusterId, original, promoted);
      if (progress === undefined || isReached(progress, progress.ends)) continue;
      const what = `Topic "${original.name}" has grown in the source since its promotion began.`;
      return ` ${what} If it is the dead-letter topic, delete it in the target, so that it is copied again.`;
    }
    return '';
  }

  async #wait(reason: string): Promise<void> {
    const { env, intervals, timeoutMs, log } = this.#parts;
    const leftMs = this.#deadlineMs - env.clock.monotonicMs();
    if (leftMs <= 0) throw new LogError('TIMEOUT', `Nothing was promoted. ${reason}`, { outcome: 'none' });
    // A switch that goes well needs no explanation.
    if (reason !== this.#reason && timeoutMs - leftMs > intervals.stateMs) {
      log(`waiting: ${reason}`);
      this.#reason = reason;
    }
    await sleep(env.timers, intervals.pollMs);
  }
}
