/**
 * The invariant of the archive: every committed record from the log start on is in the logs of a majority, or in a
 * listed object that the store holds. The invariants of Raft cover the logs until a replica removes a prefix. So this
 * oracle compares the committed list with the store whenever a replica does that, the list changes, or an object is
 * deleted. It takes only the rows and the log start from the product, and none of its verdicts.
 */
import { CATALOG_GROUP, type Catalog } from '../../../src/machines/catalog/catalog.ts';
import type { PartitionState } from '../../../src/partition/state/partition-state.ts';
import { nameOf, parseName } from '../../../storage/archive/index.ts';
import type { EntryHeader } from '../../../storage/index.ts';
import { type LoggedRecord, LoggedRecords } from '../invariants/logged-records.ts';
import { type Invariant, type ReplicaView, type View, Violation } from '../invariants/view.ts';
import type { SimStore } from './store.ts';

export interface Row {
  readonly name: string;
  readonly firstOffset: number;
  readonly nextOffset: number;
  /** The entry that listed the object. */
  readonly listedAt: number;
  /** The store has lost or altered the object, or never had it. */
  readonly isSpoiled: boolean;
}

/** What is committed in one partition. */
export class Committed {
  appliedIndex = 0;
  /** The highest index of a snapshot that any replica has stored. */
  snapshotIndex = 0;
  logStart = 0;
  /** The log start before the topic was promoted, and its retention began to apply. */
  copiedStart = 0;
  /** Every value that the log start has had. */
  readonly logStarts: Set<number> = new Set();
  tail = 0;
  rows: readonly Row[] = [];
  /** Every row that was ever listed, by name. */
  readonly listed: Map<string, Row> = new Map();
  readonly records: Map<number, LoggedRecord> = new Map();
  readonly batches: { readonly offset: number; readonly timeMs: number; readonly term: number }[] = [];

  /** The first offset that needs a new object. */
  get end(): number {
    return Math.max(this.rows.at(-1)?.nextOffset ?? 0, this.logStart);
  }
}

export interface OracleParts {
  readonly store: SimStore;
  view(): View;
  count(effect: string): void;
  fail(error: unknown): void;
}

export class ArchiveOracle {
  readonly invariants: readonly Invariant[];
  readonly #parts: OracleParts;
  readonly #logged = new LoggedRecords();
  readonly #groups = new Map<number, Committed>();
  #wasTurnedOn = false;

  constructor(parts: OracleParts) {
    this.#parts = parts;
    const own: Invariant = {
      applied: ({ id }, header, state) => this.#applied(id, header, state),
      savingSnapshot: ({ id }, _, { index }) => {
        this.of(id).snapshotIndex = Math.max(this.of(id).snapshotIndex, index);
      },
      trimming: ({ id }, replica, firstIndexToKeep) => this.#trimming(id, replica, firstIndexToKeep),
    };
    this.invariants = [this.#logged.invariant, own];
  }

  get catalog(): Catalog {
    return this.#parts.view().catalog;
  }

  of(group: number): Committed {
    const committed = this.#groups.get(group) ?? new Committed();
    this.#groups.set(group, committed);
    return committed;
  }

  requested(node: string, kind: string): void {
    const { fail } = this.#parts;
    if (!this.#wasTurnedOn)
      fail(new Violation(`${node} sends the store a request (${kind}) without an archived topic`));
  }

  removing(node: string, name: string): void {
    const { count, fail } = this.#parts;
    const key = parseName(name);
    if (key === undefined) return;
    const isDeleted = this.catalog.isDeleted(key.groupId);
    count(isDeleted ? 'archive deletion with its topic' : 'archive deletion');
    if (isDeleted) return;
    const { rows, listed, snapshotIndex } = this.of(key.groupId);
    const row = rows.find(({ firstOffset }) => firstOffset === key.firstOffset);
    if (row?.name === name) fail(new Violation(`${node} deletes ${name}, which is listed`));
    const old = listed.get(name);
    if (row === undefined || old === undefined) return;
    const isSuccessor = (one: Row): boolean => one.firstOffset === old.firstOffset && one.listedAt > old.listedAt;
    if (![...listed.values()].some((one) => isSuccessor(one) && one.listedAt <= snapshotIndex))
      fail(new Violation(`${node} deletes ${name} before a snapshot lists its successor`));
  }

  #applied(group: number, header: EntryHeader, state: PartitionState): void {
    const committed = this.of(group);
    if (header.index <= committed.appliedIndex) return;
    committed.appliedIndex = header.index;
    // A topic may be archived and deleted before the first request, which then sweeps its objects.
    if (group === CATALOG_GROUP) this.#wasTurnedOn ||= this.catalog.topics().some(({ archive }) => archive);
    committed.logStart = state.logStart;
    committed.logStarts.add(state.logStart);
    if (this.catalog.topicOfGroup(group)?.mirror !== undefined) committed.copiedStart = state.logStart;
    committed.tail = state.highWatermark;
    if (header.kind === 'control') this.#listChanged(group, header.index, state);
    if (header.kind !== 'batch') return;
    committed.batches.push({ offset: header.baseOffset, timeMs: header.appendTimeMs, term: header.term });
    for (const record of this.#logged.of(group, header.index, header.term))
      committed.records.set(record.offset, record);
  }

  #listChanged(group: number, index: number, { archive }: PartitionState): void {
    const { store, count } = this.#parts;
    const committed = this.of(group);
    const objects = [...archive.objects];
    if (objects.length === 0 && committed.rows.length === 0) return;
    const topic = this.catalog.topicOfGroup(group);
    if (topic === undefined) return;
    const { end, logStart, listed } = committed;
    committed.rows = objects.map((object) => {
      const name = nameOf({ groupId: group, topicId: topic.id }, object);
      const known = listed.get(name);
      if (known !== undefined) return known;
      if (!store.holds(name) && !store.isMisplaced(name))
        throw new Violation(`${name} is listed, and the store does not hold it`);
      const { firstOffset, nextOffset, generation } = object;
      count(generation === 0 ? 'archive upload' : 'archive repair');
      if (generation === 0) store.mayDamage(name);
      const row = { name, firstOffset, nextOffset, listedAt: index, isSpoiled: !store.holds(name) };
      listed.set(name, row);
      return row;
    });
    const misplaced = committed.rows.find(({ firstOffset }, at, rows) =>
      at === 0 ? firstOffset > logStart : firstOffset !== rows[at - 1]!.nextOffset,
    );
    if (misplaced !== undefined) throw new Violation(`${misplaced.name} does not continue the list`);
    if (committed.end < end) throw new Violation(`the list of group ${group} ended at ${end}, now at ${committed.end}`);
  }

  #trimming(group: number, { node, observed: { log } }: ReplicaView, firstIndexToKeep: number): void {
    const { store, count } = this.#parts;
    const { logStart, rows, listed, end } = this.of(group);
    const from = Math.max(logStart, log.firstOffset);
    const to = log.segments().findLast(({ lastIndex }) => lastIndex < firstIndexToKeep)?.nextOffset ?? 0;
    if (to <= from) return;
    count('archive eviction');
    const what = `${node} removes the offsets from ${from} to ${to} of group ${group}`;
    if (end < to) throw new Violation(`${what}, and the list ends at ${end}`);
    const snapshotIndex = Math.max(...log.snapshotIndexes);
    for (const { name, firstOffset } of rows.filter((row) => row.nextOffset > from && row.firstOffset < to)) {
      if (!store.holds(name)) throw new Violation(`${what}, and the store does not hold ${name}`);
      const generations = [...listed.values()].filter((row) => row.firstOffset === firstOffset && !row.isSpoiled);
      if (generations.every(({ listedAt }) => listedAt > snapshotIndex))
        throw new Violation(`${what}, and none of its snapshots lists ${name}`);
    }
  }
}
