/** Writes to a copy in a cluster below feature level 10, which needs a record at every offset. */
import type { BatchAppender } from '../../client/index.ts';
import { readBatchHeader } from '../../protocol/index.ts';
import type { CopyWriter } from '../copy/copy-writer.ts';
import { type Filler, fillGap, fillGaps } from '../copy/fill-gaps.ts';
import { BatchLoader } from '../copy/loader.ts';
import type { MirrorEnv } from './timing.ts';

export type Writer = Pick<CopyWriter, 'next' | 'write' | 'skipTo' | 'settled' | 'close'>;

export class FillingWriter implements Writer {
  readonly #env: MirrorEnv;
  readonly #loader: BatchLoader;
  readonly #filler: Filler;
  #next: number;

  constructor(env: MirrorEnv, appender: BatchAppender, tail: number, filler: Filler) {
    this.#env = env;
    this.#loader = new BatchLoader(appender);
    this.#filler = filler;
    this.#next = tail;
  }

  get next(): number {
    return this.#next;
  }

  async write(batch: Uint8Array): Promise<void> {
    await this.#load(fillGaps(only(batch), this.#next, this.#filler));
  }

  async skipTo(offset: number): Promise<void> {
    if (offset > this.#next) await this.#load(fillGap(this.#next, offset, this.#filler, this.#env.clock.nowMs()));
  }

  settled(): Promise<void> {
    return this.#loader.settled();
  }

  close(): void {
    this.#loader.close();
  }

  async #load(batches: AsyncIterable<Uint8Array> | Iterable<Uint8Array>): Promise<void> {
    for await (const batch of batches) {
      await this.#loader.load(batch);
      const { baseOffset, recordCount } = readBatchHeader(batch);
      this.#next = baseOffset + recordCount;
    }
  }
}

async function* only(batch: Uint8Array): AsyncGenerator<Uint8Array> {
  yield batch;
}
