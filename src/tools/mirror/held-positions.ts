/**
 * Holds back the positions of the groups that commit output to other topics, their targets.
 *
 * Invariant: the copy of each target has all output of the stored positions, or the item says that it may not.
 *
 *   1. A commit saves its position after its records are readable, and a group has its targets before that. A round
 *      reads positions and targets together, and the tails afterward. So the output lies below the tails of the round.
 *   2. The positions are stored once the copies of the targets have reached those tails. Until then, the group keeps
 *      its earlier positions, or gets the start of the copy, which stands for no output. A mirror that dies loses only
 *      what was not stored, so a promotion repeats output.
 *   3. The trims of the input, and its recovery point, wait until the positions of their round are stored.
 *   4. If a trim overtakes the copy of a target, positions also wait for that trim, and so for the next stage. In a
 *      cycle of groups they wait only for records, which never wait for positions. So nothing can deadlock.
 *
 * The item names the copies that it relies on, so a promotion warns if one was not awaited or was replaced since.
 */
import assert from 'node:assert';
import type { GroupValue, StateItem } from '../state/index.ts';
import { isReached } from './checkpoint.ts';
import type { LetterProgress } from './dead-letters.ts';
import { earliestOf } from './recovery-point.ts';
import type { Report } from './state.ts';

/** The start of a round, and the last request that had been made before it. */
export type RoundStart = Pick<Report, 'stateAtMs' | 'answered'>;

/** What a round knows about a target. */
export interface TargetCopy {
  /** The tails of the source after the export, and the ends of the copy; undefined if they could not be read. */
  readonly progress?: (LetterProgress & { readonly copyId: number }) | undefined;
  /** Why no position waits for the target. */
  readonly obstacle?: keyof typeof OBSTACLES | undefined;
}

const OBSTACLES = {
  deleted: 'it was deleted in the source',
  unwanted: 'this mirror does not copy it',
  stopped: 'its copy is stopped',
} as const;

interface PositionsExport {
  readonly item: StateItem<GroupValue>;
  readonly round: RoundStart;
  /** The tails that the item waits for, by target. */
  readonly tails: ReadonlyMap<string, readonly number[] | undefined>;
}

interface HeldGroup {
  /** The stored positions are at least as new as this round. */
  readonly stored: RoundStart;
  /** The oldest export is kept until it is due, so that the positions advance while a target lags steadily. */
  readonly oldest?: PositionsExport | undefined;
}

/** The groups of one input topic. */
export class HeldPositions {
  /** The groups whose latest positions are not stored, by the key of their item. */
  #groups = new Map<string, HeldGroup>();
  #targets: ReadonlyMap<string, TargetCopy> = new Map();

  /** Limits a round that has completed everything else to the positions that are stored. */
  limit(round: RoundStart): RoundStart {
    const rounds = [round, ...Array.from(this.#groups.values(), ({ stored }) => stored)];
    return {
      stateAtMs: earliestOf(rounds.map(({ stateAtMs }) => stateAtMs)),
      answered: earliestOf(rounds.map(({ answered }) => answered)),
    };
  }

  /** Is called once in each round. @returns the targets that hold nothing from now on, with the reason. */
  watch(targets: ReadonlyMap<string, TargetCopy>): readonly { readonly target: string; readonly why: string }[] {
    const before = this.#targets;
    this.#targets = targets;
    return [...targets].flatMap(([target, { obstacle }]) =>
      obstacle === undefined || obstacle === before.get(target)?.obstacle ? [] : { target, why: OBSTACLES[obstacle] },
    );
  }

  /**
   * Stores what is due of each group.
   * @param round Undefined if the tails of the input are not all checked. Its positions may belong to another log then.
   * @param completed The last round whose state is stored completely.
   * @param hasAllGroups Whether a group that the items lack no longer needs to be held.
   * @param store Gets the due export of each item, or undefined if the group has to keep its positions.
   */
  async advance(
    items: readonly StateItem<GroupValue>[],
    { round, completed, hasAllGroups }: { round: RoundStart | undefined; completed: RoundStart; hasAllGroups: boolean },
    store: (due: readonly (StateItem<GroupValue> | undefined)[]) => Promise<void>,
  ): Promise<void> {
    for (const { key } of items) if (!this.#groups.has(key)) this.#groups.set(key, { stored: completed });
    const next = new Map(hasAllGroups ? [] : this.#groups);
    const due = items.map((item) => {
      const { stored, oldest } = this.#groups.get(item.key)!;
      const tails = new Map(item.value.targets!.map((name) => [name, this.#targets.get(name)!.progress?.tails]));
      const latest = round && { item, round, tails };
      if (latest !== undefined && this.#isDue(latest)) {
        next.delete(item.key);
        return this.#withCopies(latest);
      }
      if (oldest !== undefined && this.#isDue(oldest)) {
        next.set(item.key, { stored: oldest.round, oldest: latest });
        return this.#withCopies(oldest);
      }
      next.set(item.key, { stored, oldest: [oldest, latest].find((one) => one && this.#canBecomeDue(one)) });
      return undefined;
    });
    await store(due);
    this.#groups = next;
  }

  #isDue({ tails }: PositionsExport): boolean {
    return [...tails].every(([name, wanted]) => (this.#obstacleOf(name) ?? this.#copyWith(name, wanted)) !== undefined);
  }

  #canBecomeDue({ tails }: PositionsExport): boolean {
    return [...tails].every(([name, wanted]) => (this.#obstacleOf(name) ?? wanted) !== undefined);
  }

  /** A target that the group no longer has was deleted. */
  #obstacleOf(name: string): TargetCopy['obstacle'] {
    return this.#targets.has(name) ? this.#targets.get(name)!.obstacle : 'deleted';
  }

  /** The id of the target's copy, if it has reached these tails. */
  #copyWith(name: string, tails: readonly number[] | undefined): number | undefined {
    const progress = this.#targets.get(name)?.progress;
    return progress && tails && isReached({ tails }, progress.ends) ? progress.copyId : undefined;
  }

  #withCopies({ item, tails }: PositionsExport): StateItem<GroupValue> {
    const outputCopies = [...tails]
      .filter(([name]) => this.#obstacleOf(name) !== 'deleted')
      .map(([topic, wanted]) => ({ topic, id: this.#copyWith(topic, wanted) }));
    assert(
      outputCopies.every(({ topic, id }) => id !== undefined || this.#obstacleOf(topic) !== undefined),
      'positions are stored only after their output, unless its copy has an obstacle',
    );
    return { ...item, value: { ...item.value, outputCopies } };
  }
}
