/**
 * A consumer's membership in its group: it joins, sends heartbeats, and learns its assignment. One long poll is always
 * in flight; it returns when something changes, or after a fraction of the session timeout.
 */

import { wait } from '../../base/waits.ts';
import type { AssignedPartition, GrantedPartition, LogError, PositionUpdate } from '../../protocol/index.ts';
import { Backoff, retryDelayMs } from '../connection/backoff.ts';
import { withNewFields } from '../connection/new-fields.ts';
import { asLogError } from '../connection/requests.ts';
import { memberName, REQUESTS_PER_SESSION, Session } from '../session.ts';
import type { SubscriptionHost } from './topic-subscription.ts';

export interface MemberOptions {
  readonly group: string;
  readonly topic: string;
  readonly instance: string | undefined;
  readonly sessionMs: number;
  readonly revokeMs: number;
  readonly expiresAfterMs: number | undefined;
}

export interface MemberEvents {
  /** @param awaited See Assignment. It is undefined if the group has not rebalanced since the consumer joined. */
  onAssignment(partitions: readonly AssignedPartition[], awaited: readonly number[] | undefined): void;
  /** Called when the session has expired, so that other consumers may own its partitions. */
  onSessionLost(): void;
  /** Called when the membership has failed permanently. */
  onFailure(error: LogError): void;
}

/** The limit of positions in one request. */
const ROWS_MAX = 400;

export class GroupMember {
  readonly id: string;
  /** The start time by the wall clock, for older nodes that do not accept `startedAgoMs`. */
  readonly #startedAtMs: number;
  /** The start time by the monotonic clock. */
  readonly #startedMs: number;
  readonly #host: SubscriptionHost;
  readonly #options: MemberOptions;
  readonly #events: MemberEvents;
  readonly #backoff: Backoff;
  /** The `seen` of the last response. */
  #seen = 0;
  /** Partitions that the consumer has released. They are sent until a response confirms the release. */
  #released: readonly GrantedPartition[] = [];
  /** Whether the next request must return at once instead of long-polling. */
  #isHurried = false;
  /** Aborts the long poll in flight. */
  #request = new AbortController();
  readonly #session: Session;
  #hasAsked = false;
  /** Whether the group's expiry has been set, or none was requested. */
  #isSet: boolean;
  #waitingSinceMs: number | undefined;
  /** Ends the delay before the next attempt. */
  #endDelay: () => void = () => undefined;
  #isOver = false;

  constructor(host: SubscriptionHost, options: MemberOptions, events: MemberEvents) {
    const { platform, settings } = host;
    this.#host = host;
    this.#options = options;
    this.#isSet = options.expiresAfterMs === undefined;
    this.#events = events;
    this.#backoff = new Backoff(platform.random, settings.backoff);
    this.#session = new Session(platform, () => {
      events.onSessionLost();
      this.refresh();
    });
    this.#startedAtMs = platform.clock.nowMs();
    this.#startedMs = platform.clock.monotonicMs();
    this.id = memberName(settings.clientId ?? 'consumer', platform.random.bytes(8));
    void this.#run();
  }

  /** Releases partitions on which the consumer has stopped working, so that others can get them. */
  release(partitions: readonly GrantedPartition[]): void {
    this.#released = [...this.#released, ...partitions];
    this.refresh();
  }

  /** Requests the current assignment at once. */
  refresh(): void {
    this.#isHurried = true;
    this.#request.abort();
  }

  /** @throws LogError CONSUMER_FENCED when one of the partitions belongs to another consumer. */
  async save(positions: readonly PositionUpdate[]): Promise<void> {
    const { group } = this.#options;
    for (let from = 0; from < positions.length; from += ROWS_MAX) {
      const some = positions.slice(from, from + ROWS_MAX);
      await this.#host.requests.run('savePositions', { group, consumer: this.id, positions: some });
    }
  }

  /** Ends the membership. A consumer with an instance keeps its partitions for a session: it may be restarted. */
  async leave(): Promise<void> {
    if (this.#isOver) return;
    this.end();
    const { group, instance } = this.#options;
    if (instance === undefined) await this.#host.requests.run('removeConsumer', { group, consumer: this.id });
  }

  /** Stops without notifying the cluster. */
  end(): void {
    this.#isOver = true;
    this.#session.end();
    this.#request.abort();
    this.#endDelay();
  }

  async #run(): Promise<void> {
    const { platform, settings, hub } = this.#host;
    while (!this.#isOver) {
      const sentMs = platform.clock.monotonicMs();
      try {
        await this.#sync(sentMs);
      } catch (caught) {
        const error = asLogError(caught);
        if (this.#isOver) return;
        // refresh() ended the wait.
        if (this.#request.signal.aborted) continue;
        if (error.code === 'CONSUMER_FENCED' && error.details.owner === undefined) {
          this.#seen = 0;
          // The group may have expired meanwhile, and its setting with it.
          this.#isSet = this.#options.expiresAfterMs === undefined;
          this.#events.onSessionLost();
          continue;
        }
        if (!error.retriable || !settings.retries) {
          this.end();
          this.#events.onFailure(error);
          return;
        }
        this.#waitingSinceMs ??= sentMs;
        const { topic } = this.#options;
        const waitedMs = platform.clock.monotonicMs() - this.#waitingSinceMs;
        hub.emit({ kind: 'waiting', topic, partition: undefined, waitedMs, error });
        // The next response must arrive before the session expires.
        this.#isHurried = true;
        const delayMs = retryDelayMs(this.#backoff, error, settings);
        await wait(platform.timers, delayMs, (wake) => {
          this.#endDelay = wake;
        });
      }
    }
  }

  async #sync(sentMs: number): Promise<void> {
    const { group, topic, instance, sessionMs, revokeMs } = this.#options;
    const released = this.#released;
    const stepMs = Math.floor(sessionMs / REQUESTS_PER_SESSION);
    const waitMs = this.#isHurried ? 0 : stepMs;
    this.#isHurried = false;
    this.#request = new AbortController();
    const { signal } = this.#request;
    // The first request has no start time, so the cluster treats this as the newest process of its instance. Later
    // requests have one, because another process may have started since. The cluster compares ages, not client clocks.
    const startedAtMs = this.#hasAsked ? this.#startedAtMs : undefined;
    const startedAgoMs = this.#hasAsked ? Math.round(sentMs - this.#startedMs) : undefined;
    this.#hasAsked = true;
    const fields = { group, consumer: this.id, topics: [topic], instance, startedAtMs };
    const assignment = await withNewFields({ startedAgoMs }, (added) =>
      this.#host.requests.run(
        'syncConsumer',
        { ...fields, ...added, seen: this.#seen, released, sessionMs, revokeMs, waitMs },
        // With this timeout, an unresponsive node costs only a fraction of the session.
        { signal, timeoutMs: waitMs + stepMs, urgency: 'background' },
      ),
    );
    if (this.#isOver) return;
    this.#waitingSinceMs = undefined;
    this.#backoff.reset();
    if (!this.#session.confirm(sentMs, sessionMs)) {
      // The response is late, so other consumers may own its partitions by now.
      this.#isHurried = true;
      return;
    }
    this.#seen = assignment.seen;
    const grants = new Set(assignment.partitions.map(({ grant, partition }) => `${partition}/${grant}`));
    this.#released = this.#released.filter(({ partition, grant }) => grants.has(`${partition}/${grant}`));
    const isReleased = (row: AssignedPartition): boolean =>
      this.#released.some(({ partition, grant }) => partition === row.partition && grant === row.grant);
    this.#events.onAssignment(
      assignment.partitions.filter((row) => !isReleased(row)),
      assignment.seen > 0 ? (assignment.awaited ?? []).map(({ partition }) => partition) : undefined,
    );
    if (!this.#isSet) await this.#set(stepMs);
  }

  async #set(timeoutMs: number): Promise<void> {
    const { group, expiresAfterMs } = this.#options;
    try {
      await this.#host.requests.run('setGroup', { group, expiresAfterMs }, { timeoutMs, urgency: 'background' });
      this.#isSet = true;
    } catch (error) {
      // A node is too old or down. Until it is upgraded, the group works but does not expire.
      if (asLogError(error).code !== 'UNSUPPORTED') throw error;
    }
  }
}
