/**
 * Appends the batches of a source partition to its copy at the same offsets, with several appends in flight. Offsets
 * without a record become gaps, which needs feature level 10.
 *
 * The leader accepts a batch or a gap only at the tail. So after any failure the copy is a prefix of what was written,
 * and a new writer continues at its tail.
 */
import type { BatchAppender } from '../../src/client/index.ts';
import { GAP_OFFSETS_MAX, gapBatch, offsetsIn } from '../../src/protocol/copied-batch.ts';
import {
  type DecodedRecord,
  decodeRecords,
  encodeRecordBatch,
  LogError,
  patchBatch,
  readBatchHeader,
} from '../../src/protocol/index.ts';
import { crc32c } from '../../storage/index.ts';

/** Maximum size of unacknowledged batches. */
const PENDING_BYTES_MAX = 8 * 1024 * 1024;

export class CopyWriter {
  readonly #appender: Pick<BatchAppender, 'append' | 'close'>;
  #next: number;
  #pendingBytes = 0;
  #pending: Promise<void>[] = [];
  /** The first failure. Every later call throws it. */
  #failure: { readonly error: unknown } | undefined;

  /** @param tail The offset at which the copy ends. */
  constructor(appender: Pick<BatchAppender, 'append' | 'close'>, tail: number) {
    this.#appender = appender;
    this.#next = tail;
  }

  /** The offset at which the copy ends once settled() has resolved. */
  get next(): number {
    return this.#next;
  }

  /** Writes a batch as it was read from the source, without its records below `next`. Calls must not overlap. */
  async write(batch: Uint8Array): Promise<void> {
    const header = readBatchHeader(batch);
    if (header.baseOffset >= this.#next) {
      await this.skipTo(header.baseOffset);
      await this.#append(batch, offsetsIn(header));
      return;
    }
    for (const run of consecutiveRuns(decodeRecords(batch, this.#next))) {
      const part = encodeRecordBatch(run, { nowMs: 0, crc32c, isStored: true });
      patchBatch(part, run[0]!.offset, 0);
      await this.write(part);
    }
    await this.skipTo(header.baseOffset + offsetsIn(header));
  }

  /** Leaves the offsets from `next` up to this one without records. */
  async skipTo(offset: number): Promise<void> {
    while (this.#next < offset) {
      const offsets = Math.min(offset - this.#next, GAP_OFFSETS_MAX);
      await this.#append(gapBatch(this.#next, offsets, crc32c), offsets);
    }
  }

  /** Resolves once everything is acknowledged. @throws the error of the first append that failed. */
  async settled(): Promise<void> {
    this.#pendingBytes = 0;
    await Promise.all(this.#pending.splice(0));
    this.#expectNoFailure();
  }

  close(): void {
    this.#appender.close();
  }

  async #append(batch: Uint8Array, offsets: number): Promise<void> {
    this.#expectNoFailure();
    const baseOffset = this.#next;
    this.#next += offsets;
    this.#pendingBytes += batch.length;
    const appended = this.#appender.append(batch, offsets).then((offset) => {
      if (offset === baseOffset) return;
      throw new LogError('INTERNAL', `A batch of offset ${baseOffset} was appended at ${offset}.`);
    });
    this.#pending.push(
      appended.catch((error: unknown) => {
        this.#failure ??= { error };
      }),
    );
    if (this.#pendingBytes > PENDING_BYTES_MAX) await this.settled();
  }

  #expectNoFailure(): void {
    if (this.#failure !== undefined) throw this.#failure.error;
  }
}

function consecutiveRuns(records: readonly DecodedRecord[]): readonly DecodedRecord[][] {
  const runs: DecodedRecord[][] = [];
  for (const record of records) {
    const run = runs.at(-1);
    if (run !== undefined && run.at(-1)!.offset === record.offset - 1) run.push(record);
    else runs.push([record]);
  }
  return runs;
}
