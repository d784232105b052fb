/**
 * Compares the same log on two disks, entry by entry, for `logdrive wal diff`: where they differ, and whether replicas
 * of one group may differ in that way. Only headers are compared, since the chain covers every byte of both (chain.ts).
 *
 * - Allowed: another start (one was trimmed further), another end, other segments, an uncommitted tail of an older
 *   leader.
 * - Not allowed: two different entries at an index that both sides know committed (State Machine Safety), two entries
 *   with the same index and term, equal entries after different ones (Log Matching), and damage on either side.
 */

import type { Disk } from '../disk/disk.ts';
import { sameChain } from '../log/chain.ts';
import type { ChainSum, EntryHeader, GroupId, LogIndex, Term } from '../types.ts';
import { inspectSegment, type LogReport } from './inspect.ts';

/** A range of log indexes, inclusive on both ends. */
export interface IndexRange {
  readonly first: LogIndex;
  readonly last: LogIndex;
}

export interface DiffSide {
  /** Undefined when no entry is stored. */
  readonly stored: IndexRange | undefined;
  /** Lower bound of the commit index of this side. */
  readonly commitHint: LogIndex;
  readonly segments: number;
  /** Entries that the other side does not have or cannot read. */
  readonly only: readonly IndexRange[];
  /** Entries that fail their checksum here. */
  readonly damaged: readonly IndexRange[];
}

export interface Divergence {
  readonly index: LogIndex;
  readonly a: { readonly term: Term; readonly chain: ChainSum };
  readonly b: { readonly term: Term; readonly chain: ChainSum };
}

export interface Difference {
  readonly isLegal: boolean;
  readonly what: string;
}

export interface LogDiff {
  readonly groupId: GroupId;
  readonly a: DiffSide;
  readonly b: DiffSide;
  /** Number of equal entries. */
  readonly equal: number;
  readonly divergence: Divergence | undefined;
  readonly differences: readonly Difference[];
}

export async function diffLogs(a: Source, b: Source): Promise<LogDiff> {
  const [left, right] = [new Cursor(a), new Cursor(b)];
  const found = new Comparison();
  await Promise.all([left.next(), right.next()]);
  while (left.at !== undefined || right.at !== undefined) {
    const [leftIndex, rightIndex] = [left.at?.index ?? Infinity, right.at?.index ?? Infinity];
    if (leftIndex < rightIndex) left.takeAlone();
    else if (rightIndex < leftIndex) right.takeAlone();
    else found.compare(left.at!, right.at!);
    if (leftIndex <= rightIndex) await left.next();
    if (rightIndex <= leftIndex) await right.next();
  }
  const sides = { a: left.side(), b: right.side() };
  const { equal, divergence } = found;
  const differences = [
    ...found.differences,
    ...differencesOf(sides.a, sides.b, divergence),
    ...segmentDifferencesOf(a.log, b.log),
  ];
  return { groupId: a.log.groupId, ...sides, equal, divergence, differences };
}

/** One side: a log as inspectDirectory() reports it, and its disk. */
export interface Source {
  readonly disk: Disk;
  readonly log: LogReport;
}

/** Reads the intact entries of one side. */
class Cursor {
  readonly #source: Source;
  readonly #entries: AsyncGenerator<EntryHeader, void, undefined>;
  readonly #only: IndexRange[] = [];
  readonly #damaged: IndexRange[] = [];
  #stored: IndexRange | undefined;
  #commitHint: LogIndex;
  at: EntryHeader | undefined;

  constructor(source: Source) {
    this.#source = source;
    this.#commitHint = source.log.manifest?.commitHint ?? 0;
    this.#entries = this.#walk();
  }

  async next(): Promise<void> {
    const next = await this.#entries.next();
    this.at = next.done ? undefined : next.value;
    const { at } = this;
    if (at !== undefined) this.#stored = { first: this.#stored?.first ?? at.index, last: at.index };
  }

  /** The other side does not have this entry. */
  takeAlone(): void {
    const { index } = this.at!;
    const last = this.#only.at(-1);
    if (last?.last === index - 1) this.#only[this.#only.length - 1] = { first: last.first, last: index };
    else this.#only.push({ first: index, last: index });
  }

  side(): DiffSide {
    return {
      stored: this.#stored,
      commitHint: this.#commitHint,
      segments: this.#source.log.segments.length,
      only: this.#only,
      damaged: this.#damaged,
    };
  }

  async *#walk(): AsyncGenerator<EntryHeader, void, undefined> {
    const { disk, log } = this.#source;
    for (const segment of log.segments) {
      for await (const item of inspectSegment(disk, segment)) {
        if (item.kind === 'entry' || item.kind === 'journaled') yield item.header;
        if (item.kind === 'journaled') this.#commitHint = Math.max(this.#commitHint, item.commitHint);
        if (item.kind === 'frame') this.#commitHint = Math.max(this.#commitHint, item.frame.commitHint);
        if (item.kind === 'fault') this.#damaged.push({ first: item.before.index + 1, last: item.after.index });
      }
    }
  }
}

class Comparison {
  readonly differences: Difference[] = [];
  equal = 0;
  divergence: Divergence | undefined;

  compare(a: EntryHeader, b: EntryHeader): void {
    const isEqual = a.term === b.term && sameChain(a.chain, b.chain);
    if (isEqual && this.divergence === undefined) {
      this.equal++;
    } else if (this.divergence === undefined) {
      const { index } = a;
      this.divergence = { index, a: { term: a.term, chain: a.chain }, b: { term: b.term, chain: b.chain } };
      // A leader creates only one entry per index in its term.
      if (a.term === b.term) this.#illegal(`entry ${index} has term ${a.term} on both sides, with different content`);
    } else if (a.term === b.term && this.differences.length === 0) {
      const what = `entry ${a.index} has term ${a.term} on both sides, after entries that differ: one log was rewritten`;
      this.#illegal(what);
    }
  }

  #illegal(what: string): void {
    this.differences.push({ isLegal: false, what });
  }
}

function differencesOf(a: DiffSide, b: DiffSide, divergence: Divergence | undefined): Difference[] {
  const differences: Difference[] = [];
  const committed = Math.min(a.commitHint, b.commitHint);
  if (divergence !== undefined) {
    const { index } = divergence;
    const isLegal = index > committed;
    const what = isLegal
      ? `they differ from ${index} on; at most one side knows it committed, and the other's tail will be overwritten`
      : `they differ from ${index} on, although both know ${committed} committed: one of them lost or changed entries`;
    differences.push({ isLegal, what });
  }
  for (const [name, side, other] of [['A', a, b] as const, ['B', b, a] as const]) {
    for (const { first, last } of side.damaged) {
      differences.push({ isLegal: false, what: `entries ${first}..${last} are damaged on ${name}` });
    }
    for (const { first, last } of side.only) differences.push(differenceOf(name, { first, last }, other));
  }
  return differences;
}

function differenceOf(name: string, { first, last }: IndexRange, other: DiffSide): Difference {
  const range = `entries ${first}..${last} are only on ${name}`;
  if (other.stored === undefined) return { isLegal: true, what: `${range}: the other side stores none` };
  if (last < other.stored.first) return { isLegal: true, what: `${range}: the other side begins later` };
  if (first > other.stored.last) {
    const isLegal = other.commitHint < first;
    return {
      isLegal,
      what: isLegal ? `${range}: the other side ends before` : `${range}, and the other side lost them`,
    };
  }
  return { isLegal: false, what: `${range}: they are missing or damaged in the middle of the other side` };
}

function segmentDifferencesOf(a: LogReport, b: LogReport): Difference[] {
  const [inA, inB] = [boundariesOf(a), boundariesOf(b)];
  const isSame = inA.length === inB.length && inA.every((index, at) => index === inB[at]);
  return isSame ? [] : [{ isLegal: true, what: 'their segments begin at different indexes' }];
}

/** Where segments meet. The start of the first one depends on trimming. */
function boundariesOf(log: LogReport): LogIndex[] {
  return log.segments.slice(1).map((segment) => segment.before.index);
}
