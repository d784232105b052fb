/** Enqueues the jobs of a process in the order of their calls. One list is in flight, and the other jobs wait. */
import type { Enqueued, WorkQueue } from '../client/index.ts';
import { hasCode } from './errors.ts';
import type { Notices } from './notices.ts';
import type { JobRecord, StoredJob } from './records.ts';

interface Appended extends Enqueued {
  /** Whether the name was already taken before this list. */
  readonly wasTaken: boolean;
}

interface Waiting {
  readonly record: JobRecord;
  readonly chars: number;
  readonly resolve: (appended: Appended) => void;
  readonly reject: (error: unknown) => void;
}

const LIST_JOBS_MAX = 1_000;
const LIST_CHARS_MAX = 1_000_000;

export class Appender {
  readonly #queue: WorkQueue<StoredJob, string>;
  readonly #notices: Notices;
  readonly #waiting: Waiting[] = [];
  #isSending = false;

  constructor(queue: WorkQueue<StoredJob, string>, notices: Notices) {
    this.#queue = queue;
    this.#notices = notices;
  }

  /** @param chars The length of the job's data. */
  append(record: JobRecord, chars: number = JSON.stringify(record.value.data).length): Promise<Appended> {
    if (!this.#isSending) process.nextTick(() => void this.#sendAll());
    this.#isSending = true;
    return new Promise((resolve, reject) => this.#waiting.push({ record, chars, resolve, reject }));
  }

  async #sendAll(): Promise<void> {
    while (this.#waiting.length > 0) {
      let [count, chars] = [0, 0];
      const countMax = Math.min(this.#waiting.length, LIST_JOBS_MAX);
      while (count < countMax && chars < LIST_CHARS_MAX) chars += this.#waiting[count++]!.chars;
      await this.#send(this.#waiting.splice(0, count));
    }
    this.#isSending = false;
  }

  async #send(list: readonly Waiting[]): Promise<void> {
    const queued = this.#waiting.length;
    try {
      if (list.some(({ record }) => record.value.opts.priority)) await this.#notices.announcePriorities();
      const nowMs = Date.now();
      const results = await this.#queue.enqueue(list.map(({ record }) => withDelay(record, nowMs)));
      const created = new Set(results.filter(({ isNew }) => isNew).map(({ id }) => id));
      for (const [at, result] of results.entries()) list[at]!.resolve({ ...result, wasTaken: !created.has(result.id) });
    } catch (error) {
      if (list.length > 1 && hasCode(error, 'TOO_LARGE', 'INVALID') && error.outcome === 'none') {
        // One refused job must not fail the calls that happen to share its list.
        await this.#send(list.slice(0, list.length >> 1));
        await this.#send(list.slice(list.length >> 1));
        return;
      }
      // The jobs behind this list have waited just as long.
      const overdue = hasCode(error, 'TIMEOUT') ? this.#waiting.splice(0, queued) : [];
      for (const { reject } of [...list, ...overdue]) reject(error);
    }
  }
}

/** Unlike a due time, a delay does not depend on the difference between this clock and the node's. */
function withDelay(record: JobRecord, nowMs: number): JobRecord {
  if (record.at === undefined) return record;
  // Jobs with equal delays keep their order only if the time that they have waited here does not count.
  const sinceMs = record.value.opts.timestamp === undefined ? record.value.timestamp : nowMs;
  return { ...record, at: undefined, afterMs: Math.ceil(Number(record.at) - sinceMs) };
}
