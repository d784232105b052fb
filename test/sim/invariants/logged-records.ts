/** The records of all batches that replicas have appended, with their streams, also after a log was cut or trimmed. */
import { plainOf } from '../../../src/partition/compressed-entries.ts';
import { MARKS, type Mark } from '../../../src/partition/streams/index-range.ts';
import { decodeRecords, firstLeftBy, markerOf, type RecordHeader } from '../../../src/protocol/index.ts';
import type { GroupView, Invariant } from './view.ts';

export interface LoggedRecord {
  readonly offset: number;
  readonly key: string | undefined;
  readonly value: string;
  readonly headers: readonly RecordHeader[];
  readonly mark: Mark;
  /** For a trim, the first offset that it keeps. */
  readonly first?: number;
}

/** Index and term are combined in one number. */
const TERMS = 2 ** 20;
const TEXT = new TextDecoder();
const NONE: readonly LoggedRecord[] = [];

export class LoggedRecords {
  /** By group and entry. */
  readonly #entries = new Map<number, Map<number, readonly LoggedRecord[]>>();
  readonly invariant: Invariant = {
    appended: ({ id }, _, entries) => {
      const known = this.#entries.get(id) ?? new Map<number, readonly LoggedRecord[]>();
      this.#entries.set(id, known);
      for (const { header, payload } of entries) {
        const key = header.index * TERMS + header.term;
        // A gap in a copy is a batch entry without a payload.
        if (header.kind === 'batch' && payload.length > 0 && !known.has(key)) {
          known.set(key, recordsOf(plainOf({ header, payload })));
        }
      }
    },
  };

  /** None for an entry without records. */
  of(group: number, index: number, term: number): readonly LoggedRecord[] {
    return this.#entries.get(group)?.get(index * TERMS + term) ?? NONE;
  }
}

/** Calls `onRecord` for each record that is committed in some of the groups, in order. */
export function followCommitted(
  logged: LoggedRecords,
  isWanted: (group: number) => boolean,
  onRecord: (group: number, record: LoggedRecord) => void,
): (group: GroupView) => void {
  /** Up to which entry, by group. */
  const followed = new Map<number, number>();
  const wanted = new Map<number, boolean>();
  return ({ id, commit, committedTerms }) => {
    for (let index = (followed.get(id) ?? 0) + 1; index <= commit; index += 1) {
      const records = logged.of(id, index, committedTerms.get(index) ?? 0);
      if (records.length === 0) continue;
      const isOwn = wanted.get(id) ?? isWanted(id);
      wanted.set(id, isOwn);
      if (isOwn) for (const record of records) onRecord(id, record);
    }
    followed.set(id, commit);
  };
}

function recordsOf(batch: Uint8Array): readonly LoggedRecord[] {
  return decodeRecords(batch).map((record) => {
    const marker = markerOf(record);
    const mark = marker === undefined ? MARKS.none : (MARKS[marker as keyof typeof MARKS] ?? MARKS.other);
    const { offset, key, value, headers } = record;
    const first = mark >= MARKS.trim ? { first: firstLeftBy(record) } : {};
    return { offset, key: key && TEXT.decode(key), value: TEXT.decode(value), headers, mark, ...first };
  });
}
