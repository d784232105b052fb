/** The dialog that counts a range of records, and then saves it as NDJSON. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { Client, StartAt } from '../client/browser.ts';
import { closeDialog } from './dialog.tsx';
import { describeFilter, filterOf } from './filter.ts';
import { count, counted, partitionList } from './format.ts';
import { changed, lastOutcome } from './outcome.tsx';
import { ONCE, usePolled } from './query.ts';
import { entriesOfStream } from './record-feed.ts';
import type { Place } from './record-history.ts';
import { type Bound, offsetsIn, RangeReader, rangeOf } from './record-range.ts';
import { type Entry, ndjsonOf } from './record-text.ts';
import { save } from './save.ts';
import { noteError, textOf } from './session.ts';
import { isOffset, startOf } from './start-place.ts';
import { Alert } from './ui.tsx';

/** How many characters are collected before they become a blob, which a browser can move to its disk. */
const BLOB_CHARS = 4 * 1024 * 1024;
const RECORDS_AT_ONCE = 1_000;

interface ExportProps {
  readonly client: Client;
  readonly topic: string;
  readonly partition: number | 'all';
  /** The stream that the screen shows, or an empty string. */
  readonly stream: string;
  readonly filter: string;
  /** The records that the screen has loaded, oldest first. */
  readonly loaded: readonly Entry[];
  /** Where the screen's page begins. Undefined if it was not read backward. */
  readonly pageStart: readonly Place[] | undefined;
}

type Choice = 'loaded' | 'page' | 'all' | 'between';

/** A counted range. */
interface Selection {
  readonly total: number;
  /** Whether every counted offset has a record. */
  readonly isExact: boolean;
  /** Yields all its records, or throws. */
  readonly read: (signal: AbortSignal) => AsyncIterable<readonly Entry[]>;
}

export function RecordExport(props: ExportProps): JSX.Element {
  const { topic, partition, stream, filter, loaded, pageStart } = props;
  const titles: Partial<Record<Choice, string>> = {
    ...(loaded.length > 0 && { loaded: `The ${counted(loaded.length, 'loaded record')}` }),
    ...(pageStart && { page: 'From this page to the newest record' }),
    all: stream === '' ? `All records${partition === 'all' ? '' : ` of partition ${partition}`}` : 'The whole stream',
    ...(stream === '' && { between: 'Between two offsets or times' }),
  };
  const [choice, setChoice] = useState<Choice>('all');
  const [from, setFrom] = useState('');
  const [to, setTo] = useState('');
  const [done, setDone] = useState<number>();
  const [failure, setFailure] = useState<string>();
  const [closed] = useState(() => new AbortController());
  useEffect(() => () => closed.abort(), []);
  const { value: selection, problem } = usePolled(
    ['export', topic, partition, stream, choice, from, to],
    (signal) => select(props, choice, [from.trim(), to.trim()], signal),
    ONCE,
  );
  const [saved, setSaved] = useState<Selection>();
  const submit = async (event: Event): Promise<void> => {
    event.preventDefault();
    if (selection === undefined) return;
    setSaved(selection);
    setFailure(undefined);
    setDone(0);
    try {
      const { blobs, records } = await fileOf(selection, filter, setDone, closed.signal);
      save(`${topic}.ndjson`, blobs);
      lastOutcome.value = changed(`Saved ${counted(records, 'record')} as ${topic}.ndjson.`);
      closeDialog();
    } catch (error) {
      if (closed.signal.aborted) return;
      noteError(error);
      setFailure(`No file was saved. ${textOf(error)}`);
      setSaved(undefined);
    }
  };
  const input = (label: string, text: string, onText: (text: string) => void, placeholder: string): JSX.Element => (
    <label>
      {label}
      <input value={text} placeholder={placeholder} onInput={({ currentTarget }) => onText(currentTarget.value)} />
    </label>
  );
  return (
    <form onSubmit={submit}>
      <fieldset disabled={saved !== undefined}>
        <label>
          Range
          <select value={choice} onChange={({ currentTarget }) => setChoice(currentTarget.value as Choice)}>
            {Object.entries(titles).map(([value, title]) => (
              <option key={value} value={value}>
                {title}
              </option>
            ))}
          </select>
        </label>
        {choice === 'between' && input('First offset, or start time', from, setFrom, 'earliest')}
        {choice === 'between' && input('Last offset, or end time', to, setTo, 'latest')}
      </fieldset>
      {saved === undefined ? (
        <p role="status">
          {selection && `The range has ${amountOf(selection)}.`}
          {selection && filter.trim() !== '' && ` Only those matching ${describeFilter(filter)} are saved.`}
          {!selection && problem === undefined && 'Counting…'}
        </p>
      ) : (
        <p>
          <progress class="wide" aria-label="Saving" value={done} max={saved.total} />
          Read {count(done ?? 0)} of {amountOf(saved)}.
        </p>
      )}
      <Alert text={failure ?? problem} />
      <p class="buttons">
        <button type="submit" class="main" disabled={!selection?.total || saved !== undefined}>
          Save
        </button>
        <button type="button" onClick={closeDialog}>
          Cancel
        </button>
      </p>
    </form>
  );
}

function amountOf({ total, isExact }: Selection): string {
  return `${isExact || total === 0 ? '' : 'at most '}${counted(total, 'record')}`;
}

async function select(
  { client, topic: name, partition, stream, loaded, pageStart }: ExportProps,
  choice: Choice,
  texts: readonly [from: string, to: string],
  signal: AbortSignal,
): Promise<Selection> {
  const topic = client.topic(name);
  if (choice === 'loaded') {
    return {
      total: loaded.length,
      isExact: true,
      async *read() {
        yield loaded;
      },
    };
  }
  if (stream !== '') {
    const { records: total } = await topic.stream(stream).info();
    return { total, isExact: true, read: (signal) => entriesOfStream(topic, stream, { follow: false, signal }) };
  }
  const { partitions, compaction, streams } = await client.admin.describeTopic(name, { signal });
  const chosen = partitions.filter((one) => partition === 'all' || one.partition === partition);
  const ofPage: Bound = (at) => pageStart?.find((place) => place.partition === at)?.before;
  const bounds = choice === 'between' ? boundsOf(texts, chosen.length) : undefined;
  const range = await rangeOf(topic, chosen, bounds ?? [choice === 'page' ? ofPage : 'earliest', 'latest'], signal);
  expectWhole(range.failures);
  return {
    total: offsetsIn(range.spans),
    isExact: compaction == null && streams !== true,
    async *read(signal) {
      const reader = new RangeReader(topic, range);
      for (;;) {
        const records = await reader.next(RECORDS_AT_ONCE, signal);
        expectWhole(reader.failures);
        if (reader.isOvertaken) throw new Error('Retention has deleted records of the range. Choose a later start.');
        if (records.length === 0) return;
        yield records;
      }
    },
  };
}

function boundsOf([first, last]: readonly [string, string], partitions: number): readonly [StartAt, StartAt] {
  const from = startOf(first || 'earliest');
  const to = startOf(last || 'latest');
  if (partitions > 1 && (isOffset(from) || isOffset(to)))
    throw new Error('An offset belongs to one partition. Enter times, or choose a partition above the list first.');
  return [from, isOffset(to) ? { offset: to.offset + 1 } : to];
}

function expectWhole(failures: ReadonlyMap<number, string>): void {
  const [reason] = failures.values();
  if (reason !== undefined)
    throw new Error(`The records of ${partitionList([...failures.keys()])} cannot be read. ${reason}`);
}

async function fileOf(
  selection: Selection,
  filterText: string,
  onRead: (records: number) => void,
  signal: AbortSignal,
): Promise<{ readonly blobs: readonly Blob[]; readonly records: number }> {
  const filter = filterOf(filterText);
  const blobs: Blob[] = [];
  let text = '';
  let read = 0;
  let records = 0;
  const store = async (): Promise<void> => {
    const blob = new Blob([text]);
    text = '';
    // A browser without space for a blob says so only when the blob is read.
    await blob
      .slice(-1)
      .arrayBuffer()
      .catch((cause: unknown) => {
        throw new Error('The browser has no space for it. Choose a shorter range, or use logdrive consume.', { cause });
      });
    blobs.push(blob);
  };
  for await (const batch of selection.read(signal)) {
    for (const record of batch) {
      if (filter?.(record) === false) continue;
      text += `${ndjsonOf(record)}\n`;
      records += 1;
      if (text.length >= BLOB_CHARS) await store();
    }
    read += batch.length;
    onRead(read);
    signal.throwIfAborted();
  }
  await store();
  signal.throwIfAborted();
  return { blobs, records };
}
