/**
 * Decides when the records of an archived topic are due to leave this node's disk: at the topic's local limit, or
 * earlier if this disk or that of a follower is running out of space.
 *
 * Invariant: while uploads keep up, an unpaused topic with a local limit does not keep a disk full.
 *
 * No decision here can lose a record. It only seals a segment, or names an offset as due. replica-archive.ts still
 * evicts only what is listed, in a stored snapshot, and read through this node's store, and a crash forgets nothing
 * but the decision.
 *
 * Each seal of a leader makes an object, which is a row in every snapshot. So a replica has one turn an hour to seal a
 * segment of any size, by age or for space. Any other seal for space must free SEAL_BYTES_MIN. No seal for space
 * happens before the earlier segments are listed, so an outage of the store adds no objects.
 *
 * Both bounds hold together. A full disk takes no records, and evicts all that is listed. Each replica then keeps only
 * an active segment below SEAL_BYTES_MIN, until its next turn and that of its leader, which come within the hour.
 */
import assert from 'node:assert/strict';
import { mirrorOf } from '../../machines/index.ts';
import type { EvictionRules, Partition } from '../../partition/index.ts';
import type { ArchiveSettings } from '../../protocol/index.ts';
import type { NodeContext } from '../context.ts';
import type { BrokerOptions } from '../options.ts';
import { type SegmentView, trimTarget } from '../retention.ts';
import { SegmentTimes } from '../segment-times.ts';
import { diskBytesOf, planRelief, type ReliefReplica } from './relief.ts';

export interface LocalLimitsParts extends Pick<NodeContext, 'env' | 'host'> {
  readonly options: Pick<BrokerOptions, 'archivePeriods' | 'segmentBytes'>;
  /** Whether another node is up, and has no space for records. */
  isPeerFull(peer: string): boolean;
  /** Returns undefined unless the partition is to be archived now. */
  settingsOf(partition: Partition): ArchiveSettings | undefined;
  /** Whether the last eviction of the partition has freed nothing. */
  isStuck(partition: Partition): boolean;
}

const HOUR_MS = 3_600_000;
/** A failed seal has made no object, so it does not cost a whole turn. */
const SEAL_RETRY_MS = 10_000;
const SEAL_BYTES_MIN = 1024 * 1024;
const EVICTING_EARLY = 'the disk is almost full: archived records leave it before their local limit';

export class LocalLimits {
  readonly #parts: LocalLimitsParts;
  readonly #sealBytesMin: number;
  readonly #segmentTimes = new SegmentTimes();
  /** When each replica has its next turn. */
  readonly #nextTurnMs = new WeakMap<Partition, number>();
  /** The offsets that the shortage of space has made due. */
  #dueForSpace: ReadonlyMap<Partition, number> = new Map();
  /** The measurement of the disk that those offsets answer. */
  #plannedFor: object | undefined;
  #fullPeers: readonly string[] = [];
  /** A shortage that begins before this time continues the last one, and is not logged. */
  #logMs = 0;

  constructor(parts: LocalLimitsParts) {
    this.#parts = parts;
    this.#sealBytesMin = Math.min(SEAL_BYTES_MIN, parts.options.segmentBytes / 2);
  }

  /** Reacts to the free space of this node and its peers. @returns the partitions whose rules may have changed. */
  followDisks(): readonly Partition[] {
    const { host, isPeerFull } = this.#parts;
    this.#relieve();
    const known = this.#fullPeers;
    this.#fullPeers = host.catalog.nodes.map(({ id }) => id).filter(isPeerFull);
    return this.#fullPeers.every((peer) => known.includes(peer)) ? [...this.#dueForSpace.keys()] : this.#limited();
  }

  rulesOf(partition: Partition, aheadMs = 0): EvictionRules {
    const { env, host, isPeerFull, settingsOf } = this.#parts;
    const { localMs, localBytes } = settingsOf(partition) ?? {};
    // If old records get new append times in a copy, waiting for `localMs` would keep its whole history on the disk.
    const mirror = mirrorOf(host.catalog.topicOfGroup(partition.groupId) ?? {});
    const lacksTimes = mirror !== undefined && mirror.hasTimes !== true;
    const limits = {
      maxAgeMs: lacksTimes && localMs !== undefined ? 1 : localMs,
      maxBytes: localBytes,
      maxRecords: undefined,
    };
    const byLimits = trimTarget(this.#segmentsOf(partition), limits, env.clock.nowMs() + aheadMs);
    const hasLimit = this.#hasLimit(partition);
    const forSpace = hasLimit ? (this.#dueForSpace.get(partition) ?? 0) : 0;
    const { membership, archive } = partition;
    const missing = membership.voters.filter(isPeerFull).flatMap((peer) => membership.firstMissingOf(peer) ?? []);
    const forFollowers = archive.endToFree(missing, hasLimit);
    // A full follower that has entries of this log loses them only after this leader.
    const isAwaited = forFollowers > 0 || missing.some((index) => index > partition.segments()[0]!.firstIndex);
    const isUrgent = host.diskHealth.isFull || forSpace > 0 || isAwaited;
    return { due: Math.max(byLimits, forSpace, forFollowers), isUrgent };
  }

  /** Seals the active segment if its records are due, or fill the disk of a follower. */
  sealIfDue(partition: Partition): void {
    if (this.isOld(partition)) void this.#sealInTurn(partition);
    else if (this.#fillsFollower(partition)) {
      // Replicas seal at different offsets, so a few unlisted records can pin those of the last object on the follower.
      const bytes = activeBytesOf(partition) + (partition.archive.last?.bytes ?? 0);
      if (this.#maySealForSpace(partition, bytes)) this.#sealForSpace(partition, bytes);
    }
  }

  /** Whether the active segment is to be sealed because of its age. */
  isOld(partition: Partition, aheadMs = 0): boolean {
    const { env, settingsOf } = this.#parts;
    const localMs = settingsOf(partition)?.localMs;
    if (localMs === undefined || !hasActiveRecords(partition) || !this.#hasTurn(partition, aheadMs)) return false;
    return this.#segmentsOf(partition).at(-1)!.firstAppendTimeMs + localMs <= env.clock.nowMs() + aheadMs;
  }

  /** Whether this replica leads a full follower that can evict its newest records only after a seal here. */
  #fillsFollower(partition: Partition): boolean {
    const { membership, archive, isReadyLeader } = partition;
    const full = membership.voters.filter(this.#parts.isPeerFull);
    if (full.length === 0 || !isReadyLeader || !this.#hasLimit(partition) || !hasActiveRecords(partition)) return false;
    const active = partition.segments().at(-1)!;
    const isHeld = full.some((peer) => (membership.firstMissingOf(peer) ?? Infinity) > active.firstIndex);
    return isHeld && archive.end >= active.firstOffset;
  }

  #hasTurn(partition: Partition, aheadMs = 0): boolean {
    return this.#parts.env.clock.monotonicMs() + aheadMs >= (this.#nextTurnMs.get(partition) ?? 0);
  }

  /** @param bytes The space that the seal would free. */
  #maySealForSpace(partition: Partition, bytes: number): boolean {
    return hasActiveRecords(partition) && (bytes >= this.#sealBytesMin || this.#hasTurn(partition));
  }

  #sealForSpace(partition: Partition, bytes: number): void {
    assert(isListedUpToActive(partition), 'no seal for space precedes the listing of the earlier segments');
    void (bytes >= this.#sealBytesMin ? partition.archive.seal() : this.#sealInTurn(partition));
  }

  async #sealInTurn(partition: Partition): Promise<void> {
    assert(this.#hasTurn(partition), 'a replica has one turn in each period');
    const { env, options } = this.#parts;
    const nowMs = env.clock.monotonicMs();
    const periodMs = options.archivePeriods?.sealMs ?? HOUR_MS;
    const { firstIndex } = partition.segments().at(-1)!;
    this.#nextTurnMs.set(partition, nowMs + periodMs);
    await partition.archive.seal();
    const hasFailed = !partition.isClosed && partition.segments().at(-1)!.firstIndex === firstIndex;
    if (hasFailed) this.#nextTurnMs.set(partition, nowMs + Math.min(periodMs, SEAL_RETRY_MS));
  }

  #relieve(): void {
    const { env, host, isStuck } = this.#parts;
    const { missingBytes: bytes, space } = host.diskHealth;
    // A second plan for the same measurement would free the same bytes again.
    if (space === this.#plannedFor) return;
    this.#plannedFor = space;
    const replicas = (bytes > 0 ? this.#limited() : []).map((partition) => ({
      partition,
      segments: readableOf(partition),
      listedTo: partition.archive.end,
      evictableTo: this.#evictableTo(partition),
      maySeal: this.#maySealForSpace(partition, activeBytesOf(partition)),
      isLeader: partition.isReadyLeader,
      isStuck: isStuck(partition),
    }));
    const { due, sealed } = planRelief(replicas, bytes);
    for (const [{ listedTo }, offset] of due) assert(offset <= listedTo, 'only listed records are due for space');
    this.#dueForSpace = new Map([...due].map(([{ partition }, offset]) => [partition, offset]));
    for (const { partition } of sealed) this.#sealForSpace(partition, activeBytesOf(partition));
    if (due.size === 0) return;
    const nowMs = env.clock.monotonicMs();
    if (nowMs >= this.#logMs) env.logger.warn({ freeBytes: space.freeBytes }, EVICTING_EARLY);
    this.#logMs = nowMs + HOUR_MS;
  }

  /**
   * An urgent eviction seals the active segment, whose object would then be evicted in the same way. So a few listed
   * bytes leave only as far as they need no such seal. A full disk takes no records, and cannot enter that cycle.
   */
  #evictableTo(partition: Partition): number {
    const { archive } = partition;
    const { end } = archive;
    const listed = readableOf(partition).filter(({ isSealed, nextOffset }) => isSealed && nextOffset <= end);
    if (this.#parts.host.diskHealth.isFull || diskBytesOf(listed) >= this.#sealBytesMin) return end;
    return archive.evictable({ due: end, isUrgent: false }).at(-1)?.nextOffset ?? 0;
  }

  #limited(): readonly Partition[] {
    return [...this.#parts.host.open()].filter((partition) => this.#hasLimit(partition));
  }

  #hasLimit(partition: Partition): boolean {
    const settings = this.#parts.settingsOf(partition);
    return (settings?.localMs ?? settings?.localBytes) !== undefined;
  }

  #segmentsOf(partition: Partition): readonly SegmentView[] {
    const { env, host } = this.#parts;
    return this.#segmentTimes.of(
      partition,
      host.catalog.topicOfGroup(partition.groupId),
      partition.segments(),
      env.clock,
    );
  }
}

function readableOf(partition: Partition): ReliefReplica['segments'] {
  return partition.segments().filter(({ nextOffset }) => nextOffset > partition.reads.earliest);
}

function isListedUpToActive(partition: Partition): boolean {
  const { end } = partition.archive;
  return readableOf(partition).every(({ isSealed, nextOffset }) => !isSealed || nextOffset <= end);
}

function activeBytesOf(partition: Partition): number {
  return diskBytesOf(partition.segments().slice(-1));
}

function hasActiveRecords(partition: Partition): boolean {
  const { firstOffset, nextOffset } = partition.segments().at(-1)!;
  return nextOffset > Math.max(firstOffset, partition.reads.earliest);
}
