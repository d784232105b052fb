/**
 * Merges the searches for the waiting records of single streams that begin in one event-loop tick. A search asks every
 * partition of `.later`, whose leader compares all keys and confirms its leadership: most of the work of a deletion.
 *
 * Invariant: a caller's result comes from a search that began after its call, and is what a search of its own would
 * find. Whether a batch is shared with other streams depends on the set that is searched. So a merged search only shows
 * that nothing is waiting, and a caller for whom it finds a record searches again alone. So does a caller who
 * has waited too long, because another stream may have many records.
 */
import assert from 'node:assert/strict';
import type { Timers } from '../../base/env.ts';
import { endOfTick, orAfter } from '../../base/waits.ts';
import type { Waiting } from '../../broker/appends/waiting-records.ts';
import type { CatalogTopic } from '../../machines/index.ts';
import { STREAM_NAME_BYTES_MAX } from '../../protocol/index.ts';

type Search = (topic: CatalogTopic, streams: readonly string[]) => Promise<readonly Waiting[]>;

interface MergedSearch {
  readonly streams: Set<string>;
  /** Resolves when no further stream can join. */
  readonly begun: Promise<unknown>;
  readonly found: Promise<readonly Waiting[]>;
}

const MERGED_WAIT_MS = 1_000;

export class MergedSearches {
  readonly #timers: Timers;
  readonly #search: Search;
  /** The searches that have not begun yet. */
  readonly #open = new Map<CatalogTopic, MergedSearch>();

  constructor(timers: Timers, search: Search) {
    this.#timers = timers;
    this.#search = search;
  }

  async find(topic: CatalogTopic, streams: readonly string[]): Promise<readonly Waiting[]> {
    const [stream] = streams;
    if (streams.length !== 1 || !isMergeable(stream!)) return await this.#search(topic, streams);
    const merged = this.#open.getOrInsertComputed(topic, () => this.#plan(topic));
    merged.streams.add(stream!);
    await merged.begun;
    if (merged.streams.size === 1) return await merged.found;
    const found = await orAfter(this.#timers, MERGED_WAIT_MS, merged.found, undefined);
    const isClear = found?.every((waiting) => waiting.stream !== stream) === true;
    return isClear ? [] : await this.#search(topic, streams);
  }

  #plan(topic: CatalogTopic): MergedSearch {
    const streams = new Set<string>();
    const begun = endOfTick(this.#timers).then(() => this.#open.delete(topic));
    const found = begun.then(() => {
      assert(this.#open.get(topic)?.streams !== streams, 'no caller can join a search that has begun');
      return this.#search(topic, [...streams]);
    });
    return { streams, begun, found };
  }
}

/**
 * An invalid name must not affect other callers. Long names could make the request too large, and a malformed name has
 * the same bytes as another name, whose records would be reported under the wrong one.
 */
function isMergeable(stream: string): boolean {
  return stream.isWellFormed() && Buffer.byteLength(stream) <= STREAM_NAME_BYTES_MAX;
}
