/**
 * Lets the log of `.later` be trimmed while demoted targets hold buckets that have ended. The relocator copies only
 * what is not due yet (relocator.ts), so the due batches of these targets are copied here, before the same trim.
 *
 * A copy is a revision that keeps the whole batch (revisions.ts), with its id and due time. It is written while nothing
 * is sent to the target or discarded from it. A crash before the trim leaves two copies, of which a bucket uses the
 * newest. The trim removes the other batches of these buckets, which were delivered, dropped or canceled.
 */
import { onLogError } from '../../base/background.ts';
import type { Env } from '../../base/env.ts';
import { endOfTick } from '../../base/waits.ts';
import { LogError } from '../../protocol/index.ts';
import type { BucketCache } from './bucket-cache.ts';
import type { BucketEntry } from './bucket-rows.ts';
import type { DueBatches, LaterPartition } from './due-batches.ts';
import type { Due } from './machine/index.ts';
import type { Copied } from './relocator.ts';
import { discarded, type Revision } from './revisions.ts';

export interface HeldBucketsParts extends Pick<LaterPartition, 'machine' | 'revise' | 'isEnded'> {
  readonly env: Env;
  readonly targets: ReadonlyMap<number, DueBatches>;
  cache(): BucketCache;
  isDemoted(target: number): boolean;
  /** Returns the first offset that the outboxes still need. */
  keptFrom(): number;
}

/** The limits of one append, and of the buckets that are looked up in one event-loop tick. */
const STEP = { batches: 1_000, bytes: 256 * 1024, buckets: 1_000 } as const;
/** The originals stay this long, because a list in progress may still read them. */
const ORIGINALS_KEPT_MS = 30_000;

export class HeldBuckets {
  readonly #parts: HeldBucketsParts;
  /** The last relocation that was continued here. After a failure, the next hourly one retries. */
  #begun: Copied | undefined;
  #isCopying = false;
  /** The offset below which the log is not needed, and the monotonic time from which it may be trimmed. */
  #freed: { readonly before: number; readonly atMs: number } | undefined;

  constructor(parts: HeldBucketsParts) {
    this.#parts = parts;
  }

  /** Returns the offset up to which the log can be trimmed, once for each finished copy. */
  takeFreed(): number | undefined {
    const freed = this.#freed;
    if (freed === undefined || this.#parts.env.clock.monotonicMs() < freed.atMs) return undefined;
    this.#freed = undefined;
    return freed.before;
  }

  /**
   * Starts to copy, if only demoted targets keep the log from being trimmed after a relocation.
   * @param copied Its buckets have been loaded, and deleted unless a target needs them.
   */
  begin(copied: Copied): void {
    const { env, targets, isDemoted, keptFrom, isEnded } = this.#parts;
    if (this.#isCopying || this.#freed !== undefined || copied === this.#begun) return;
    const held = [...targets].map(([target, batches]) => ({ target, buckets: batches.neededUpTo(copied.bucket) }));
    if (held.some(({ target, buckets }) => buckets.length > 0 && !isDemoted(target))) return;
    [this.#begun, this.#isCopying] = [copied, true];
    // Cancellations are repeated for one offset, so the trim must not stop before it.
    this.#copyAll(held, Math.min(copied.before, keptFrom()))
      .catch(
        onLogError((error) => {
          if (!isEnded()) env.logger.warn({ err: error }, 'old delayed records cannot be copied');
        }),
      )
      .finally(() => {
        this.#isCopying = false;
      });
  }

  async #copyAll(
    held: readonly { readonly target: number; readonly buckets: readonly number[] }[],
    before: number,
  ): Promise<void> {
    const { env, cache, isEnded } = this.#parts;
    const seen = new Set<number>();
    for (const { target, buckets } of held) {
      for (const [at, bucket] of buckets.entries()) {
        if (at % STEP.buckets === 0) await endOfTick(env.timers);
        if (isEnded()) return;
        if ((cache().firstOffsetOf(bucket) ?? before) >= before) continue;
        if (!seen.has(bucket)) await this.#repeatCancellations(bucket, before);
        seen.add(bucket);
        await this.#copyPending(target, bucket, before);
      }
    }
    this.#freed = { before, atMs: env.clock.monotonicMs() + ORIGINALS_KEPT_MS };
  }

  async #copyPending(target: number, bucket: number, before: number): Promise<void> {
    const { machine, targets, cache } = this.#parts;
    let after: Due | undefined;
    const select = async (): Promise<readonly Revision[]> => {
      const loaded = await cache().load(bucket, Number.POSITIVE_INFINITY);
      const pending = await loaded.firstPending(target, machine.stateOf(target), STEP.batches, after);
      let bytes = 0;
      const step = pending.filter((entry, at) => {
        bytes += entry.bytes;
        return at === 0 || bytes <= STEP.bytes;
      });
      after = step.at(-1);
      const batches = await cache().read(step.flatMap(({ offset }) => (offset < before ? offset : [])));
      const copies = batches.map((original) => ({ original, kept: original.batch, moved: [], dropped: 0 }));
      return await this.#withMoves(bucket, copies);
    };
    do await targets.get(target)?.reviseSuspended(select);
    while (after !== undefined && targets.has(target));
  }

  /** A batch that was canceled during its relocation follows its cancellation, and must not outlast it. */
  async #repeatCancellations(bucket: number, before: number): Promise<void> {
    const { machine, cache, revise } = this.#parts;
    const loaded = await cache().load(bucket, Number.POSITIVE_INFINITY);
    for (const target of [...loaded.targets]) {
      const canceled: BucketEntry[] = [];
      await loaded.forEach(target, (entry) => {
        if (entry.id < before && entry.offset >= before && loaded.isCanceled(entry.id)) canceled.push(entry);
      });
      for (let at = 0; at < canceled.length; at += STEP.batches) {
        const step = canceled.slice(at, at + STEP.batches).map((entry) => discarded(target, entry));
        const isWritten = await revise(await this.#withMoves(bucket, step), machine.rewinds);
        if (!isWritten) throw new LogError('NOT_YET', 'The clock went back.');
      }
    }
  }

  /** The note that records of a batch were moved must last as long as the batch. */
  async #withMoves(bucket: number, revisions: readonly Revision[]): Promise<readonly Revision[]> {
    const ids = revisions.map(({ original }) => original.id);
    const moved = await this.#parts.cache().movedAmong(bucket, ids);
    return revisions.map((revision) => ({ ...revision, wasMoved: moved.has(revision.original.id) }));
  }
}
