/**
 * What the leaders of a partition must remember to enqueue named jobs: the duplicates that were left out of the last
 * lists of each producer, so that a repeated list gets its first answers, and the fence of name-fence.ts.
 */
import type { ByteReader, ByteWriter } from '../../../base/byte-fields.ts';
import type { Chunked } from '../../../base/chunks.ts';
import { flag, type Layout, list, struct, text, varint } from '../../../machines/index.ts';
import { PRODUCER_WINDOW_BATCHES, type ProducerTuple } from '../../../protocol/index.ts';

/** A job of a list whose name was taken. */
export interface Duplicate {
  readonly index: number;
  /** Whether `holder` is the index of an earlier job of the list. Otherwise it is an offset. */
  readonly isInList: boolean;
  readonly holder: number;
}

type ListProducer = Pick<ProducerTuple, 'id' | 'epoch' | 'sequence'>;

export interface FilteredList {
  readonly producer: ListProducer;
  /** The number of jobs, including the duplicates. */
  readonly count: number;
  /** Without any, the command only forgets an earlier list with this sequence, which was refused. */
  readonly duplicates: readonly Duplicate[];
}

export type EnqueueCommand =
  { readonly kind: 'filtered'; readonly list: FilteredList } | { readonly kind: 'fence-names'; readonly epoch: number };

interface StoredList extends FilteredList {
  readonly timeMs: number;
}

export const FILTERED_LIST: Layout<FilteredList> = struct<FilteredList>({
  producer: struct<ListProducer>({ id: text, epoch: varint, sequence: varint }),
  count: varint,
  duplicates: list(varint, struct<Duplicate>({ index: varint, isInList: flag, holder: varint })),
});

const PRODUCERS_MAX = 10_000;
const DUPLICATES_MAX = 100_000;
const KEPT_MS = 24 * 3_600_000;
const LISTS_PER_CHUNK = 50;

export class Enqueues {
  /** Names are accepted only by a leader whose catalog has at least this `growthEpoch`. */
  openEpoch = 0;
  /** The lists by producer id, in the order of the producers' last lists. No array is changed. */
  #lists = new Map<string, readonly StoredList[]>();
  #duplicates = 0;

  find(producer: ProducerTuple): FilteredList | undefined {
    return this.#lists.get(producer.id)?.find((stored) => isSame(stored.producer, producer));
  }

  apply(command: EnqueueCommand, timeMs: number): void {
    if (command.kind === 'fence-names') {
      this.openEpoch = Math.max(this.openEpoch, command.epoch + 1);
      return;
    }
    this.#add({ ...command.list, timeMs });
    for (const [id, lists] of this.#lists) {
      const isFull = this.#lists.size > PRODUCERS_MAX || this.#duplicates > DUPLICATES_MAX;
      if (!isFull && lists.at(-1)!.timeMs + KEPT_MS >= timeMs) break;
      this.#set(id, []);
    }
  }

  #add(added: StoredList): void {
    const { id, epoch, sequence } = added.producer;
    const earlier = (this.#lists.get(id) ?? []).filter(
      ({ producer }) => producer.epoch === epoch && producer.sequence < sequence,
    );
    this.#set(id, added.duplicates.length === 0 ? earlier : [...earlier, added].slice(-PRODUCER_WINDOW_BATCHES));
  }

  #set(id: string, lists: readonly StoredList[]): void {
    this.#duplicates += duplicatesIn(lists) - duplicatesIn(this.#lists.get(id) ?? []);
    this.#lists.delete(id);
    if (lists.length > 0) this.#lists.set(id, lists);
  }

  /** Captures the state, and returns its encoder. Undefined if there is none. */
  freeze(): ((writer: ByteWriter) => Chunked<void>) | undefined {
    const [openEpoch, lists] = [this.openEpoch, [...this.#lists.values()].flat()];
    if (openEpoch === 0 && lists.length === 0) return undefined;
    return function* encode(writer) {
      writer.varint(openEpoch);
      writer.varint(lists.length);
      for (const [at, stored] of lists.entries()) {
        if (at > 0 && at % LISTS_PER_CHUNK === 0) yield;
        writer.varint(stored.timeMs);
        FILTERED_LIST.write(writer, stored);
      }
    };
  }

  /** Fills an empty instance. */
  *decode(reader: ByteReader): Chunked<void> {
    this.openEpoch = reader.varint();
    const count = reader.varint();
    for (let at = 0; at < count; at += 1) {
      if (at > 0 && at % LISTS_PER_CHUNK === 0) yield;
      this.#add({ timeMs: reader.varint(), ...FILTERED_LIST.read(reader) });
    }
  }
}

function isSame(a: ProducerTuple, b: ProducerTuple): boolean {
  return a.epoch === b.epoch && a.sequence === b.sequence;
}

function duplicatesIn(lists: readonly FilteredList[]): number {
  return lists.reduce((sum, { duplicates }) => sum + duplicates.length, 0);
}
