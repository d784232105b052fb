/**
 * Lets the pages of an export show an ordered queue at one moment. Otherwise a job could be unfinished on one page and
 * its successor completed on the next, and the copy would repeat only the earlier one.
 *
 * A queue has one view, that of the latest first page. So no caller gets state from before its export began, which
 * the exported names and options rely on. An export that loses its view continues with newer state.
 */
import type { Clock } from '../../../base/env.ts';
import type { Queue } from '../machine/index.ts';

export interface QueueView {
  readonly queue: Queue;
  /** The dead jobs of earlier queues of this name. */
  readonly archive: Queue | undefined;
}

interface KeptView extends QueueView {
  /** The first offset of the furthest page that was announced. */
  next: number;
  untilMs: number;
}

/** How long a view waits for the request for its next page. */
const IDLE_MS = 60_000;

export class ExportViews {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  /** By the name of the queue. */
  readonly #views = new Map<string, KeptView>();

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  /** Reads the page that begins at `from`. */
  read<Page extends { readonly next?: number | undefined }>(
    current: QueueView,
    from: number,
    isOrdered: boolean,
    pageOf: (view: QueueView) => Page,
  ): Page {
    const { queue, archive } = current;
    const { name } = queue;
    if (from === 0 || !isOrdered || this.#views.get(name)?.queue.id !== queue.id) this.#views.delete(name);
    const kept = this.#views.get(name);
    const page = pageOf(kept ?? current);
    const { next } = page;
    const untilMs = this.#clock.monotonicMs() + IDLE_MS;
    if (next === undefined || !isOrdered) this.#views.delete(name);
    else if (from === 0) this.#views.set(name, { queue: queue.copy(), archive: archive?.copy(), next, untilMs });
    else if (kept !== undefined && next > kept.next) Object.assign(kept, { next, untilMs });
    return page;
  }

  tick(): void {
    for (const [name, { untilMs }] of this.#views) if (untilMs <= this.#clock.monotonicMs()) this.#views.delete(name);
  }
}
