/**
 * The events of a queue, in TOPIC.events. A record has the events of one process within a few milliseconds. They are
 * written after the changes that they report, so a crash can lose them. An event's id is `OFFSET-INDEX`, from `1-0`.
 * The end of a job has the job's offset in `$job`, which becomes a third part of the id.
 */
import { type Topic, utf8 } from '../client/index.ts';
import { connectionClosed, hasCode } from './errors.ts';
import { Deferred, type Report } from './timing.ts';

type Fields = Readonly<Record<string, unknown>>;
export type EventEntry = [id: string, fields: string[]];

const LINGER_MS = 10;
/** An id from this number on is a time, as the ids of Redis are. No offset is that large. */
const TIME_MS_MIN = 1e11;
const RECORD_CHARS_MAX = 64 * 1024;
const UNSENT_CHARS_MAX = 32 * 1024 * 1024;

export class Events {
  readonly #topic: Topic<Uint8Array>;
  readonly #report: Report;
  readonly #sender: Deferred;
  /** Each item is the JSON of several events, separated by commas. */
  #unsent: string[] = [];
  #unsentChars = 0;
  #lastEvent = '';

  constructor(topic: Topic<Uint8Array>, report: Report) {
    this.#topic = topic;
    this.#report = report;
    this.#sender = new Deferred(LINGER_MS, () => this.#send(), report);
  }

  emit(event: string, fields?: Fields): void {
    const text = JSON.stringify({ event, ...fields });
    this.#lastEvent = event;
    this.#unsentChars += text.length;
    this.#sender.request();
    if (this.#unsentChars > UNSENT_CHARS_MAX) return;
    const last = this.#unsent.length - 1;
    if (last >= 0 && this.#unsent[last]!.length + text.length < RECORD_CHARS_MAX) this.#unsent[last] += `,${text}`;
    else this.#unsent.push(text);
  }

  /** Emits an event unless it repeats the previous one. */
  emitOnce(event: string): void {
    if (event !== this.#lastEvent) this.emit(event);
  }

  flush(): Promise<void> {
    return this.#sender.flush();
  }

  /** Stores an event of the application. @returns its id. */
  async publish(fields: Fields): Promise<string> {
    const { offset = -1 } = await this.#topic.append({ value: utf8.encodeValue(JSON.stringify([fields])) });
    return `${offset + 1}-0`;
  }

  /** An id after all events so far, and before all later ones. */
  async lastId(): Promise<string> {
    await this.flush();
    return `${(await this.#topic.tail()).offset}-${RECORD_CHARS_MAX}`;
  }

  /** Yields the events after an id or a time in pages. Unlike long polls, subscriptions do not wait for each other. */
  async *pages(afterId: string, signal: AbortSignal): AsyncGenerator<EventEntry[], never> {
    const [number = 0, index = 0] = String(afterId).split('-').map(Number);
    // An id beyond the end is from before a restore.
    const tail = (await this.#topic.tail(0, { signal })).offset;
    const from = number >= TIME_MS_MIN ? { timestamp: number } : { offset: Math.max(0, Math.min(number - 1, tail)) };
    const partlyRead = number <= tail ? number - 1 : -1;
    for await (const page of this.#topic.subscribe({ from, onTrimmed: 'earliest', markers: false, signal }).batches()) {
      yield page.records.flatMap(({ offset, value }) =>
        this.#eventsOf(offset, value)
          .map(
            ({ $job, ...fields }, at): EventEntry => [
              `${offset + 1}-${at}${$job === undefined ? '' : `-${$job}`}`,
              Object.entries(fields).flat().map(String),
            ],
          )
          .slice(offset === partlyRead ? index + 1 : 0),
      );
    }
    throw connectionClosed();
  }

  /** A record that another program has appended must not block the listeners. */
  #eventsOf(offset: number, value: Uint8Array): Fields[] {
    try {
      const events: unknown = JSON.parse(new TextDecoder().decode(value));
      if (Array.isArray(events) && events.every((fields) => typeof fields === 'object' && fields !== null))
        return events;
      throw new TypeError('It is not a list of objects.');
    } catch (cause) {
      this.#report(
        new Error(`Record ${offset} of topic "${this.#topic.name}" has no events, so it was skipped.`, { cause }),
      );
      return [];
    }
  }

  async #send(): Promise<void> {
    if (this.#unsentChars > UNSENT_CHARS_MAX) {
      this.#report(new Error(`Events were dropped, because topic "${this.#topic.name}" did not take them in time.`));
    }
    const unsent = this.#unsent;
    [this.#unsent, this.#unsentChars] = [[], 0];
    for (const events of unsent) {
      await this.#topic.append({ value: utf8.encodeValue(`[${events}]`) }).catch((error) => {
        if (!hasCode(error, 'TOO_LARGE')) throw error;
        this.#report(error);
      });
    }
  }
}
