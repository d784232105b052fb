/** Logs warnings whose cause can recur with every request or tick, at most once an hour for each subject. */
import type { Env, LogFields } from '../base/env.ts';
import { RepeatFilter } from '../base/repeat-filter.ts';

const WINDOW_MS = 3_600_000;

export class HourlyWarnings {
  readonly #env: Pick<Env, 'clock' | 'logger'>;
  readonly #repeats = new RepeatFilter(WINDOW_MS);

  constructor(env: Pick<Env, 'clock' | 'logger'>) {
    this.#env = env;
  }

  /**
   * @param subject The fields that name what is affected, such as a topic and a queue.
   * @param details Further fields, which do not make a warning a new one.
   */
  warn(subject: LogFields, message: string, details: LogFields = {}): void {
    if (!this.#repeats.admit(`${JSON.stringify(subject)} ${message}`, this.#env.clock.monotonicMs())) return;
    this.#env.logger.warn({ ...subject, ...details }, message);
  }
}
