/**
 * A bounded buffer of the records that a subscription delivers and a filter matches. Flow control stops the node while
 * the feed is paused. A feed that follows the tail evicts its oldest records. One that reads from a fixed position
 * pauses when it is full. If it reads all partitions from a fixed position, it is a search and ends at the tail.
 * A feed can also begin with a page before or after some places. It then follows the tail if that page is the newest.
 */
import { signal } from '@preact/signals';
import type { Client, StartAt, StreamReadOptions, SubscribeOptions, Topic } from '../client/browser.ts';
import type { Filter } from './filter.ts';
import { appendTimeOf, copyOf, type Page, type Place, placeAfter, readPage, sizeOf } from './record-history.ts';
import { offsetsIn, RangeReader, rangeOf, readPageAfter } from './record-range.ts';
import type { Entry } from './record-text.ts';
import { noteError, textOf } from './session.ts';
import { isOffset, isPlace } from './start-place.ts';

export const RECORDS_MAX = 5_000;
const BYTES_MAX = 32 * 1024 * 1024;
/** The subscription's buffer is small, so that a pause takes effect quickly. */
const BUFFER_BYTES = 1024 * 1024;
/** The minimum interval between two updates of the screen. */
const SHOW_MS = 400;
/** How long the feed filters records before it yields to the browser for input and painting. */
const TURN_MS = 12;
const SEARCHED_AT_ONCE = 1_000;

export interface FeedOptions {
  readonly topic: string;
  readonly partition: number | 'all';
  readonly from: StartAt;
  readonly filter: Filter | undefined;
  /** Limits the feed to the records of this stream. */
  readonly stream: string | undefined;
  /** Begins with this page, instead of at `from`. */
  readonly turn?: Turn | undefined;
}

/** The newest page and an older page end at the places. A newer page begins there. */
export interface Turn {
  readonly to: 'newest' | 'older' | 'newer';
  readonly places: readonly Place[];
}

export interface FeedState {
  /** The matching records in log order. Partitions are merged by append time. */
  readonly records: readonly Entry[];
  readonly read: number;
  readonly matching: number;
  /** Whether the feed has paused because its buffer is full. */
  readonly isFull?: boolean;
  readonly problem?: string | undefined;
  /** The progress of a search. Other feeds have none. */
  readonly progress?: SearchProgress | undefined;
  /** Whether the feed is still reading its page. */
  readonly isLoading?: boolean;
  /** The outcome of that page. Its `older` also covers the records that the feed has evicted. */
  readonly page?: Omit<Page, 'records'> | undefined;
  /** Where the next newer page begins. Undefined if the feed has no page, or none follows it. */
  readonly newer?: readonly Place[] | undefined;
}

export interface SearchProgress {
  /** An estimate of the records that remain. */
  readonly remaining: number;
  /** The partitions that could not be read, each with its reason. */
  readonly failures: ReadonlyMap<number, string>;
  /** Whether every other partition has been read to its tail. */
  readonly isDone: boolean;
}

export class RecordFeed {
  readonly state = signal<FeedState>({ records: [], read: 0, matching: 0 });
  readonly isPaused = signal(false);
  /** Whether the feed reads forward from a fixed position or the start of a stream. */
  readonly isOnward: boolean;
  readonly isSearch: boolean;
  readonly isLive: boolean;
  readonly #ended = new AbortController();
  readonly #filter: Filter | undefined;
  /** The buffered records, oldest first. */
  #records: Entry[] = [];
  #bytes = 0;
  #read = 0;
  #matching = 0;
  #isFull = false;
  #mayDrop: boolean;
  #page: FeedState['page'];
  #newer: FeedState['newer'];
  #search: RangeReader | undefined;
  /** The records of the current batch that have not been filtered yet. */
  #pending = 0;
  #isDone = false;
  #showing: ReturnType<typeof setTimeout> | undefined;
  #resume: (() => void) | undefined;

  constructor(client: Client, options: FeedOptions) {
    this.#filter = options.filter;
    this.isOnward = options.stream !== undefined || isPlace(options.from);
    this.isSearch = this.isOnward && options.partition === 'all' && options.stream === undefined;
    this.isLive = !this.isSearch && (options.turn?.to ?? 'newest') === 'newest';
    this.#mayDrop = !this.isOnward;
    this.#run(client, options).catch((error: unknown) => {
      if (this.#ended.signal.aborted) return;
      noteError(error);
      this.#show(textOf(error));
    });
  }

  pause(isPaused: boolean): void {
    this.isPaused.value = isPaused;
    if (isPaused) return;
    this.#mayDrop ||= this.#isFull;
    this.#isFull = false;
    this.#resume?.();
  }

  close(): void {
    this.#ended.abort();
    clearTimeout(this.#showing);
    this.#resume?.();
  }

  async #run(client: Client, options: FeedOptions): Promise<void> {
    const { partition, from, stream, turn } = options;
    const { signal } = this.#ended;
    const topic = client.topic(options.topic);
    const partitionsNow = async () => {
      const { partitions } = await client.admin.describeTopic(topic.name, { signal });
      return partitions.filter((one) => partition === 'all' || one.partition === partition);
    };
    if (stream !== undefined) {
      const after = isOffset(from) && from.offset > 0 ? from.offset - 1 : undefined;
      for await (const records of entriesOfStream(topic, stream, { after, signal })) await this.#add(records);
      return;
    }
    this.state.value = { ...this.state.value, isLoading: this.isSearch || turn !== undefined };
    if (this.isSearch) {
      this.#search = new RangeReader(topic, await rangeOf(topic, await partitionsNow(), [from, 'latest'], signal));
      while (!this.#isDone) {
        this.#showSoon();
        const records = await this.#search.next(SEARCHED_AT_ONCE, signal);
        this.#isDone = records.length === 0;
        await this.#add(records);
        signal.throwIfAborted();
      }
      return;
    }
    let start: SubscribeOptions = { from, ...(partition !== 'all' && { partitions: [partition] }) };
    if (turn !== undefined) {
      const { places, to } = turn;
      const { records, newer, ...page } =
        to === 'newer'
          ? await readPageAfter(topic, await partitionsNow(), places, signal)
          : { ...(await readPage(topic, places, signal)), newer: to === 'older' ? places : undefined };
      this.#page = page;
      this.#newer = newer;
      await this.#add(records);
      this.#show();
      const tails = new Map(
        places.flatMap(({ partition, before }) => (before === undefined ? [] : [[partition, before]])),
      );
      if (!this.isLive || tails.size === 0) return;
      start = { from: tails, partitions: [...tails.keys()] };
    }
    const subscription = topic.subscribe({
      ...start,
      maxBufferedBytes: BUFFER_BYTES,
      onTrimmed: 'earliest',
      // The console shows records, and builds no state from them.
      onMissedDeletions: 'warn',
      markers: false,
      keepKeyOrder: false,
      signal,
    });
    for await (const { records } of subscription.batches()) await this.#add(records);
  }

  async #add(records: readonly Entry[]): Promise<void> {
    let beganMs = performance.now();
    this.#pending = records.length;
    for (const record of records) {
      if (this.isPaused.value) {
        this.#showSoon();
        await new Promise<void>((resolve) => (this.#resume = resolve));
      }
      if (this.#ended.signal.aborted) return;
      this.#read++;
      this.#pending--;
      if (this.#filter?.(record) !== false) this.#keep(record);
      if (performance.now() - beganMs < TURN_MS) continue;
      await new Promise((resolve) => setTimeout(resolve));
      beganMs = performance.now();
    }
    this.#showSoon();
  }

  #keep(record: Entry): void {
    this.#matching++;
    this.#records.push(this.#filter === undefined ? record : copyOf(record));
    this.#bytes += sizeOf(record);
    if (!this.#mayDrop) {
      this.#isFull = this.#records.length >= RECORDS_MAX || this.#bytes > BYTES_MAX;
      if (this.#isFull) this.pause(true);
      return;
    }
    // Records are evicted in bulk, because each eviction copies the array.
    if (this.#records.length < 2 * RECORDS_MAX && this.#bytes <= BYTES_MAX) return;
    let dropped = Math.max(0, this.#records.length - RECORDS_MAX);
    let left = this.#records.slice(dropped).reduce((sum, one) => sum + sizeOf(one), 0);
    for (; left > BYTES_MAX / 2 && dropped < this.#records.length - 1; dropped++)
      left -= sizeOf(this.#records[dropped]!);
    this.#evict(dropped);
  }

  /** Removes the oldest records. The next older page begins with them. */
  #evict(count: number): void {
    const evicted = this.#records.splice(0, count);
    for (const record of evicted) this.#bytes -= sizeOf(record);
    if (this.#page === undefined) return;
    const newest = new Map(evicted.map((record) => [record.partition, record]));
    const older = this.#page.older.map((place) => {
      const record = newest.get(place.partition);
      return record === undefined ? place : placeAfter(place, record);
    });
    this.#page = { ...this.#page, older };
  }

  #showSoon(): void {
    this.#showing ??= setTimeout(() => this.#show(), SHOW_MS);
  }

  #show(problem?: string): void {
    clearTimeout(this.#showing);
    this.#showing = undefined;
    if (!this.isOnward) this.#records.sort((a, b) => appendTimeOf(a) - appendTimeOf(b));
    this.#evict(Math.max(0, this.#records.length - RECORDS_MAX));
    const progress = this.#search && {
      remaining: this.#isDone ? 0 : offsetsIn(this.#search.rest) + this.#pending,
      failures: new Map(this.#search.failures),
      isDone: this.#isDone,
    };
    const counts = { read: this.#read, matching: this.#matching, isFull: this.#isFull };
    this.state.value = {
      records: [...this.#records],
      ...counts,
      problem,
      progress,
      page: this.#page,
      newer: this.#newer,
    };
  }
}

/** Reads a stream's records, one at a time, in the form that a topic's records have. */
export async function* entriesOfStream(
  topic: Topic<Uint8Array>,
  stream: string,
  options: StreamReadOptions,
): AsyncGenerator<readonly Entry[]> {
  const key = new TextEncoder().encode(stream);
  for await (const record of topic.stream(stream).read(options)) yield [{ ...record, key }];
}
