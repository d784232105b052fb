/**
 * What a backup needs again of the state that it has written, since a stream cannot be read back: the items of its
 * summary, and the jobs that have a dead letter. They are kept compressed, because there may be millions of those.
 */
import { deflateRawSync, inflateRawSync } from 'node:zlib';
import { isSummarized, type StateItem, spanItems, spansIn } from '../state/index.ts';
import type { Block } from './format.ts';
import type { BlockLocation, BlockSource, ReadBlock } from './reader.ts';

export class StateDigest implements BlockSource {
  readonly #blocks = new Map<number, Uint8Array>();

  add({ block, number }: ReadBlock): void {
    if (block.kind === 'later') this.#keep(number, { ...block, later: { ...block.later, rows: [] } });
    if (block.kind !== 'state') return;
    this.#keep(number, { ...block, state: { ...block.state, items: block.state.items.flatMap(digestOf) } });
  }

  async read({ number }: BlockLocation): Promise<{ readonly block: Block }> {
    return { block: JSON.parse(inflateRawSync(this.#blocks.get(number)!).toString()) as Block };
  }

  #keep(number: number, block: Block): void {
    // A copy, because the result of zlib is a view of a larger buffer.
    this.#blocks.set(number, new Uint8Array(deflateRawSync(JSON.stringify(block), { level: 1 })));
  }
}

function digestOf(item: StateItem): readonly StateItem[] {
  if (isSummarized(item)) return [item];
  return spansIn([item]).flatMap((span) =>
    spanItems(item.topic, { ...span, jobs: span.jobs.filter(({ letter }) => letter !== undefined) }),
  );
}
