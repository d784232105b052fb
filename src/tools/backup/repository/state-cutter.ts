/**
 * Cuts an export into pieces, so that state that has not changed yields the same pieces in every backup.
 *
 * An export interleaves topics, features and partitions by chance, so each of those has a strand that keeps its order.
 * Whether a piece ends after an item depends only on the key and size of that item. An item that is added or removed
 * therefore changes its own piece, and does not shift the later ones.
 */
import { createHash } from 'node:crypto';
import { DELAYED, isAdmission, isSummarized, partitionOfItem, type StateItem } from '../../state/index.ts';

/** Items of one topic. */
type Items = readonly StateItem[];

interface Strand {
  readonly items: StateItem[];
  chars: number;
}

/** The average size of a piece. Smaller ones would make increments smaller, and cost a restore more requests. */
const PIECE_CHARS = 64 * 1024;
const PIECE_CHARS_MAX = 16 * PIECE_CHARS;
/** The end of a strand joins the shared strand of its topic if it is smaller than this. */
const OWN_PIECE_CHARS_MIN = 4 * 1024;
/** While the strands hold more than this, their pieces end early. */
const HELD_CHARS_MAX = 64 * 1024 * 1024;
/** The name of the shared strand sorts after all others, because it has their last items. */
const SHARED = '~';

export class StateCutter<Stored> {
  readonly #store: (items: Items) => Promise<Stored>;
  readonly #strands = new Map<string, Strand>();
  readonly #pieces: { readonly topic: string; readonly strand: string; readonly stored: Stored }[] = [];
  /** Settings and positions, which change often and arrive in any order. */
  readonly #summarized: StateItem[] = [];
  #heldChars = 0;

  constructor(store: (items: Items) => Promise<Stored>) {
    this.#store = store;
  }

  async add(items: Items): Promise<void> {
    for (const item of items) {
      if (isSummarized(item)) this.#summarized.push(item);
      else await this.#append(strandOf(item), item);
    }
  }

  /** Stores the rest. @returns all pieces by topic, in the order in which their items must be imported. */
  async finish(): Promise<ReadonlyMap<string, readonly Stored[]>> {
    const shared: Items[] = [];
    for (const [name, { chars }] of sortedBy([...this.#strands], ([name]) => name)) {
      if (chars < OWN_PIECE_CHARS_MIN) shared.push(this.#take(name));
      else await this.#cut(name);
    }
    shared.push(sortedBy(this.#summarized, ({ feature, key }) => `${feature} ${key}`));
    for (const item of shared.flat()) await this.#append(`${item.topic} ${SHARED}`, item);
    for (const name of [...this.#strands.keys()]) await this.#cut(name);
    const sorted = sortedBy(this.#pieces, ({ strand }) => strand);
    const byTopic = Map.groupBy(sorted, ({ topic }) => topic);
    return new Map(Array.from(byTopic, ([topic, pieces]) => [topic, pieces.map(({ stored }) => stored)]));
  }

  async #append(name: string, item: StateItem): Promise<void> {
    const strand = this.#strands.get(name) ?? { items: [], chars: 0 };
    const chars = JSON.stringify(item).length;
    this.#strands.set(name, strand);
    strand.items.push(item);
    strand.chars += chars;
    this.#heldChars += chars;
    const isBoundary = createHash('sha256').update(item.key).digest().readUInt32LE() % PIECE_CHARS < chars;
    const limit = this.#heldChars > HELD_CHARS_MAX ? OWN_PIECE_CHARS_MIN : PIECE_CHARS_MAX;
    if (isBoundary || strand.chars >= limit) await this.#cut(name);
  }

  async #cut(strand: string): Promise<void> {
    const items = this.#take(strand);
    this.#pieces.push({ topic: items[0]!.topic, strand, stored: await this.#store(items) });
  }

  #take(name: string): Items {
    const { items, chars } = this.#strands.get(name)!;
    this.#strands.delete(name);
    this.#heldChars -= chars;
    return items;
  }
}

/** The delayed records of a topic share one strand, because they must be imported in due order. */
function strandOf(item: StateItem): string {
  const { topic, feature } = item;
  return `${topic} ${isAdmission(item) ? 'admission' : feature} ${feature === DELAYED ? '' : partitionOfItem(item)}`;
}

/** Values with the same key keep their order. */
function sortedBy<T>(values: readonly T[], keyOf: (value: T) => string): readonly T[] {
  return values.toSorted((a, b) => Number(keyOf(a) > keyOf(b)) - Number(keyOf(a) < keyOf(b)));
}
