/**
 * One round of state, which copies everything besides records. A mirror may die between any two of its steps:
 *
 *   1. Export the state of all topics, and store the items that have changed. Nothing is deleted yet, so a promotion
 *      finds too much rather than too little.
 *   2. Read the tails of the source, and give the copies some time to reach them.
 *   3. Save the positions of groups, cut to what is copied.
 *   4. For each topic that has reached its tails, delete the items that the source no longer has.
 *   5. Release the trims that preceded the export, in the topics whose dead letters are copied up to that time.
 */
import { sleep } from '../../src/base/sleep.ts';
import { LogError, SCHEDULES_TOPIC, type TopicInfo } from '../../src/protocol/index.ts';
import { concurrently } from '../state/concurrently.ts';
import {
  copyCondition,
  DELAYED,
  dependenciesOf,
  exportState,
  type Gap,
  type ItemId,
  importState,
  isComplete,
  isFollowed,
  removeState,
  type StateItem,
} from '../state/index.ts';
import { hashOf, nameOf } from './state.ts';
import type { ActiveCopy, TopicCopyParts } from './topic-copy.ts';
import { type Checkpoint, isReached } from './topic-rounds.ts';
import { isCopy, isWanted, tailOf, topicsOf } from './topics.ts';

export type RoundParts = Pick<
  TopicCopyParts,
  'env' | 'intervals' | 'topics' | 'source' | 'target' | 'mark' | 'state' | 'log' | 'expectSameCluster'
>;

/** What a round has found out about one topic. */
interface Visit {
  readonly copy: ActiveCopy;
  /** Where the partitions of the source began before the export. */
  readonly earliest: readonly number[];
  readonly followed: StateItem[];
  readonly dependencies: Set<string>;
  /** The end of the export; undefined if the tails are not known. */
  checkpoint?: Checkpoint;
}

export class Round {
  readonly #parts: RoundParts;
  readonly #visits: ReadonlyMap<string, Visit>;
  readonly #conditions: ReadonlyMap<string, string>;
  readonly #startedAtMs: number;
  readonly #request: number | undefined;
  /** The names of all exported items. */
  readonly #seen = new Set<string>();
  #gaps: readonly Gap[] = [];
  /** The topics of the source after the tails were read. */
  #inSource: ReadonlyMap<string, TopicInfo> = new Map();

  /** The rows of the state must have been refreshed just before. */
  constructor(parts: RoundParts, copies: readonly ActiveCopy[]) {
    this.#parts = parts;
    this.#startedAtMs = parts.env.clock.nowMs();
    this.#request = parts.state.lastRequest;
    this.#conditions = new Map(copies.map(({ name, info }) => [name, copyCondition(info, parts.mark.epoch)]));
    this.#visits = new Map(
      copies.map((copy) => {
        const earliest = copy.partitions.map((partition) => partition.earliest);
        return [copy.name, { copy, earliest, followed: [], dependencies: new Set() }];
      }),
    );
  }

  /** @returns what could not be read. */
  async run(signal: AbortSignal): Promise<readonly Gap[]> {
    await this.#export(signal);
    await this.#readTails();
    await this.#waitForRecords(signal);
    // The groups and queues of a topic that was promoted meanwhile belong to the applications of the target.
    const inTarget = await topicsOf(this.#parts.target);
    const visits = [...this.#visits.values()].filter(({ copy }) => {
      const info = inTarget.get(copy.name);
      return info?.id === copy.info.id && isCopy(info) && info.isPromoting !== true;
    });
    signal.throwIfAborted();
    await this.#savePositions(visits);
    await this.#commit(visits);
    return this.#gaps;
  }

  async #export(signal: AbortSignal): Promise<void> {
    const { source, state, expectSameCluster } = this.#parts;
    const topics = [...this.#visits.keys(), SCHEDULES_TOPIC];
    this.#gaps = await exportState({ client: source, topics, isKnown: (id) => state.has(id) }, async (items) => {
      signal.throwIfAborted();
      expectSameCluster();
      const withValues = items.filter(({ value }) => value !== undefined);
      for (const item of items) this.#seen.add(nameOf(item));
      for (const item of withValues) {
        const visit = this.#visits.get(item.topic);
        visit?.copy.rounds.noteItems([item]);
        if (isFollowed(item)) visit?.followed.push(item);
        for (const topic of dependenciesOf(item)) visit?.dependencies.add(topic);
      }
      await state.store(withValues);
    });
  }

  async #readTails(): Promise<void> {
    const { env, source, expectSameCluster } = this.#parts;
    const atMs = env.clock.nowMs();
    const places = [...this.#visits.values()].flatMap(({ copy }) => copy.partitions.map((_, at) => ({ copy, at })));
    const tails = new Map([...this.#visits.keys()].map((name) => [name, [] as (number | LogError)[]]));
    await concurrently(places, async ({ copy: { name }, at }) => {
      tails.get(name)![at] = await tailOf(source, name, at).catch((error: unknown) => {
        if (LogError.is(error)) return error;
        throw error;
      });
    });
    this.#inSource = await topicsOf(source);
    expectSameCluster();
    for (const visit of this.#visits.values()) {
      const { name, original, partitions, rounds } = visit.copy;
      const [now, found] = [this.#inSource.get(name), tails.get(name)!];
      // The next poll deals with a topic that was deleted or replaced.
      if (now?.id !== original.id) continue;
      for (const [at, tail] of found.entries()) partitions[at]!.confirm(LogError.is(tail) ? undefined : tail, atMs);
      const gap = this.#gaps.find(({ topic = name }) => topic === name || topic === SCHEDULES_TOPIC);
      const failure = found.find((tail) => LogError.is(tail));
      rounds.problem = gap === undefined ? failure?.message : `Not copied: ${gap.what}. ${gap.error.message}`;
      if (failure !== undefined || now.partitions.length !== found.length) continue;
      const start = { startedAtMs: this.#startedAtMs, request: this.#request, isComplete: gap === undefined };
      visit.checkpoint = { ...start, tails: found as number[], vanished: this.#vanished(name) };
    }
  }

  #vanished(topic: string): readonly ItemId[] {
    return this.#parts.state.itemsOf(topic).filter((id) => !this.#seen.has(nameOf(id)) && isComplete(this.#gaps, id));
  }

  async #waitForRecords(signal: AbortSignal): Promise<void> {
    const { env, intervals } = this.#parts;
    const untilMs = env.clock.monotonicMs() + intervals.stateMs / 2;
    const isAwaited = ({ checkpoint, copy }: Visit): boolean =>
      checkpoint !== undefined &&
      !isReached(checkpoint, endsOf(copy)) &&
      copy.partitions.every(({ error }) => error === undefined);
    while ([...this.#visits.values()].some(isAwaited) && env.clock.monotonicMs() < untilMs && !signal.aborted) {
      await sleep(env.timers, intervals.pollMs / 4, signal);
    }
  }

  async #savePositions(visits: readonly Visit[]): Promise<void> {
    const { target, log } = this.#parts;
    const tails = new Map<string, readonly number[]>();
    const changed: { readonly item: StateItem; readonly copy: ActiveCopy; readonly version: string }[] = [];
    for (const { copy, followed, checkpoint } of visits) {
      const ends = endsOf(copy);
      if (ends.includes(undefined)) continue;
      tails.set(copy.name, ends as number[]);
      // Positions that may have been cut are saved again when the copy has grown.
      const cut = checkpoint !== undefined && isReached(checkpoint, ends) ? '' : ends.join();
      for (const item of followed) {
        const version = hashOf(JSON.stringify([item.value, cut]));
        if (copy.rounds.imported.get(nameOf(item)) !== version) changed.push({ item, copy, version });
      }
    }
    await importState(
      { client: target, stage: 'follow', tails, conditions: this.#conditions, warn: log },
      changed.map(({ item }) => item),
    );
    for (const { item, copy, version } of changed) copy.rounds.imported.set(nameOf(item), version);
  }

  async #commit(visits: readonly Visit[]): Promise<void> {
    const { target, state } = this.#parts;
    const reached = visits.flatMap(({ copy, checkpoint }) => {
      const taken = checkpoint && copy.rounds.takeReached(checkpoint, copy.partitions);
      return taken === undefined ? [] : [{ ...taken, rounds: copy.rounds }];
    });
    const vanished = reached.flatMap((checkpoint) => checkpoint.vanished);
    // The delayed records of a copy exist only as items.
    const present = vanished.filter(({ feature }) => feature !== DELAYED);
    await removeState(target, present, this.#conditions);
    await state.remove([...vanished, ...this.#vanished(SCHEDULES_TOPIC)]);
    for (const { rounds, vanished: gone, isComplete: isWhole, startedAtMs, request } of reached) {
      for (const id of gone) rounds.imported.delete(nameOf(id));
      if (isWhole) rounds.completed = { stateAtMs: startedAtMs, answered: request };
    }
    for (const { copy, earliest, dependencies, checkpoint } of visits) {
      if (checkpoint === undefined || this.#gaps.some(({ topic }) => topic === copy.name)) continue;
      const trim = { earliest, dependencies, exportedAtMs: this.#startedAtMs };
      copy.rounds.releaseTrims(trim, copy.partitions, (topic) => this.#syncedAtMs(topic));
    }
  }

  /** Nothing waits for a topic that this mirror is not meant to copy. One that it has not adopted yet counts. */
  #syncedAtMs(name: string): number {
    const topic = this.#inSource.get(name);
    if (topic === undefined || !isWanted(topic, this.#parts.topics)) return Number.POSITIVE_INFINITY;
    const copied = this.#visits.get(name)?.copy.partitions;
    const times = topic.partitions.map(({ partition }) => copied?.[partition]?.progress.syncedAtMs);
    return Math.min(...times.map((atMs) => atMs ?? Number.NEGATIVE_INFINITY));
  }
}

function endsOf({ partitions }: ActiveCopy): readonly (number | undefined)[] {
  return partitions.map(({ next }) => next);
}
