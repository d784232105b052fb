/**
 * Lets the pages of an export show an ordered queue at one moment. Otherwise a job could be unfinished on one page and
 * its successor completed on the next, and the copy would repeat only the earlier one.
 *
 * Each first page takes a new view. So no caller gets state from before its export began, which the exported names and
 * options rely on. A view is named by its log index, which stands for the same state on every leader. An export that
 * names a lost view must begin again. One that names none continues with the view of the latest first page, or with the
 * current state, because any other view may be older than that export.
 */
import type { Clock } from '../../../../base/env.ts';
import { LogError } from '../../../../protocol/index.ts';
import type { Queue } from '../../machine/index.ts';

export interface QueueView {
  readonly queue: Queue;
  /** The dead jobs of earlier queues of this name. */
  readonly archive: Queue | undefined;
}

interface KeptView extends QueueView {
  readonly index: number;
  /** Whether no export of the queue has begun since. */
  isLatest: boolean;
  /** The first offset of the furthest page that was announced. */
  next: number;
  untilMs: number;
}

export interface WantedPage {
  readonly from: number;
  /** The log index of the export's first page. */
  readonly view: number | undefined;
  readonly isOrdered: boolean;
  /** The log index of the current state. */
  readonly index: number;
}

/** How long a view waits for the request for its next page. */
const IDLE_MS = 60_000;
/** How many exports of one queue keep their views, such as those of a backup and a mirror. */
const VIEWS_MAX = 4;

export class ExportViews {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  /** The views of all queues, oldest first. */
  #views: readonly KeptView[] = [];

  constructor(clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock;
  }

  /** @throws LogError VERSION_CONFLICT if the named view is lost. */
  read<Page extends { readonly next?: number | undefined }>(
    { queue, archive }: QueueView,
    { from, view, isOrdered, index }: WantedPage,
    pageOf: (view: QueueView) => Page,
  ): Page {
    const own = this.#views.filter((each) => each.queue.name === queue.name && each.queue.id === queue.id);
    if (from === 0) for (const each of own) each.isLatest = false;
    const isWanted = (each: KeptView): boolean => (view === undefined ? each.isLatest : each.index === view);
    const kept = from === 0 ? undefined : own.findLast(isWanted);
    if (kept === undefined && from > 0 && view !== undefined) {
      throw new LogError('VERSION_CONFLICT', `The export of queue "${queue.name}" has lost its view. Begin it again.`);
    }
    const page = pageOf(kept ?? { queue, archive });
    const { next } = page;
    const untilMs = this.#clock.monotonicMs() + IDLE_MS;
    if (next === undefined) this.#views = this.#views.filter((each) => each !== kept);
    else if (from === 0 && isOrdered) {
      const added = { queue: queue.copy(), archive: archive?.copy(), index, isLatest: true, next, untilMs };
      this.#views = [...this.#views.filter((each) => each !== own.at(-VIEWS_MAX)), added];
    } else if (kept !== undefined && next > kept.next) Object.assign(kept, { next, untilMs });
    return page;
  }

  get isEmpty(): boolean {
    return this.#views.length === 0;
  }

  tick(): void {
    if (this.#views.length > 0) this.#views = this.#views.filter(({ untilMs }) => untilMs > this.#clock.monotonicMs());
  }
}
