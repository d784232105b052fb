/** Checks the permission before each result, ends a wait when the caller loses it, and applies the read quota. */

import { sleep } from '../base/sleep.ts';
import type { Reader, ReadResult, ReadStamp, Reserve, TakeShared } from '../broker/api.ts';
import { LogError, type Rights } from '../protocol/index.ts';
import { type Permissions, refusalOf } from './access/permissions.ts';
import { visibleStates } from './access/schedule-secrets.ts';
import type { ApiContext } from './context.ts';

export class GuardedReader implements Reader {
  readonly #reader: Reader;
  readonly #permissions: Permissions;
  readonly #expectAllowed: () => void;
  readonly #context: Pick<ApiContext, 'env' | 'lag' | 'topics'>;
  #throttle: AbortController | undefined;
  #stopWatching: (() => void) | undefined;
  /** The permissions with which a shared result was last allowed. */
  #allowed: Rights | undefined;

  constructor(
    reader: Reader,
    permissions: Permissions,
    expectAllowed: () => void,
    context: Pick<ApiContext, 'env' | 'lag' | 'topics'>,
  ) {
    this.#reader = reader;
    this.#permissions = permissions;
    this.#expectAllowed = expectAllowed;
    this.#context = context;
  }

  get topicId(): number {
    return this.#reader.topicId;
  }

  get partitions(): number | undefined {
    return this.#reader.partitions;
  }

  get position(): number {
    return this.#reader.position;
  }

  get earliest(): number {
    return this.#reader.earliest;
  }

  get tail(): number {
    return this.#reader.tail;
  }

  get leaderTail(): number | undefined {
    return this.#reader.leaderTail;
  }

  get restsAt(): number | undefined {
    return this.#reader.restsAt;
  }

  get isStranded(): boolean {
    return this.#reader.isStranded;
  }

  get isRefused(): boolean {
    return refusalOf(this.#expectAllowed) !== undefined;
  }

  stamp(): ReadStamp {
    return this.#reader.stamp();
  }

  async next(bytesMax: number, onWaiting?: () => void, reserve?: Reserve): Promise<ReadResult> {
    const { quota } = this.#permissions;
    this.#expectAllowed();
    const stop = this.#closeWhenRefused();
    try {
      await this.#pause(quota?.waitMs('readBytesPerSecond'));
      const result = await this.#reader.next(bytesMax, onWaiting, reserve);
      if (!this.#context.lag.isCurrent) await this.#context.lag.wait();
      this.#expectAllowed();
      this.#permissions.chargeRead(result);
      return visibleStates(result, this.#permissions);
    } catch (error) {
      // If the reader was closed because the permission is gone, the caller gets that reason.
      this.#expectAllowed();
      throw error;
    } finally {
      stop();
    }
  }

  /** Makes the checks of next() for each result. If one of them would wait or fail, the result is left to next(). */
  follow(take: TakeShared): Promise<void> | undefined {
    if (this.isRefused) return undefined;
    const { quota } = this.#permissions;
    const following = this.#reader.follow((result, bytes) => {
      const mustWait = !this.#context.lag.isCurrent || quota?.waitMs('readBytesPerSecond') !== undefined;
      if (mustWait || !this.#mayShare() || !take(result, bytes)) return false;
      quota?.useAnyway('readBytesPerSecond', bytes + (result.savedBytes ?? 0));
      return true;
    });
    return following?.then(this.#closeWhenRefused());
  }

  watchGrowth(known: number, onGrowth: (partitions: number) => void): void {
    this.#stopWatching = this.#context.topics.counts.watch(this.topicId, known, onGrowth);
  }

  close(): void {
    this.#stopWatching?.();
    this.#reader.close();
    this.#throttle?.abort();
  }

  /** @returns a function that stops watching the caller's permissions. */
  #closeWhenRefused(): () => void {
    return this.#permissions.principal.watch(() => {
      if (this.isRefused) this.close();
    });
  }

  /** Whether the caller may see results as they are stored. Patterns are matched only when its permissions change. */
  #mayShare(): boolean {
    try {
      // Reading the permissions also checks the token and its expiry.
      const { rights } = this.#permissions.principal;
      if (rights === this.#allowed) return true;
      this.#expectAllowed();
      if (this.#permissions.isLimitedToSchedules({ id: this.topicId })) return false;
      this.#allowed = rights;
      return true;
    } catch (error) {
      // next() reports the refusal.
      if (LogError.is(error)) return false;
      throw error;
    }
  }

  /** A caller above its quota can be paused for minutes, so close() ends the pause. */
  async #pause(waitMs: number | undefined): Promise<void> {
    if (waitMs === undefined) return;
    this.#throttle = new AbortController();
    await sleep(this.#context.env.timers, waitMs, this.#throttle.signal);
  }
}
