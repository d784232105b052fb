/** Collects the broken promises of a workload, so that a run reports every kind of them and not only the first. */
import { Violation } from '../invariants/view.ts';

export class Anomalies {
  readonly #workload: string;
  readonly #found = new Map<string, { readonly first: string; count: number }>();

  constructor(workload: string) {
    this.#workload = workload;
  }

  add(kind: string, text: string): void {
    const found = this.#found.get(kind) ?? { first: text, count: 0 };
    found.count += 1;
    this.#found.set(kind, found);
  }

  /** @throws Violation with the first anomaly of each kind. */
  check(): void {
    const lines = [...this.#found].map(
      ([kind, { first, count }]) =>
        `${kind} in ${this.#workload}: ${first}${count > 1 ? ` (and ${count - 1} more)` : ''}`,
    );
    if (lines.length > 0) throw new Violation(`what clients saw breaks promises:\n${lines.join('\n')}`);
  }
}
