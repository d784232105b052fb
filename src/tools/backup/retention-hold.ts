/**
 * Keeps retention from removing records before they are saved. Otherwise a backup could lack both a job, which was
 * completed and trimmed meanwhile, and its result, which lies after the planned tails.
 */
import type { Env } from '../../base/env.ts';
import { sleep } from '../../base/sleep.ts';
import type { Client } from '../../client/index.ts';
import { LogError } from '../../protocol/index.ts';
import { concurrently } from '../copy/concurrently.ts';
import { boundsOf, type TopicSettings } from '../copy/topic-settings.ts';
import type { Report } from './summary.ts';

/** How long a hold outlasts a backup that has died, and so the time for a --resume that loses nothing. */
export const LEASE_MS = 600_000;
const RENEW_MS = 60_000;

export interface HoldParts {
  readonly env: Pick<Env, 'timers'>;
  readonly client: Client;
  readonly withoutMajority: boolean;
  readonly report: Report;
}

export class RetentionHold {
  readonly #parts: HoldParts;
  readonly #holder: number;
  readonly #topics = new Set<string>();
  readonly #stopped = new AbortController();
  #renewing: Promise<void> | undefined;

  /** @param holder Identifies the backup in all its attempts. */
  constructor(parts: HoldParts, holder: number) {
    this.#parts = parts;
    this.#holder = holder;
  }

  /** Holds the topics that need it, until stop(). @throws LogError if a topic cannot be held. */
  async acquire(topics: readonly TopicSettings[]): Promise<void> {
    const { withoutMajority, report } = this.#parts;
    const names = topics.filter(hasRetention).map(({ name }) => name);
    if (names.length === 0) return;
    const risk = 'retention is not held, and may remove records before they are saved';
    if (withoutMajority) return report.warn(`${names.join(', ')}: ${risk}. A hold needs a majority.`);
    for (const name of names) this.#topics.add(name);
    const failure = await this.#setLeases(LEASE_MS, 'the backup cannot keep retention from removing unsaved records');
    if (failure !== undefined) throw failure;
    this.#renewing = this.#renew();
  }

  /** Ends the renewals. The holds stay until they expire. */
  async stop(): Promise<void> {
    this.#stopped.abort();
    await this.#renewing;
  }

  async release(): Promise<void> {
    await this.stop();
    const failure = await this.#setLeases(0, `retention stays suspended for up to ${LEASE_MS / 60_000} minutes`);
    if (failure !== undefined) this.#parts.report.warn(failure.message);
  }

  async #renew(): Promise<void> {
    const { signal } = this.#stopped;
    for (;;) {
      await sleep(this.#parts.env.timers, RENEW_MS, signal);
      if (signal.aborted) return;
      const failure = await this.#setLeases(LEASE_MS, 'the retention hold was not renewed');
      if (failure !== undefined) this.#parts.report.warn(failure.message);
    }
  }

  /** Tries every topic. @returns an error that names the topics that failed, if there are any. */
  async #setLeases(leaseMs: number, consequence: string): Promise<LogError | undefined> {
    const { client } = this.#parts;
    const failures = new Map<string, LogError>();
    await concurrently([...this.#topics], async (topic) => {
      try {
        await client.admin.run('holdRetention', { topic, holder: this.#holder, leaseMs });
      } catch (error) {
        if (!LogError.is(error)) throw error;
        if (!error.retriable) this.#topics.delete(topic);
        if (error.code !== 'TOPIC_NOT_FOUND') failures.set(topic, error);
      }
    });
    const [first] = failures.values();
    if (first === undefined) return undefined;
    const message = `${[...failures.keys()].sort().join(', ')}: ${consequence}. ${first.message}`;
    return new LogError(first.code, message, { outcome: 'none', cause: first });
  }
}

/** Whether a topic has a rule that a hold suspends. */
function hasRetention(topic: TopicSettings): boolean {
  return topic.removesSettled === true || Object.keys(boundsOf(topic)).some((rule) => rule !== 'maxBytes');
}
