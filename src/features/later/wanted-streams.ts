/** The streams whose waiting records are searched, and what the search has found. */
import type { Waiting } from '../../broker/appends/waiting-records.ts';
import { visitKeys } from '../../protocol/index.ts';
import { hashOf } from './key-index.ts';

export class WantedStreams {
  /** The Raft groups of their topic. A record from before a growth may wait for another partition than its stream's. */
  readonly targets: readonly number[];
  readonly hashes: ReadonlySet<number>;
  /** The names by their bytes in Latin-1, in which no key that is not UTF-8 can equal a name. */
  readonly #names: ReadonlyMap<string, string>;
  readonly #found = new Map<string, Waiting>();

  constructor(targets: readonly number[], streams: readonly string[]) {
    this.targets = targets;
    this.hashes = new Set(streams.map((stream) => hashOf(Buffer.from(stream))));
    this.#names = new Map(streams.map((stream) => [Buffer.from(stream).toString('latin1'), stream]));
  }

  /** The first finding of each kind for each stream. */
  get found(): readonly Waiting[] {
    return [...this.#found.values()];
  }

  /** Returns the wanted streams for which a batch has records, and whether it has other records too. */
  within(batch: Uint8Array): { readonly streams: ReadonlySet<string>; readonly isShared: boolean } {
    const streams = new Set<string>();
    let isShared = false;
    visitKeys(batch, ({ key }) => {
      const stream = key && this.#names.get(Buffer.from(key).toString('latin1'));
      if (stream === undefined) isShared = true;
      else streams.add(stream);
    });
    return { streams, isShared };
  }

  note(streams: Iterable<string>, kind: Waiting['kind'], id: string): void {
    for (const stream of streams) {
      const key = `${kind} ${stream}`;
      if (!this.#found.has(key)) this.#found.set(key, { stream, kind, id });
    }
  }
}
