/** What a format cannot express. Each gap quotes its item of the list in the manual, and allows no more than that. */
import { RECORD_BYTES_MAX } from '../../../src/protocol/index.ts';
import { type Content, EMPTY, sizeOf, type TopicKind } from './records.ts';

export interface Gap {
  /** The bold beginning of the item. */
  readonly quote: string;
  /** What is left of a record, if anything. An entrance is not tried with a record that this changes. */
  readonly leaves: (record: Content, topic: TopicKind) => Content | undefined;
}

export const LIST_OF_GAPS = { page: 'docs/limits/topics.md', heading: 'What a format cannot express' } as const;

const withoutNull = (record: Content): Content => ({ ...record, value: record.value ?? EMPTY });

const withoutNullHeaders = (record: Content): Content => ({
  ...record,
  headers: record.headers.map(({ name, value }) => ({ name, value: value ?? EMPTY })),
});

type GapName = 'headerNames' | 'onlyValue' | 'ownTime' | 'noNull' | 'listLimit' | 'mapping' | 'recordLimit';

export const GAPS: Readonly<Record<GapName, Gap>> = {
  headerNames: {
    quote: 'The name of a header is text.',
    leaves: (record) => ({
      ...record,
      headers: record.headers.map(({ name, value }) => ({ name: Buffer.from(name.toString()), value })),
    }),
  },
  onlyValue: {
    quote: 'A raw body or line is only a value.',
    leaves: (record) => ({ ...withoutNull(record), key: null, headers: [], timestamp: undefined }),
  },
  ownTime: {
    quote: 'Some calls set the timestamp themselves.',
    leaves: (record) => ({ ...record, timestamp: undefined }),
  },
  noNull: {
    quote: 'Stored schedules and the descriptions of jobs have no null.',
    leaves: (record) => withoutNullHeaders(withoutNull(record)),
  },
  listLimit: {
    quote: 'A list of jobs has at most 3 MiB.',
    leaves: (record) => (sizeOf(record) > 3 * 1024 * 1024 ? undefined : record),
  },
  mapping: {
    quote: 'In Python, headers are a mapping.',
    leaves: (record) => {
      const last = new Map(record.headers.map((one) => [`${one.name}`, one]));
      return withoutNullHeaders({ ...record, headers: [...last.values()] });
    },
  },
  recordLimit: {
    quote: 'A copy that a client appends must fit `limits.recordBytesMax`.',
    leaves: (record) => (sizeOf(record) > RECORD_BYTES_MAX ? undefined : record),
  },
};

export function leftOf(record: Content, gaps: readonly Gap[], topic: TopicKind): Content | undefined {
  return gaps.reduce<Content | undefined>((left, gap) => left && gap.leaves(left, topic), record);
}
