/** Logs warnings whose cause can recur with every request or tick, at most once an hour for each subject. */
import type { Env, LogFields } from '../base/env.ts';

const WINDOW_MS = 3_600_000;
const LINES_PER_WINDOW = 100;

export class HourlyWarnings {
  readonly #env: Pick<Env, 'clock' | 'logger'>;
  readonly #logged = new Set<string>();
  #windowEndMs = Number.NEGATIVE_INFINITY;

  constructor(env: Pick<Env, 'clock' | 'logger'>) {
    this.#env = env;
  }

  /**
   * @param subject The fields that name what is affected, such as a topic and a queue.
   * @param details Further fields, which do not make a warning a new one.
   */
  warn(subject: LogFields, message: string, details: LogFields = {}): void {
    const nowMs = this.#env.clock.monotonicMs();
    if (nowMs >= this.#windowEndMs) {
      this.#logged.clear();
      this.#windowEndMs = nowMs + WINDOW_MS;
    }
    const line = `${JSON.stringify(subject)} ${message}`;
    if (this.#logged.has(line) || this.#logged.size >= LINES_PER_WINDOW) return;
    this.#logged.add(line);
    this.#env.logger.warn({ ...subject, ...details }, message);
  }
}
