/** The distinct retry policies of an OptionTable. Their ids are local to this replica, and never encoded. */
import type { RetryPolicy } from './option-rows.ts';

/** The id of the jobs without a policy. */
const NONE = 0;

export class RetryPolicies {
  #policies: (RetryPolicy | undefined)[] = [undefined];
  /** The number of rows with each id. */
  readonly #uses = [0];
  readonly #ids = new Map<string, number>();
  readonly #freeIds: number[] = [];

  get(id: number): RetryPolicy | undefined {
    return this.#policies[id];
  }

  /** @returns the id of the policy, which is valid until it is released. */
  acquire(policy: RetryPolicy | undefined): number {
    if (policy === undefined) return NONE;
    const key = keyOf(policy);
    let id = this.#ids.get(key);
    if (id === undefined) {
      id = this.#freeIds.pop() ?? this.#policies.length;
      this.#ids.set(key, id);
      this.#policies[id] = policy;
      this.#uses[id] = 0;
    }
    this.#uses[id]! += 1;
    return id;
  }

  release(id: number): void {
    if (id === NONE) return;
    this.#uses[id]! -= 1;
    if (this.#uses[id]! > 0) return;
    this.#ids.delete(keyOf(this.#policies[id]!));
    this.#policies[id] = undefined;
    this.#freeIds.push(id);
  }

  /** A clone that supports only get(). */
  frozen(): RetryPolicies {
    const copy = new RetryPolicies();
    copy.#policies = this.#policies.slice();
    return copy;
  }
}

function keyOf({ maxDeliveries, backoffMs }: RetryPolicy): string {
  return `${maxDeliveries}/${backoffMs}`;
}
