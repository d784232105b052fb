/**
 * Keeps the appends of one sender to one partition in order of arrival. A job is checked before it is proposed or
 * forwarded, and a later append would pass it meanwhile. So it takes a turn, for whose end later appends wait.
 *
 * This order is no promise, and must not cost availability: an append waits only briefly for a check that is stuck.
 */
import type { Timers } from '../../base/env.ts';
import { orAfter } from '../../base/waits.ts';

/** The longest wait for earlier turns. It covers the catalog change that the first job with options causes. */
const WAIT_MS_MAX = 1_000;

export interface Turn {
  /** Resolves when the earlier turns have ended. Undefined if there are none. */
  readonly ready: Promise<void> | undefined;
  /** Lets the next append continue. Further calls have no effect. */
  end(): void;
}

export class AppendTurns {
  readonly #timers: Timers;
  /** The end of the last open turn, by sender and group id. */
  readonly #ends = new WeakMap<object, Map<number, Promise<void>>>();

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  /** Returns a turn only if the append would otherwise pass an earlier one. */
  takeIfBehind(sender: object, groupId: number): Turn | undefined {
    return this.#ends.get(sender)?.has(groupId) === true ? this.take(sender, groupId) : undefined;
  }

  take(sender: object, groupId: number): Turn {
    const ends = this.#ends.get(sender) ?? new Map<number, Promise<void>>();
    this.#ends.set(sender, ends);
    const before = ends.get(groupId);
    const ready = before && orAfter(this.#timers, WAIT_MS_MAX, before, undefined);
    let resolve: () => void;
    const ended = new Promise<void>((settle) => {
      resolve = settle;
    });
    ends.set(groupId, ended);
    const finish = (): void => {
      if (ends.get(groupId) === ended) ends.delete(groupId);
      resolve();
    };
    // An append that is refused before its turn must not let later ones pass the earlier ones.
    return { ready, end: ready === undefined ? finish : () => void ready.then(finish) };
  }
}
