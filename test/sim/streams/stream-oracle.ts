/**
 * Compares what clients of streams see with the committed records.
 *
 * - An append with a version counts only if its stream has that version. A refusal names a state that the stream had
 *   during the call.
 * - Nothing follows the end of a closed stream but its deletion.
 * - A reader gets each record of its stream once and in order, none of others, and nothing that was deleted before.
 * - `retention.trimDeleted` trims no live record, and not the place where a trimmed stream begins.
 */
import { MARKS } from '../../../src/partition/streams/index-range.ts';
import type { ListedStream, LogError } from '../../../src/protocol/index.ts';
import { followCommitted, type LoggedRecord, type LoggedRecords } from '../invariants/logged-records.ts';
import { type Invariant, Violation } from '../invariants/view.ts';

/** A stream behind one of its records. */
interface State {
  /** Undefined: there is none. */
  readonly version: number | undefined;
  readonly isClosed: boolean;
  /** The record that last deleted it. */
  readonly deletedAt: number;
  /** The first offset that trims have left. */
  readonly first: number;
}

interface Story {
  /** The group that holds its records. */
  group: number;
  readonly records: LoggedRecord[];
  /** Before the first record, and behind each one. */
  readonly states: State[];
}

const NONE: State = { version: undefined, isClosed: false, deletedAt: -1, first: 0 };

/** A request in progress: the stream had one of its states from `since` on. */
export interface StreamCall {
  readonly stream: string;
  readonly since: number;
}

export interface SeenRecord {
  readonly offset: number;
  readonly value: string | undefined;
}

export type Version = number | 'new';

export class StreamOracle {
  readonly #stories = new Map<string, Story>();
  /** The highest log start of any replica, by group. */
  readonly #logStarts = new Map<number, number>();
  /** The offset of each committed value. */
  readonly #offsets = new Map<string, number>();
  /** The versions that appends in progress demand, by their first value. */
  readonly #wanted = new Map<string, Version>();
  readonly #refused = new Set<string>();
  readonly invariant: Invariant;
  /** Whether the topic gets `retention.trimDeleted`. Nothing else trims it then. */
  trimsDeleted = false;

  /** @param isOfTopic Whether a Raft group is one of the topic. */
  constructor(logged: LoggedRecords, isOfTopic: (group: number) => boolean) {
    this.invariant = {
      committed: followCommitted(logged, isOfTopic, (group, record) => this.#follow(group, record)),
      applied: ({ id }, _, { logStart }) => {
        if (logStart <= (this.#logStarts.get(id) ?? 0)) return;
        this.#logStarts.set(id, logStart);
        if (this.trimsDeleted) this.#checkTrim(id, logStart);
      },
    };
  }

  // What is committed.

  #follow(group: number, record: LoggedRecord): void {
    const { key: stream, offset, mark, value } = record;
    if (stream === undefined) return;
    const story = this.#storyOf(stream);
    story.group = group;
    const { records, states } = story;
    const before = states.at(-1)!;
    const what = `${stream} gets ${value === '' ? 'a marker' : value} at ${offset}`;
    const mustRest = before.isClosed && !this.#isAt(stream, before, 'new');
    if (mark >= MARKS.trim) {
      records.push(record);
      states.push({ ...before, first: Math.max(before.first, record.first!) });
      return;
    }
    if (mustRest && mark !== MARKS.delete) throw new Violation(`${what}, and was closed at ${before.version}`);
    if (before.version === undefined && mark === MARKS.close) throw new Violation(`${what}, and has nothing to close`);
    if (mark === MARKS.none) this.#check(what, stream, value, before);
    const isDeleted = mark === MARKS.delete;
    records.push(record);
    states.push({
      version: isDeleted ? undefined : offset,
      isClosed: mark === MARKS.close,
      deletedAt: isDeleted ? offset : before.deletedAt,
      first: before.first,
    });
    if (mark === MARKS.none) this.#offsets.set(value, offset);
  }

  #check(what: string, stream: string, value: string, before: State): void {
    if (this.#offsets.has(value)) throw new Violation(`${what}, and has it at ${this.#offsets.get(value)} already`);
    if (this.#refused.has(value)) throw new Violation(`${what}, which was refused`);
    const wanted = this.#wanted.get(value);
    if (wanted === undefined || this.#isAt(stream, before, wanted)) return;
    throw new Violation(`${what} for version ${wanted}, and had version ${before.version}`);
  }

  #checkTrim(group: number, logStart: number): void {
    for (const [stream, story] of this.#stories) {
      const { version, deletedAt, first } = story.states.at(-1)!;
      if (story.group !== group || version === undefined) continue;
      const needed = first > deletedAt + 1 ? first : story.records.find(({ offset }) => offset > deletedAt)!.offset;
      if (needed < logStart)
        throw new Violation(`the log is trimmed to ${logStart}, and ${stream} begins at ${needed}`);
    }
  }

  /** A stream whose records were all trimmed is new again. */
  #isAt(stream: string, { version }: State, wanted: Version | undefined): boolean {
    const actual = wanted === 'new' ? undefined : wanted;
    return version === actual || (actual === undefined && version! < this.#logStartOf(stream));
  }

  #storyOf(stream: string): Story {
    let story = this.#stories.get(stream);
    if (story === undefined) {
      story = { group: 0, records: [], states: [NONE] };
      this.#stories.set(stream, story);
    }
    return story;
  }

  #logStartOf(stream: string): number {
    return this.#logStarts.get(this.#storyOf(stream).group) ?? 0;
  }

  /** Where a reader begins now. */
  #firstOf(stream: string): number {
    return Math.max(this.#logStartOf(stream), this.#storyOf(stream).states.at(-1)!.first);
  }

  // What clients do.

  begin(stream: string): StreamCall {
    return { stream, since: this.#storyOf(stream).states.length - 1 };
  }

  appending([first]: readonly string[], wanted: Version | undefined): void {
    if (wanted !== undefined) this.#wanted.set(first!, wanted);
  }

  /** @param last The offset of the last value. */
  appended({ stream }: StreamCall, values: readonly string[], last: number | undefined): void {
    for (const [at, value] of values.entries()) {
      const offset = this.#offsets.get(value);
      const due = last === undefined ? offset : last - values.length + 1 + at;
      if (offset === undefined || offset !== due) {
        throw new Violation(`${value} was acknowledged at ${due} of ${stream}, and is at ${offset}`);
      }
    }
  }

  /** The append failed, and its error says that nothing was appended. */
  refused(call: StreamCall, values: readonly string[], wanted: Version | undefined, { code, details }: LogError): void {
    for (const value of values) {
      this.#refused.add(value);
      if (this.#offsets.has(value)) throw new Violation(`${value} was refused with ${code}, and is in ${call.stream}`);
    }
    if (code === 'CLOSED_STREAM') this.#expect(call, 'closed', ({ isClosed }) => isClosed);
    if (code !== 'VERSION_CONFLICT') return;
    const { version } = details;
    if (version === (wanted === 'new' ? undefined : wanted)) throw new Violation(`${wanted} was refused for itself`);
    const what = `at version ${version}, when ${wanted} was wanted`;
    this.#expect(call, what, (state) => this.#isAt(call.stream, state, version ?? 'new'));
  }

  closed(call: StreamCall): void {
    this.#expect(call, 'closed', ({ isClosed }) => isClosed);
  }

  /** Its deletion was confirmed, or there was no such stream. */
  gone(call: StreamCall): void {
    this.#expect(call, 'gone', (state) => this.#isAt(call.stream, state, 'new'));
  }

  described(call: StreamCall, info: { readonly version: number; readonly isClosed: boolean }): void {
    const what = `at version ${info.version}${info.isClosed ? ' and closed' : ''}`;
    this.#expect(call, what, ({ version, isClosed }) => version === info.version && isClosed === info.isClosed);
  }

  #expect({ stream, since }: StreamCall, what: string, isRight: (state: State) => boolean): void {
    const states = this.#storyOf(stream).states.slice(since);
    if (states.some(isRight)) return;
    throw new Violation(`${stream} was ${what}, and during the call it was ${JSON.stringify(states)}`);
  }

  // What readers see.

  /** @param after What the reader got before; undefined: it reads from the start. */
  saw(stream: string, after: number | undefined, { offset, value }: SeenRecord): void {
    const { records, states } = this.#storyOf(stream);
    const what = `a reader of ${stream} gets ${value} at ${offset}`;
    const at = records.findIndex((record) => record.offset === offset);
    if (records[at]?.value !== value) throw new Violation(`${what}, where ${records[at]?.value} is`);
    if (offset <= (after ?? -1)) throw new Violation(`${what}, after ${after}`);
    const from = Math.max(after ?? this.#firstOf(stream) - 1, states[at]!.deletedAt);
    const missed = records.slice(0, at).find((record) => record.mark === MARKS.none && record.offset > from);
    if (missed !== undefined) throw new Violation(`${what}, and after ${after} never got ${missed.offset}`);
  }

  /** The reader got everything that was there when the call began, and nothing that was deleted then. */
  sawAll({ stream, since }: StreamCall, after: number | undefined, seen: readonly SeenRecord[]): void {
    const { records, states } = this.#storyOf(stream);
    const { deletedAt, first } = states[since]!;
    const old = seen.find(({ offset }) => offset <= deletedAt || offset < first);
    if (old !== undefined)
      throw new Violation(`${old.offset} of ${stream} was read, deleted at ${deletedAt}, trimmed below ${first}`);
    const last = seen.at(-1)?.offset ?? after ?? this.#firstOf(stream) - 1;
    const from = Math.max(last, states.at(-1)!.deletedAt);
    const missed = records.slice(0, since).find(({ mark, offset }) => mark === MARKS.none && offset > from);
    if (missed !== undefined) throw new Violation(`${stream} was read to its end at ${last}, before ${missed.offset}`);
  }

  /**
   * One read of a replica: all records of the stream from `from` up to `next`, markers included. Those that were
   * deleted below `tail` are not there, nor the deletion of a stream that was made again.
   */
  sawRange(stream: string, seen: readonly SeenRecord[], range: { from: number; next: number; tail: number }): void {
    const { records } = this.#storyOf(stream);
    const { from, next, tail } = range;
    const isIn = ({ offset }: SeenRecord): boolean => offset >= from && offset < next;
    const deletions = records.filter(({ mark }) => mark === MARKS.delete).map(({ offset }) => offset);
    const { first } = this.#storyOf(stream).states.at(-1)!;
    const got = new Map(seen.filter(isIn).map(({ offset, value }) => [offset, value]));
    for (const record of records.filter((each) => isIn(each) && each.mark !== MARKS.trim)) {
      const where = `${record.offset} of ${stream}, read from ${from} to ${next} below ${tail}`;
      const isDeleted = deletions.some((offset) => offset > record.offset && offset < tail);
      const mayMiss = record.offset < first || deletions.some((offset) => offset >= record.offset);
      if (!got.has(record.offset) && !mayMiss) throw new Violation(`${where}, is missing`);
      if (got.has(record.offset) && isDeleted) throw new Violation(`${where}, was deleted`);
      if (got.has(record.offset) && got.get(record.offset) !== record.value) throw new Violation(`${where}, differs`);
      got.delete(record.offset);
    }
    const [other] = got;
    if (other !== undefined) throw new Violation(`a read of ${stream} has ${other}, which is none of its records`);
  }

  /** Whether a reader that has got this record has got everything. */
  isAtEnd(stream: string, after: number | undefined): boolean {
    const { records, states } = this.#storyOf(stream);
    const from = Math.max(after ?? this.#firstOf(stream) - 1, states.at(-1)!.deletedAt);
    return records.every(({ mark, offset }) => mark !== MARKS.none || offset <= from);
  }

  /** The list of all streams, when nothing changes any more. */
  listed(streams: readonly ListedStream[]): void {
    const show = (stream: string, { version, isClosed }: Pick<State, 'version' | 'isClosed'>): string =>
      `${stream} at ${version}${isClosed ? ' closed' : ''}`;
    const due = [...this.#stories].flatMap(([stream, { states }]) => {
      const state = states.at(-1)!;
      return this.#isAt(stream, state, 'new') ? [] : [show(stream, state)];
    });
    const got = new Set(streams.map((each) => show(each.stream, each)));
    const missing = due.filter((each) => !got.has(each));
    if (missing.length > 0) throw new Violation(`the list of streams lacks ${missing}: ${[...got]}`);
  }
}
