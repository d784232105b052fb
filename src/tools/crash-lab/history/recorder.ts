/** Writes a history while clients work: each call is numbered when it begins and closed when its answer comes. */
import type { Answer, Call, HistoryEvent, Note } from './history.ts';

export class Recorder {
  readonly events: HistoryEvent[] = [];
  readonly #onEvent: ((event: HistoryEvent) => void) | undefined;
  #calls = 0;

  /** @param onEvent Receives each event immediately, e.g. to append it to a file that outlives this process. */
  constructor(onEvent?: (event: HistoryEvent) => void) {
    this.#onEvent = onEvent;
  }

  /** Records the start of a call, and returns its number. Call it before the client sends anything. */
  begin(call: Call): number {
    this.#calls += 1;
    this.#push({ ...call, op: this.#calls });
    return this.#calls;
  }

  /** Records the answer to a call. Call it as soon as the client has the answer. */
  end(op: number, answer: Answer): void {
    this.#push({ ...answer, op });
  }

  note(note: Note): void {
    this.#push(note);
  }

  #push(event: HistoryEvent): void {
    this.events.push(event);
    this.#onEvent?.(event);
  }
}
