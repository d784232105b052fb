/**
 * Since when the objects in one listing of the store have been obsolete. Adjacent names with the same time share one
 * entry, so a trim of 100,000 objects needs no more memory than a trim of one.
 */

import assert from 'node:assert';
import { firstWhere } from '../../base/binary-search.ts';

interface NameRange {
  readonly first: string;
  last: string;
  readonly sinceMs: number;
}

/** Further objects get their time when earlier ones are gone. */
const SPANS_MAX = 20_000;

export class ObsoleteSpans {
  readonly #spans: NameRange[] = [];
  /** The span that the next name may extend. */
  #open: NameRange | undefined;

  get size(): number {
    return this.#spans.length;
  }

  /** Returns undefined unless the name lies within a span. */
  sinceMs(name: string): number | undefined {
    const first = firstWhere(0, this.#spans.length, (at) => this.#spans[at]!.last >= name);
    const span = this.#spans[first];
    return span !== undefined && span.first <= name ? span.sinceMs : undefined;
  }

  add(name: string, sinceMs: number): void {
    assert.ok(name > (this.#spans.at(-1)?.last ?? ''), 'the store lists names in ascending order');
    if (this.#open?.sinceMs === sinceMs) {
      this.#open.last = name;
      return;
    }
    this.#open = this.#spans.length < SPANS_MAX ? { first: name, last: name, sinceMs } : undefined;
    if (this.#open !== undefined) this.#spans.push(this.#open);
  }

  /** The listing has an object that is not obsolete, or continues with another partition. */
  endSpan(): void {
    this.#open = undefined;
  }
}
