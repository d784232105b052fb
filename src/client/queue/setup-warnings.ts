/** What client.queue() accepts in an existing queue, but the application may not expect. Each client warns once. */
import { LogError } from '../../protocol/index.ts';
import type { Admin } from '../admin/admin.ts';
import type { Platform } from '../connection/platform.ts';

export class SetupWarnings {
  readonly #admin: Admin;
  readonly #platform: Pick<Platform, 'warn'>;
  readonly #warned = new Set<string>();
  /** The topics whose retention has been checked. */
  readonly #checked = new Set<string>();

  constructor(admin: Admin, platform: Pick<Platform, 'warn'>) {
    this.#admin = admin;
    this.#platform = platform;
  }

  warn(queue: string, text: string): void {
    const line = `logdrive: Queue "${queue}" ${text}`;
    if (!this.#warned.has(line)) this.#platform.warn(line);
    this.#warned.add(line);
  }

  /** Warns if one of the queue's topics has no retention at all. */
  async checkRetention(queue: string, topics: readonly string[], signal?: AbortSignal): Promise<void> {
    const unchecked = topics.filter((topic) => !this.#checked.has(topic));
    const found = await Promise.all(unchecked.map((topic) => this.#isUnbounded(topic, signal)));
    for (const topic of unchecked) this.#checked.add(topic);
    const unbounded = unchecked.filter((_, at) => found[at]).map((topic) => `"${topic}"`);
    if (unbounded.length === 0) return;
    const advice = 'Set a limit with `logdrive topic retention`.';
    this.warn(queue, `keeps its data forever, because there is no retention on ${unbounded.join(', ')}. ${advice}`);
  }

  async #isUnbounded(name: string, signal: AbortSignal | undefined): Promise<boolean> {
    try {
      const { retention, compaction } = await this.#admin.describeTopic(name, { signal });
      return compaction === undefined && !Object.values(retention).some(Boolean);
    } catch (error) {
      // Producers and workers need not see every topic of their queue.
      if (LogError.is(error) && (error.code === 'TOPIC_NOT_FOUND' || error.code === 'FORBIDDEN')) return false;
      throw error;
    }
  }
}
