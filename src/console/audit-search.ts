/**
 * Searches the audit log from its newest event backward, and follows new events.
 *
 * Invariant: the search holds every matching event of one range of offsets. A step reads only what lies next to that
 * range, so the cost of a poll does not grow with the log.
 */
import { type Client, json, LogError, type TopicInfo } from '../client/browser.ts';

const TOPIC = '.audit';
/** The offsets that one step reads in each direction. */
const WINDOW = 2_000;
/** How far an event's append can be from its time, because of aggregation, retries and the nodes' clocks. */
const DELAY_MS_MAX = 3_600_000;
const EVENTS_PER_PAGE = 100;

export interface AuditEvent {
  readonly offset: number;
  readonly time: string;
  readonly node: string;
  readonly user: string;
  readonly address: string;
  readonly protocol: string;
  readonly action: string;
  readonly result: string;
  readonly on?: Readonly<Record<string, unknown>>;
  readonly reason?: string;
  readonly count?: number;
  readonly first?: string;
}

export interface AuditFilter {
  /** The whole name of a user. Empty for all users. */
  readonly user: string;
  /** Text in the action, the target or the reason. */
  readonly text: string;
  readonly fromMs: number;
  /** The first time that is excluded. */
  readonly untilMs: number;
}

export interface AuditResult {
  /** The matching events, newest first. */
  readonly events: readonly AuditEvent[];
  /** The number of older events that have not been searched. */
  readonly unsearched: number;
  /** Whether the next step continues backward. */
  readonly isSearching: boolean;
}

/** The fields of an event's operation, as in `user: shop, token: 0f3a`. */
export function targetOf({ on = {} }: AuditEvent): string {
  const shown = (value: unknown): string => (typeof value === 'string' ? value : JSON.stringify(value));
  return Object.entries(on)
    .map(([name, value]) => `${name}: ${shown(value)}`)
    .join(', ');
}

export class AuditSearch {
  readonly #client: Client;
  readonly #filter: AuditFilter;
  #wanted = EVENTS_PER_PAGE;
  #searched: { readonly from: number; readonly to: number; readonly events: readonly AuditEvent[] } | undefined;

  constructor(client: Client, filter: AuditFilter) {
    this.#client = client;
    this.#filter = filter;
  }

  /** Makes the next steps look for another page of events. */
  extend(): void {
    this.#wanted = (this.#searched?.events.length ?? 0) + EVENTS_PER_PAGE;
  }

  /** @returns undefined if the cluster has no audit log yet. */
  async step(signal: AbortSignal): Promise<AuditResult | undefined> {
    const partition = await this.#describe(signal);
    if (partition === undefined) return undefined;
    const { earliest, tail } = partition;
    const { fromMs, untilMs } = this.#filter;
    const begin = Number.isFinite(fromMs) ? await this.#offsetAt(fromMs - DELAY_MS_MAX, signal) : earliest;
    const end = Number.isFinite(untilMs) ? await this.#offsetAt(untilMs + DELAY_MS_MAX, signal) : tail;
    // The search starts again if it has fallen behind, or if new events have filled it.
    const last = this.#searched;
    const isUsable = last !== undefined && end - last.to <= WINDOW && last.events.length <= this.#wanted + 2 * WINDOW;
    const { from, to, events } = isUsable ? last : { from: end, to: end, events: [] };
    const newer = await this.#read(to, end, signal);
    const first = events.length < this.#wanted ? Math.min(from, Math.max(begin, from - WINDOW)) : from;
    const older = await this.#read(first, from, signal);
    signal.throwIfAborted();
    const all = [...older, ...events, ...newer].sort(
      (a, b) => Date.parse(b.time) - Date.parse(a.time) || b.offset - a.offset,
    );
    this.#searched = { from: first, to: Math.max(to, end), events: all };
    const unsearched = Math.max(0, first - begin);
    return { events: all, unsearched, isSearching: unsearched > 0 && all.length < this.#wanted };
  }

  async #describe(signal: AbortSignal): Promise<TopicInfo['partitions'][number] | undefined> {
    try {
      const [partition] = (await this.#client.admin.describeTopic(TOPIC, { signal })).partitions;
      if (partition?.state === 'unknown') throw new Error('The audit log has no leader, so it cannot be searched.');
      return partition;
    } catch (error) {
      if (LogError.is(error) && error.code === 'TOPIC_NOT_FOUND') return undefined;
      throw error;
    }
  }

  /** The offset of the first event that was appended at or after a time, or the tail. */
  async #offsetAt(ms: number, signal: AbortSignal): Promise<number> {
    const from = { timestamp: Math.max(0, ms) };
    const page = await this.#client.topic(TOPIC).read({ from, maxRecords: 1, maxBytes: 1, signal });
    return page.records[0]?.offset ?? page.tail;
  }

  async #read(from: number, to: number, signal: AbortSignal): Promise<readonly AuditEvent[]> {
    const topic = this.#client.topic(TOPIC, json<Omit<AuditEvent, 'offset'>>());
    const events: AuditEvent[] = [];
    for (let next = from; next < to;) {
      const { records, nextOffset } = await topic.read({ from: { offset: next }, to: { offset: to }, signal });
      if (nextOffset <= next) throw new Error('The end of the audit log has moved back. Search again.');
      events.push(...records.map(({ offset, value }) => ({ ...value, offset })).filter((one) => this.#matches(one)));
      next = nextOffset;
    }
    return events;
  }

  #matches(event: AuditEvent): boolean {
    const { user, text, fromMs, untilMs } = this.#filter;
    const timeMs = Date.parse(event.time);
    const searched = `${event.action} ${event.result} ${targetOf(event)} ${event.reason ?? ''}`.toLowerCase();
    const isInTime = timeMs >= fromMs && timeMs < untilMs;
    return isInTime && (user === '' || event.user === user) && searched.includes(text.toLowerCase());
  }
}
