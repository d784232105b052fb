/** A consumer group as the manual describes it: who owns each partition, and what the group has saved. */
import type { GroupInfo, StartAt } from '../../../src/client/index.ts';
import { TOPIC } from './topic-model.ts';
import { exactly, hull, isWithin, type Range, type Rules, Track } from './track.ts';
import type { World } from './world.ts';

export const GROUP = 'billing';
/** Within this time, all consumers learn that one of them has saved. */
const TOLD_MS = 300;

export interface Saved extends Range {
  /** False if the group may have no position. */
  readonly isCertain: boolean;
}

export interface Owner {
  readonly rules: Rules;
  readonly savesByHand: boolean;
  /** Whether it has called save(), and whether such a call has resolved. */
  readonly saves: { readonly called: number; readonly resolved: number };
  /** Whether it may lose a partition without a last save. */
  readonly isAbrupt: boolean;
}

/** One consumer's time with one partition. */
export class Ownership {
  readonly owner: Owner;
  track: Track;
  /** The offsets at which the deliveries in flight begin, and those that a loop has left unhandled. */
  readonly unhandled: Set<number> = new Set();
  /** The starts and the positions before its seeks. */
  #starts: Range | undefined;
  #passed: Range | undefined;
  /** The automatic saves have reached this offset. */
  #savedLow: number | undefined;
  readonly #world: World;

  constructor(world: World, owner: Owner, track: Track) {
    this.#world = world;
    this.owner = owner;
    this.track = track;
  }

  /** The position after the handled records. */
  get position(): Range {
    const { low, high } = this.track.positionAfter(this.track.handled);
    return { low: Math.min(low, ...this.unhandled), high };
  }

  get starts(): Range {
    return hull(this.#starts, this.track.start);
  }

  /** Every position that it has had. */
  get positions(): Range {
    return hull(this.#passed, this.starts, this.position);
  }

  seek(start: StartAt): void {
    this.track.end();
    [this.#starts, this.#passed] = [this.starts, this.positions];
    this.track = new Track(this.#world, this.owner.rules, this.track.partition, start);
  }

  /** Called when the automatic saves have passed a position. */
  savedSince(position: Range): void {
    [this.#starts, this.#passed] = [undefined, undefined];
    this.#savedLow = position.low;
  }

  /** What the automatic saves have stored so far, if the group had `before`. */
  savedAutomatically(before: Saved | undefined): Saved {
    if (this.#savedLow === undefined) return { ...hull(before, this.positions), isCertain: before?.isCertain === true };
    const sought = this.#passed === undefined ? undefined : this.positions;
    return { ...hull(exactly(this.#savedLow), this.position, sought), isCertain: true };
  }
}

export class GroupModel {
  readonly from: StartAt;
  readonly owners: Map<number, Ownership> = new Map();
  readonly saved: Map<number, Saved> = new Map();
  /** Whether a consumer has begun to save. */
  hasSaveBegun = false;
  /** When a save() first stored a position beyond 0. */
  firstSaveMs: number = Number.POSITIVE_INFINITY;
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
    const start = world.topic.drawStart();
    // An offset need not exist in an added partition.
    this.from = typeof start === 'object' && 'offset' in start ? { offset: 0 } : start;
  }

  gain(owner: Owner, partition: number): Ownership {
    const before = this.owners.get(partition);
    if (before !== undefined) {
      const names = `${before.owner.rules.name} and ${owner.rules.name}`;
      this.#world.check(before.owner.isAbrupt, () => `${names} both own partition ${partition}`);
      this.lose(before);
    }
    const saved = this.saved.get(partition);
    // Above the last partition with a position, one without a position counts as added, and begins at 0.
    const mayCountAsAdded = saved?.isCertain !== true && [...this.saved.keys()].some((other) => other < partition);
    const known = mayCountAsAdded ? hull(saved, exactly(0)) : saved;
    const track = new Track(this.#world, owner.rules, partition, saved?.isCertain ? undefined : this.from, known);
    if (mayCountAsAdded) this.mayHaveSaved(partition, exactly(0));
    const ownership = new Ownership(this.#world, owner, track);
    this.owners.set(partition, ownership);
    return ownership;
  }

  lose(ownership: Ownership): void {
    const { partition, hasStarted } = ownership.track;
    if (this.owners.get(partition) !== ownership) return;
    ownership.track.end();
    const saved = this.#savedBy(ownership, hasStarted && !ownership.owner.isAbrupt);
    if (saved !== undefined) this.saved.set(partition, saved);
    this.owners.delete(partition);
  }

  /** @param isFinal Whether the owner has completed its last save. */
  #savedBy(ownership: Ownership, isFinal: boolean): Saved | undefined {
    const { owner, track } = ownership;
    const { called, resolved } = owner.saves;
    let saved = this.saved.get(track.partition);
    if (!owner.savesByHand) {
      return isFinal ? { ...ownership.position, isCertain: true } : ownership.savedAutomatically(saved);
    }
    if (called > resolved) saved = { ...hull(saved, ownership.positions), isCertain: saved?.isCertain === true };
    if (this.hasSaveBegun && saved?.isCertain !== true) {
      const knowsOfSave = resolved > 0 || performance.now() - this.firstSaveMs > TOLD_MS;
      saved = { ...hull(saved, ownership.starts), isCertain: isFinal && knowsOfSave };
    }
    // The client itself saves past markers.
    return saved && { ...saved, high: track.firstShown(saved.high) };
  }

  mayHaveSaved(partition: number, range: Range): void {
    const saved = this.saved.get(partition);
    this.saved.set(partition, { ...hull(saved, range), isCertain: saved?.isCertain === true });
  }

  /** A group that has positions reads an added partition from its beginning. */
  onPartitionAdded(partition: number): void {
    const isCertain = [...this.saved.values()].some((saved) => saved.isCertain);
    this.saved.set(partition, { ...exactly(0), isCertain });
  }

  /** Compares the positions and the lag that the cluster reports. */
  checkReport({ partitions }: Pick<GroupInfo, 'partitions'>): void {
    const { topic, check } = this.#world;
    for (const [partition, { acknowledged: tail }] of topic.partitions.entries()) {
      const { next, lag } = partitions.find((row) => row.topic === TOPIC && row.partition === partition) ?? {};
      const ownership = this.owners.get(partition);
      const saved = ownership === undefined ? this.saved.get(partition) : this.#savedBy(ownership, false);
      const has = () => `the group has saved ${partition}/${next} with a lag of ${lag}, not ${JSON.stringify(saved)}`;
      // The coordinator stores the position of an added partition only when a consumer runs.
      if (next === undefined) check(saved?.isCertain !== true || saved.low === 0, has);
      else if (next > 0 || saved?.isCertain === true) check(isWithin(next, saved), has);
      if (next === undefined || next < topic.trimmedBelow(partition)) continue;
      check(lag === tail - next, has);
    }
  }
}
