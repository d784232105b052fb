/**
 * The callers that wait until a group has handled records. They are only in the memory of the group's coordinator, and
 * ask the next leader again. The consumers of an awaited group save after each batch. Other groups pay nothing.
 *
 * Invariant: only positions that the coordinator has committed answer a caller, and each caller is answered once.
 */
import assert from 'node:assert/strict';
import type { Timers } from '../../base/env.ts';
import { EPOCH_LIMIT, type Handled, LogError } from '../../protocol/index.ts';
import { type Coordinator, rowOf } from './machine/index.ts';
import type { HandledRequest } from './requests.ts';

export interface HandledWaitsParts {
  readonly machine: Coordinator;
  readonly timers: Timers;
  nowMs(): number;
  /** Called when a group that was not awaited gets a caller. */
  onAwaited(group: string): void;
}

interface AwaitedGroup {
  /** One function for each caller, which answers the caller if its records are handled or its wait is over. */
  readonly checks: Set<(isOver: boolean) => void>;
  untilMs: number;
}

/** How long a group stays awaited after a wait has begun, so that the next caller need not wake its consumers. */
const AWAITED_MS = 10_000;
/** The limit on the callers and awaited groups of one partition of the coordinator. */
const WAITS_MAX = 20_000;

export class HandledWaits {
  readonly #parts: HandledWaitsParts;
  readonly #groups = new Map<string, AwaitedGroup>();
  #callers = 0;

  constructor(parts: HandledWaitsParts) {
    this.#parts = parts;
  }

  isAwaited(group: string): boolean {
    return this.#groups.has(group);
  }

  /** @throws LogError OVERLOADED */
  wait(request: HandledRequest): Handled | Promise<Handled> {
    const { group, waitMs } = request;
    const { timers, nowMs, onAwaited } = this.#parts;
    const state = this.#stateOf(request);
    if (state.isHandled || waitMs === 0) return state;
    if (this.#callers + this.#groups.size >= WAITS_MAX) {
      throw new LogError('OVERLOADED', `Too many callers wait for group "${group}" and others. Try again later.`);
    }
    const wasAwaited = this.isAwaited(group);
    const awaited = this.#groups.get(group) ?? { checks: new Set(), untilMs: 0 };
    awaited.untilMs = nowMs() + AWAITED_MS;
    this.#groups.set(group, awaited);
    if (!wasAwaited) onAwaited(group);
    const { promise, resolve } = Promise.withResolvers<Handled>();
    const check = (isOver: boolean): void => {
      const now = this.#stateOf(request);
      if (!now.isHandled && !isOver) return;
      assert(awaited.checks.has(check), 'a caller is answered once');
      awaited.checks.delete(check);
      this.#callers -= 1;
      timer.cancel();
      resolve(now);
    };
    const timer = timers.after(waitMs, () => check(true));
    awaited.checks.add(check);
    this.#callers += 1;
    return promise;
  }

  /** To be called after a command for the group was applied. */
  changed(group: string): void {
    for (const check of this.#groups.get(group)?.checks ?? []) check(false);
  }

  tick(): void {
    for (const [group, { checks, untilMs }] of this.#groups) {
      if (checks.size === 0 && this.#parts.nowMs() >= untilMs) this.#groups.delete(group);
    }
  }

  end(): void {
    for (const { checks } of this.#groups.values()) for (const check of checks) check(true);
  }

  #stateOf({ group: name, topicId, ends, term }: HandledRequest): Handled {
    const group = this.#parts.machine.group(name);
    // An empty partition needs no position, but a group that has not begun the topic has handled nothing.
    const hasBegun = (): boolean =>
      [...(group?.topics.get(topicId)?.values() ?? [])].some(({ position }) => position !== undefined);
    for (const { partition, end } of ends) {
      const { position, owner } = (group && rowOf(group, { topicId, partition })) ?? {};
      const isOfLostRecords = (position?.term || term) % EPOCH_LIMIT < term % EPOCH_LIMIT;
      const isPassed = position === undefined ? end === 0 && hasBegun() : position.next >= end && !isOfLostRecords;
      if (isPassed) continue;
      return { isHandled: false, behind: { partition, next: position?.next, end, isOwned: owner !== undefined } };
    }
    return { isHandled: true };
  }
}
