/**
 * Cuts an export into pieces, so that state that has not changed yields the same pieces in every backup.
 *
 * An export interleaves topics, features and partitions by chance, so each of those has a lane, which keeps its order.
 * Whether a piece ends after an item depends only on the key and size of that item. An item that is added or removed
 * therefore changes its own piece, and does not shift the later ones.
 */
import { createHash } from 'node:crypto';
import { groupBy } from '../../../base/group-by.ts';
import { DELAYED, isAdmission, isSummarized, partitionOfItem, type StateItem } from '../../state/index.ts';

/** Items of one topic. */
type Items = readonly StateItem[];

interface Lane {
  readonly items: StateItem[];
  chars: number;
}

/** The average size of a piece. Smaller ones would make increments smaller, and cost a restore more requests. */
const PIECE_CHARS = 64 * 1024;
const PIECE_CHARS_MAX = 16 * PIECE_CHARS;
/** The end of a lane joins the shared lane of its topic if it is smaller than this. */
const OWN_PIECE_CHARS_MIN = 4 * 1024;
/** While the lanes hold more than this, their pieces end early. */
const HELD_CHARS_MAX = 64 * 1024 * 1024;
/** The name of the shared lane sorts after all others, because it has their last items. */
const SHARED = '~';

export class StateCutter<Stored> {
  readonly #store: (items: Items) => Promise<Stored>;
  readonly #lanes = new Map<string, Lane>();
  readonly #pieces: { readonly topic: string; readonly lane: string; readonly stored: Stored }[] = [];
  /** Settings and positions, which change often and arrive in any order. */
  readonly #summarized: StateItem[] = [];
  #heldChars = 0;

  constructor(store: (items: Items) => Promise<Stored>) {
    this.#store = store;
  }

  async add(items: Items): Promise<void> {
    for (const item of items) {
      if (isSummarized(item)) this.#summarized.push(item);
      else await this.#append(laneOf(item), item);
    }
  }

  /** Stores the rest. @returns all pieces by topic, in the order in which their items must be imported. */
  async finish(): Promise<ReadonlyMap<string, readonly Stored[]>> {
    const shared: Items[] = [];
    for (const [name, { chars }] of sortedBy([...this.#lanes], ([name]) => name)) {
      if (chars < OWN_PIECE_CHARS_MIN) shared.push(this.#take(name));
      else await this.#cut(name);
    }
    shared.push(sortedBy(this.#summarized, ({ feature, key }) => `${feature} ${key}`));
    for (const item of shared.flat()) await this.#append(`${item.topic} ${SHARED}`, item);
    for (const name of [...this.#lanes.keys()]) await this.#cut(name);
    const sorted = sortedBy(this.#pieces, ({ lane }) => lane);
    const byTopic = groupBy(sorted, ({ topic }) => topic);
    return new Map(Array.from(byTopic, ([topic, pieces]) => [topic, pieces.map(({ stored }) => stored)]));
  }

  async #append(name: string, item: StateItem): Promise<void> {
    const lane = this.#lanes.get(name) ?? { items: [], chars: 0 };
    const chars = JSON.stringify(item).length;
    this.#lanes.set(name, lane);
    lane.items.push(item);
    lane.chars += chars;
    this.#heldChars += chars;
    const isBoundary = createHash('sha256').update(item.key).digest().readUInt32LE() % PIECE_CHARS < chars;
    const limit = this.#heldChars > HELD_CHARS_MAX ? OWN_PIECE_CHARS_MIN : PIECE_CHARS_MAX;
    if (isBoundary || lane.chars >= limit) await this.#cut(name);
  }

  async #cut(lane: string): Promise<void> {
    const items = this.#take(lane);
    this.#pieces.push({ topic: items[0]!.topic, lane, stored: await this.#store(items) });
  }

  #take(name: string): Items {
    const { items, chars } = this.#lanes.get(name)!;
    this.#lanes.delete(name);
    this.#heldChars -= chars;
    return items;
  }
}

/** The delayed records of a topic share one lane, because they must be imported in due order. */
function laneOf(item: StateItem): string {
  const { topic, feature } = item;
  return `${topic} ${isAdmission(item) ? 'admission' : feature} ${feature === DELAYED ? '' : partitionOfItem(item)}`;
}

/** Values with the same key keep their order. */
function sortedBy<T>(values: readonly T[], keyOf: (value: T) => string): readonly T[] {
  return values.toSorted((a, b) => Number(keyOf(a) > keyOf(b)) - Number(keyOf(a) < keyOf(b)));
}
