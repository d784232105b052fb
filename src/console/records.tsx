/** The Records tab of a topic: a live list or a search across partitions, beside the selected record. */
import type { JSX } from 'preact';
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { type Client, LogError, type TopicInfo } from '../client/browser.ts';
import { openDialog } from './dialog.tsx';
import { describeFilter, filterOf } from './filter.ts';
import { count, counted, partitionList, timeOrDate, zonedTime } from './format.ts';
import { useKeys } from './keys.ts';
import { usePolled } from './query.ts';
import { RecordExport } from './record-export.tsx';
import { RecordFeed, type Turn } from './record-feed.ts';
import { hasRecords, PAGE_RECORDS, type Place, placeAfter, placeAtTail } from './record-history.ts';
import type { Entry } from './record-text.ts';
import { Preview, RecordView } from './record-view.tsx';
import { may } from './rights.ts';
import { replaceQuery, route } from './route.ts';
import { type Session, textOf } from './session.ts';
import { isOffsetText, shareable, startOf, typed } from './start-place.ts';
import { Alert } from './ui.tsx';

const ROWS = PAGE_RECORDS;
const ALL = 'all';
const AT_TAIL = ['', 'last', 'latest'];
const STREAM_AGAIN_MS = 5_000;
const STARTS = { last: 'newest', earliest: 'beginning', latest: 'new records', place: 'offset or time' };

export function Records({ client, caller, topic }: Session & { topic: TopicInfo }): JSX.Element {
  const { query } = route.value;
  const stream = query.get('stream') ?? '';
  const linked = query.get('from') ?? '';
  // An offset of one partition would hide records of the others.
  const from = query.get('partition') === ALL && isOffsetText(linked) ? 'earliest' : linked;
  const streamState = useStreamState(client, topic.name, stream);
  // A link with a fixed start and no partition means partition 0.
  const isAll = AT_TAIL.includes(from) && stream === '' && topic.partitions.length > 1;
  const partition = query.get('partition') ?? (isAll ? ALL : '0');
  const given: Given = { partition, from, filter: query.get('filter') ?? '', stream };
  const change = (changed: Partial<Given>): void => replaceQuery({ ...given, ...changed });
  /** Counts the searches and retries, so that repeating one starts it again. */
  const [run, setRun] = useState(0);
  const search = (filter: string): void => {
    change({ filter, partition: ALL, from: AT_TAIL.includes(from) || isOffsetText(from) ? 'earliest' : from });
    setRun(run + 1);
  };
  // The records of a deleted stream leave the screen.
  const view = [topic.id, topic.partitions.length, run, streamState === 'deleted', ...Object.values(given)].join('\n');
  /** The page that the user has turned to. Another view begins at its newest page. */
  const [turned, setTurned] = useState<{ readonly view: string; readonly turn: Turn | undefined }>();
  if (turned !== undefined && turned.view !== view) setTurned(undefined);
  const turn = turned?.view === view ? turned.turn : undefined;
  const chosen = topic.partitions.filter((one) => partition === ALL || one.partition === Number(partition));
  // If the partition does not exist, a subscription says so.
  const isBackward = (from === '' || from === 'last') && chosen.length > 0;
  const opened = useMemo(() => open(), [client, view, turn]);
  useEffect(() => () => opened.feed?.close(), [opened]);
  // The newest page is read again when a partition that it had to omit has a leader.
  useEffect(() => {
    const omitted = opened.feed?.state.value.page?.older.filter(({ before }) => before === undefined) ?? [];
    const isBack = omitted.some((place) => topic.partitions[place.partition]?.state === 'ok');
    if (isBack && turn === undefined) setRun(run + 1);
  }, [topic]);
  function open(): { readonly feed?: RecordFeed; readonly problem?: string } {
    try {
      const feed = new RecordFeed(client, {
        topic: topic.name,
        partition: partition === ALL ? ALL : Number(partition),
        from: startOf(from),
        filter: filterOf(given.filter),
        stream: stream || undefined,
        turn: isBackward ? (turn ?? { to: 'newest', places: chosen.map(placeAtTail) }) : undefined,
      });
      return { feed };
    } catch (error) {
      return { problem: textOf(error) };
    }
  }
  const { earliest = 0 } = topic.partitions[Number(given.partition)] ?? {};
  const leaderless = stream === '' ? chosen.filter(({ leader }) => leader == null).map((one) => one.partition) : [];
  return (
    <>
      <Controls
        given={given}
        partitions={topic.partitions.length}
        mayReadAll={may(caller, 'read', topic.name)}
        change={change}
        search={search}
        feed={opened.feed}
        streamState={streamState}
      />
      <Alert text={opened.problem} />
      {/^\d+$/.test(given.from) && Number(given.from) < earliest && (
        <p class="quiet">Records before offset {count(earliest)} are no longer retained.</p>
      )}
      {opened.feed && (
        <>
          <Status feed={opened.feed} given={given} />
          <Gaps feed={opened.feed} leaderless={leaderless} retry={() => setRun(run + 1)} />
          <Feed
            key={view}
            feed={opened.feed}
            stream={given.stream}
            hasPartitions={given.partition === ALL}
            turn={turn}
            onTurn={(next) => setTurned({ view, turn: next })}
            onSave={(loaded, pageStart) =>
              openDialog(
                'Save as NDJSON',
                <RecordExport
                  client={client}
                  topic={topic.name}
                  partition={partition === ALL ? ALL : Number(partition)}
                  stream={stream}
                  filter={given.filter}
                  loaded={loaded}
                  pageStart={pageStart}
                />,
              )
            }
          />
        </>
      )}
    </>
  );
}

const STREAM_NOTES = {
  closed: 'This stream is closed.',
  deleted: 'This stream was deleted.',
  missing: 'No stream has this name.',
  unknown: 'The state of this stream is unknown.',
};

type StreamState = keyof typeof STREAM_NOTES | 'open';

/** Undefined while the state loads. Without a stream, the records of the topic count as open. */
function useStreamState(client: Client, topic: string, stream: string): StreamState | undefined {
  const { value, problem } = usePolled(
    ['stream state', topic, stream],
    async (): Promise<StreamState> => {
      if (stream === '') return 'open';
      try {
        const { isDeleted, isClosed } = await client.topic(topic).stream(stream).info();
        return isDeleted ? 'deleted' : isClosed ? 'closed' : 'open';
      } catch (error) {
        if (LogError.is(error) && error.code === 'NOT_FOUND') return 'missing';
        throw error;
      }
    },
    STREAM_AGAIN_MS,
  );
  return problem === undefined ? value : 'unknown';
}

interface Given {
  readonly partition: string;
  readonly from: string;
  readonly filter: string;
  readonly stream: string;
}

interface ControlsProps {
  readonly given: Given;
  readonly partitions: number;
  /** Whether the caller may read the whole topic, and not only some streams. */
  readonly mayReadAll: boolean;
  readonly change: (changed: Partial<Given>) => void;
  readonly search: (filter: string) => void;
  readonly feed: RecordFeed | undefined;
  readonly streamState: StreamState | undefined;
}

function Controls({ given, partitions, mayReadAll, change, search, feed, streamState }: ControlsProps): JSX.Element {
  const { from, stream } = given;
  const [start, setStart] = useState('');
  const [place, setPlace] = useState('');
  const [filter, setFilter] = useState('');
  // The inputs follow the route, which links and the back button also change.
  useLayoutEffect(() => {
    setStart(from === '' ? 'last' : from in STARTS ? from : 'place');
    setPlace(from in STARTS ? '' : typed(from));
  }, [from]);
  useLayoutEffect(() => setFilter(given.filter), [given.filter]);
  const askPlace = (): void => {
    setStart('place');
    // The input exists only after the next render.
    requestAnimationFrame(() => document.querySelector<HTMLInputElement>('#place')?.focus());
  };
  const goToPlace = (): void => {
    // An offset belongs to one partition.
    const needsPartition = given.partition === ALL && isOffsetText(place.trim());
    change({ from: shareable(place.trim()), ...(needsPartition && { partition: '0' }) });
  };
  const isPaused = feed?.isPaused.value === true;
  useKeys([
    { key: 'g', what: 'go to an offset or a time', run: askPlace },
    { key: ' ', what: 'pause or resume', run: () => feed?.pause(!isPaused) },
  ]);
  return (
    <form
      class="controls"
      onSubmit={(event) => {
        event.preventDefault();
        change({ filter });
      }}
    >
      {stream !== '' && (
        <span>
          Stream <strong>{stream}</strong>{' '}
          {mayReadAll && (
            <button type="button" onClick={() => change({ stream: '', from: '', partition: '' })}>
              All records
            </button>
          )}
        </span>
      )}
      {stream === '' && (
        <>
          <label>
            Partition
            <select
              value={given.partition}
              onChange={({ currentTarget }) => change({ partition: currentTarget.value })}
            >
              <option>{ALL}</option>
              {[...Array(partitions).keys()].map((partition) => (
                <option key={partition}>{partition}</option>
              ))}
            </select>
          </label>
          <label>
            From
            <select
              value={start}
              onChange={({ currentTarget: { value } }) => {
                if (value === 'place') askPlace();
                else {
                  setStart(value);
                  change({ from: value });
                }
              }}
            >
              {Object.entries(STARTS).map(([value, title]) => (
                <option key={value} value={value}>
                  {title}
                </option>
              ))}
            </select>
          </label>
          {start === 'place' && (
            <label>
              Offset or time
              <input
                id="place"
                size={16}
                placeholder="2026-12-21 14:00"
                value={place}
                onInput={({ currentTarget }) => setPlace(currentTarget.value)}
                onChange={goToPlace}
              />
            </label>
          )}
        </>
      )}
      <label>
        Filter
        <input
          value={filter}
          placeholder="text, or status = failed"
          onInput={({ currentTarget }) => setFilter(currentTarget.value)}
          onChange={() => change({ filter })}
        />
      </label>
      {stream === '' && (
        <button type="button" onClick={() => search(filter)}>
          Search all partitions
        </button>
      )}
      {streamState !== undefined && streamState !== 'open' && (
        <strong role="status">{STREAM_NOTES[streamState]}</strong>
      )}
      {feed?.isLive && (streamState === 'open' || isPaused) && (
        <button
          type="button"
          aria-pressed={!isPaused}
          class={isPaused ? '' : 'live'}
          onClick={() => feed.pause(!isPaused)}
        >
          <span aria-hidden="true">{isPaused ? '‖' : '●'} </span>
          {isPaused ? 'Paused' : 'Live'}
        </button>
      )}
    </form>
  );
}

/** Says what has been read and how the filter was interpreted. A search also gets a progress bar and a Stop button. */
function Status({ feed, given: { filter, from } }: { feed: RecordFeed; given: Given }): JSX.Element {
  const { records, read, matching, isFull, problem, progress } = feed.state.value;
  const isPaused = feed.isPaused.value;
  const isUnfinished = progress?.isDone === false && problem === undefined;
  const total = read + (progress?.remaining ?? 0);
  let scope = `Read ${counted(read, 'record')}`;
  if (progress?.isDone) scope = `Searched ${progress.failures.size === 0 ? 'all ' : ''}${counted(read, 'record')}`;
  else if (progress)
    scope = `${isUnfinished && !isPaused ? 'Searched' : 'Stopped after'} ${count(read)} of about ${counted(total, 'record')}`;
  if (progress && from !== 'earliest') scope += ` since ${typed(from)}`;
  return (
    <>
      {isUnfinished && (
        <p class="search">
          <progress aria-label="Search progress" value={read} max={Math.max(1, total)} />
          <button type="button" onClick={() => feed.pause(!isPaused)}>
            {isPaused ? 'Continue' : 'Stop'}
          </button>
        </p>
      )}
      <p class="quiet">
        {scope}, {count(matching)} matching{filter.trim() !== '' && ` ${describeFilter(filter)}`}.
        {matching > records.length && ` The last ${count(records.length)} are kept.`}
        {isFull && ' The buffer is full: continuing discards the first records.'}
      </p>
      <Alert text={problem} />
    </>
  );
}

interface GapsProps {
  readonly feed: RecordFeed;
  readonly leaderless: readonly number[];
  readonly retry: () => void;
}

/** Says which records the list may lack. */
function Gaps({ feed, leaderless, retry }: GapsProps): JSX.Element {
  const { page, progress } = feed.state.value;
  const failures = (page ?? progress)?.failures ?? new Map<number, string>();
  const stale = leaderless.filter((partition) => !failures.has(partition));
  const [reason] = failures.values();
  return (
    <>
      {reason !== undefined && (
        <Alert text={`The list lacks records of ${partitionList([...failures.keys()])}. ${reason}`}>
          <button type="button" onClick={retry}>
            Try again
          </button>
        </Alert>
      )}
      {stale.length > 0 && (
        <Alert text={`There is no leader for ${partitionList(stale)}, so the newest records may be missing.`} />
      )}
      {page?.isPartial && (
        <p class="quiet">
          This page has reached its size limit, so it may lack newer records of some partitions. They follow on the
          older pages.
        </p>
      )}
    </>
  );
}

interface FeedProps {
  readonly feed: RecordFeed;
  readonly stream: string;
  /** Whether the records come from several partitions. */
  readonly hasPartitions: boolean;
  /** Undefined on the newest page. */
  readonly turn: Turn | undefined;
  readonly onTurn: (turn: Turn | undefined) => void;
  readonly onSave: (loaded: readonly Entry[], pageStart: readonly Place[] | undefined) => void;
}

function Feed({ feed, stream, hasPartitions, turn, onTurn, onSave }: FeedProps): JSX.Element {
  const { records: inOrder, page, newer, isLoading } = feed.state.value;
  // A page that reaches the tail gives way to the live list, which has all its records.
  useLayoutEffect(() => {
    if (turn !== undefined && page !== undefined && newer === undefined) onTurn(undefined);
  }, [page]);
  // The list starts at the position where reading began, or else at the newest record.
  const records = useMemo(() => (feed.isOnward ? inOrder : inOrder.toReversed()), [inOrder]);
  const [chosen, setChosen] = useState<Entry>();
  /** The record at the top of the table, which stays there while others arrive. Undefined on the first page. */
  const [top, setTop] = useState<Entry>();
  const current = chosen ?? records[0];
  const row = useRef<HTMLTableRowElement>(null);
  // The first record stays selected while others arrive.
  useLayoutEffect(() => {
    if (chosen === undefined) setChosen(current);
  });
  useLayoutEffect(() => () => setChosen(undefined), [feed]);
  const panel = useRef<HTMLDivElement>(null);
  const choose = (record: Entry): void => {
    setChosen(record);
    // On a phone, the record is below the list.
    requestAnimationFrame(() => {
      if (panel.current!.offsetTop > list.current!.offsetTop) panel.current!.scrollIntoView({ block: 'nearest' });
    });
  };
  const list = useRef<HTMLElement>(null);
  useLayoutEffect(() => {
    list.current?.scrollTo(0, 0);
  }, [top]);
  const first = top === undefined ? 0 : Math.max(0, records.indexOf(top));
  const turnTo = (at: number): void => setTop(at <= 0 ? undefined : records[at]);
  const move = (by: number): void => {
    const at = current === undefined ? -1 : records.indexOf(current);
    const next = Math.min(records.length - 1, Math.max(0, at + by));
    setChosen(records[next]);
    if (next < first || next >= first + ROWS) turnTo(ROWS * Math.floor(next / ROWS));
    requestAnimationFrame(() => row.current?.scrollIntoView({ block: 'nearest' }));
  };
  useKeys([
    { key: 'j', what: 'next record', run: () => move(1) },
    { key: 'k', what: 'previous record', run: () => move(-1) },
  ]);
  const shown = records.slice(first, first + ROWS);
  const previous = first > 0 ? () => turnTo(first - ROWS) : newer && (() => onTurn({ to: 'newer', places: newer }));
  const pageStart = (): readonly Place[] | undefined =>
    page?.older.map((place) => {
      const below = records.find(({ partition }, at) => at >= first + ROWS && partition === place.partition);
      return below === undefined ? place : placeAfter(place, below);
    });
  const older = page?.older.some(hasRecords) ? () => onTurn({ to: 'older', places: page.older }) : undefined;
  const next = first + ROWS < records.length ? () => turnTo(first + ROWS) : older;
  return (
    <div class="split">
      <div class="card table">
        <section class="scroll records" aria-label="Records" tabIndex={0} ref={list}>
          <table>
            <thead>
              <tr>
                <th scope="col">{hasPartitions ? 'Partition/offset' : 'Offset'}</th>
                <th scope="col">Time</th>
                <th scope="col">Key</th>
                <th scope="col">Value</th>
              </tr>
            </thead>
            <tbody>
              {shown.map((record) => {
                const isCurrent = record === current;
                return (
                  <tr
                    key={`${record.partition}/${record.offset}`}
                    class={isCurrent ? 'chosen' : ''}
                    ref={isCurrent ? row : null}
                    onClick={() => choose(record)}
                  >
                    <td>
                      <button type="button" class="plain" tabIndex={isCurrent ? 0 : -1}>
                        {hasPartitions ? `${record.partition}/${record.offset}` : record.offset}
                      </button>
                    </td>
                    <td title={zonedTime(record.timestamp)}>{timeOrDate(record.timestamp)}</td>
                    <td>
                      <Preview bytes={record.key} />
                    </td>
                    <td>
                      <Preview bytes={record.value} isNull={record.isNull} />
                    </td>
                  </tr>
                );
              })}
            </tbody>
          </table>
        </section>
        {records.length === 0 && <p class="quiet">{isLoading ? 'Loading…' : 'No records to show.'}</p>}
        <p class="buttons">
          <button type="button" disabled={previous === undefined} onClick={previous}>
            {feed.isOnward ? 'Previous' : 'Newer'}
          </button>
          <button type="button" disabled={next === undefined} onClick={next}>
            {feed.isOnward ? 'Next' : 'Older'}
          </button>
          {turn !== undefined && (
            <button type="button" onClick={() => onTurn(undefined)}>
              Newest
            </button>
          )}
          <button type="button" onClick={() => onSave(inOrder, pageStart())}>
            Save as NDJSON
          </button>
        </p>
      </div>
      <div ref={panel}>
        {current && <RecordView key={`${current.partition} ${current.offset}`} record={current} stream={stream} />}
      </div>
    </div>
  );
}
