/**
 * Keeps the retention of a queue's topics from removing what BullMQ would keep.
 * The `jobId` of a completed job outlasts its data, until the application removes the job.
 */
import { type Admin, type Client, type Stream, utf8 } from '../client/index.ts';
import { unless } from './errors.ts';
import { DURATION_MS_MAX, durationOf } from './numbers.ts';
import { DAY_MS, HOUR_MS, monotonicMs } from './timing.ts';

/** The retention with which client.queue() creates a dead-letter topic. */
export const LETTERS_MS: number = 30 * DAY_MS;
/** Retention is raised by this factor beyond the need, so that slightly larger needs cause no further change. */
const HEADROOM = 1.25;
/** Redis also keeps more events than a small `maxLen`, and a listener needs time to read them. */
const EVENTS_MIN = 1_000;

export class Expiry {
  readonly #admin: Admin;
  readonly #topic: string;
  /** The retention that each kind of job is known to have at least. */
  readonly #keptMs = { completed: 0, dead: 0 };
  readonly #keepStream: Stream<string>;
  /** The monotonic time at which that stream was last known to exist. */
  #markedMs = Number.NEGATIVE_INFINITY;

  constructor(client: Client, topic: string) {
    this.#admin = client.admin;
    this.#topic = topic;
    this.#keepStream = client.topic(`${topic}.steps`, utf8).stream(`${topic}/keep-completed`);
  }

  /** Has the nodes keep completed jobs until they are removed. Repeated hourly, in case the topic was recreated. */
  async keepCompleted(): Promise<void> {
    if (monotonicMs() - this.#markedMs < HOUR_MS) return;
    await unless(this.#keepStream.append('{}', { ifVersion: 'new' }), 'VERSION_CONFLICT');
    this.#markedMs = monotonicMs();
  }

  /** Lifts the default retention of failed jobs. Any other retention is the choice of an operator, and stays. */
  async keepFailedJobs(): Promise<void> {
    const letters = await unless(this.#admin.describeTopic(`${this.#topic}.dead`), 'TOPIC_NOT_FOUND');
    if (letters?.retention.maxAgeMs === LETTERS_MS) await this.keep('dead', DURATION_MS_MAX);
  }

  /**
   * Keeps finished jobs for at least `ageMs` after their end.
   * @param waitedMs The time between adding a job and its end. The retention of its record has run for that long.
   */
  async keep(state: 'completed' | 'dead', ageMs: number, waitedMs = 0): Promise<void> {
    if (this.#keptMs[state] < Math.min(ageMs, DURATION_MS_MAX)) await this.#raise(state, ageMs);
    // A job that has waited beyond the retention has a copy of its record, which lasts as long as its history.
    const keptMs = this.#keptMs[state];
    if (waitedMs < keptMs && keptMs < Math.min(ageMs + waitedMs, DURATION_MS_MAX)) {
      await this.#raise(state, ageMs + waitedMs);
    }
  }

  /** Keeps at least this many events, however old they are. A record has one or more events. */
  async keepEvents(count: number): Promise<void> {
    await this.#admin.setRetention(`${this.#topic}.events`, { maxRecords: Math.max(Math.ceil(count), EVENTS_MIN) });
  }

  /** Frees the ids of the completed jobs that have expired, and have ended at least this long ago. */
  async freeIds(ageMs: number): Promise<void> {
    const fields = { topic: this.#topic, queue: this.#topic, olderThanMs: durationOf('An age', ageMs) };
    await this.#admin.run('freeExpiredNames', fields);
  }

  async #raise(state: 'completed' | 'dead', neededMs: number): Promise<void> {
    const ms = durationOf('An age', neededMs * HEADROOM);
    const specs =
      state === 'dead'
        ? [{ name: `${this.#topic}.dead`, retention: { maxAgeMs: ms } }]
        : [
            { name: this.#topic, retention: { maxAgeMs: ms } },
            { name: `${this.#topic}.steps`, streams: true, retention: { streamIdleMs: ms } },
          ];
    const topics = await Promise.all(specs.map((spec) => this.#admin.ensureTopic(spec, { quiet: true })));
    const limits = topics.map(({ retention }) => retention.streamIdleMs ?? retention.maxAgeMs ?? DURATION_MS_MAX);
    this.#keptMs[state] = Math.min(...limits);
  }
}
