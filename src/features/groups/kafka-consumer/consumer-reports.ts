/** What the members of Kafka's consumer protocol have told this leader. It is only in memory, which is limited. */
import { usedFraction } from '../../../base/shares.ts';
import { LogError } from '../../../protocol/index.ts';
import { MEMORY_BYTES_MAX, REQUEST_BYTES_MAX } from '../kafka-classic/classic-groups.ts';
import type { BeatRequest } from '../kafka-requests.ts';
import type { KnownTopics } from '../known-topics.ts';
import { keyText, type PartitionKey } from '../machine/index.ts';
import type { TopicMatch } from './topic-patterns.ts';

/** Estimates of the memory for a report, for each of its names and partitions, and for the id of a matched topic. */
const [REPORT_BYTES, ITEM_BYTES, ID_BYTES] = [512, 48, 8];

interface PartitionSet {
  readonly keys: ReadonlyMap<string, PartitionKey>;
  readonly topicIds: readonly number[];
}

/** The sum of a member's heartbeats, each of which omits the fields that have not changed. */
export interface Report extends Pick<BeatRequest, 'clientId' | 'host'> {
  /** Identifies the member's user. */
  readonly tag: string;
  readonly names: readonly string[];
  readonly pattern: string;
  readonly match?: TopicMatch | undefined;
  /** The partitions that the member last listed as its own, and its epoch at that time, as a log index. */
  readonly owned: PartitionSet & { readonly index: number };
  /** The assignment in the last response. */
  readonly offer: PartitionSet;
  /** The epoch in the last response, as a log index. */
  readonly offeredIndex?: number;
  /** The names of the listed and offered topics. The catalog forgets the name of a deleted topic. */
  readonly topicNames: ReadonlyMap<number, string | undefined>;
  /** A static member has left, and its partitions wait for its instance. */
  readonly isPaused?: true;
}

/** A report, and its size when it was stored. Its match can grow afterward. */
interface SizedReport {
  readonly report: Report;
  readonly bytes: number;
}

export class Reports {
  /** The reports of each group, by stored id, and their size. */
  readonly #groups = new Map<string, { readonly byId: Map<string, SizedReport>; bytes: number }>();
  #bytes = 0;

  get(group: string, id: string): Report | undefined {
    return this.#groups.get(group)?.byId.get(id)?.report;
  }

  /** @throws LogError TOO_LARGE */
  set(group: string, id: string, report: Report): void {
    const own = this.#groups.get(group) ?? { byId: new Map<string, SizedReport>(), bytes: 0 };
    const bytes = bytesOf(report);
    const added = bytes - (own.byId.get(id)?.bytes ?? 0);
    const isShort = added > 0 && usedFraction(own.bytes + added, this.#bytes + added, MEMORY_BYTES_MAX) > 1;
    if (isShort || subscriptionBytesOf(report) > REQUEST_BYTES_MAX) {
      const what = `The coordinator has ${REQUEST_BYTES_MAX} bytes for a subscription, and ${MEMORY_BYTES_MAX}`;
      throw new LogError('TOO_LARGE', `${what} for all members. Use fewer members, or fewer topics for each.`);
    }
    own.byId.set(id, { report, bytes });
    own.bytes += added;
    this.#bytes += added;
    this.#groups.set(group, own);
  }

  keepOnly(isKept: (group: string, id: string) => boolean): void {
    for (const [group, own] of this.#groups) {
      for (const [id, { bytes }] of own.byId) {
        if (isKept(group, id)) continue;
        own.byId.delete(id);
        own.bytes -= bytes;
        this.#bytes -= bytes;
      }
      if (own.byId.size === 0) this.#groups.delete(group);
    }
  }

  findMatch(group: string, key: string): TopicMatch | undefined {
    for (const { report } of this.#groups.get(group)?.byId.values() ?? []) {
      if (report.match?.key === key) return report.match;
    }
    return undefined;
  }

  /** The matches that have not been updated for this version of the catalog, each with its group. */
  staleMatches(version: number): ReadonlyMap<TopicMatch, string> {
    const stale = new Map<TopicMatch, string>();
    for (const [group, { byId }] of this.#groups) {
      for (const { report } of byId.values()) {
        if (report.match !== undefined && report.match.version !== version) stale.set(report.match, group);
      }
    }
    return stale;
  }
}

function setOf(rows: readonly PartitionKey[]): PartitionSet {
  const keys = new Map(rows.map((row) => [keyText(row), row]));
  return { keys, topicIds: [...new Set(rows.map(({ topicId }) => topicId))] };
}

export function emptyReport({ clientId, host }: BeatRequest, tag: string): Report {
  const partitions = { owned: { ...setOf([]), index: 0 }, offer: setOf([]), topicNames: new Map() };
  return { clientId, host, tag, names: [], pattern: '', ...partitions };
}

/** Whether a heartbeat omits no field, as after an error. A subscription may lack either its names or its pattern. */
export function isFull({ rebalanceMs, owned, topics, pattern }: BeatRequest): boolean {
  return rebalanceMs >= 0 && owned !== null && (topics ?? pattern) !== null;
}

/** Adds a heartbeat to the report, unless it is delayed. @param index The heartbeat's epoch, as a log index. */
export function withHeartbeat(report: Report, request: BeatRequest, index: number): Report {
  if (index < report.owned.index) return report;
  const owned = request.owned === null ? report.owned : { ...setOf(request.owned), index };
  return { ...report, owned, names: request.topics ?? report.names, pattern: request.pattern ?? report.pattern };
}

export function withOffer(report: Report, rows: readonly PartitionKey[], topics: KnownTopics): Report {
  const offer = setOf(rows);
  const nameOf = (id: number): string | undefined =>
    topics.partitionsOf(id) > 0 ? topics.nameOf(id) : report.topicNames.get(id);
  const topicNames = new Map([...report.owned.topicIds, ...offer.topicIds].map((id) => [id, nameOf(id)]));
  return { ...report, offer, topicNames };
}

/**
 * Whether a topic that the member gains may have the name of a deleted topic that it still has. Clients know topics
 * by name, and would continue at their old offsets in a restored or recreated topic.
 */
export function mayConfuse(report: Report, gainedIds: readonly number[], topics: KnownTopics): boolean {
  if (gainedIds.length === 0) return false;
  const gained = new Set(gainedIds.map((id) => topics.nameOf(id)));
  const deleted = [...report.owned.topicIds, ...report.offer.topicIds].filter((id) => topics.isDeleted(id));
  return deleted.map((id) => report.topicNames.get(id)).some((name) => name === undefined || gained.has(name));
}

/**
 * Whether the member may be about to take a partition. A client applies an assignment only at its next poll, and sends
 * no list if that assignment is withdrawn first. Such a partition therefore stays in the assignment until it is listed.
 */
export function isUnconfirmed({ owned, offer }: Report, row: PartitionKey): boolean {
  return offer.keys.has(keyText(row)) && !owned.keys.has(keyText(row));
}

/** Whether a join changes nothing for a member that has neither listed partitions, nor been offered any. */
export function isRepeat({ tag, names, pattern, owned, offer, isPaused }: Report, join: Report): boolean {
  const isSame = tag === join.tag && pattern === join.pattern && names.join() === join.names.join();
  return isSame && owned.index === 0 && offer.keys.size === 0 && isPaused !== true;
}

export function awaitsMatch({ match }: Report): boolean {
  return match !== undefined && match.topicIds === undefined;
}

export function hasReleased({ owned, offer }: Report, row: PartitionKey): boolean {
  return !offer.keys.has(keyText(row)) && !owned.keys.has(keyText(row));
}

function subscriptionBytesOf({ clientId, names, pattern, match }: Report): number {
  const texts = [clientId, pattern, match?.key ?? '', ...names];
  return texts.reduce((sum, text) => sum + ITEM_BYTES + text.length, REPORT_BYTES);
}

function bytesOf(report: Report): number {
  const { match, owned, topicNames } = report;
  const matchBytes = ID_BYTES * (match?.topicIds?.length ?? 0);
  return subscriptionBytesOf(report) + matchBytes + ITEM_BYTES * (owned.keys.size + topicNames.size);
}
