/** The Records tab of a topic: a live list or a search across partitions, beside the selected record. */
import type { JSX } from 'preact';
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import type { TopicInfo } from '../client/browser.ts';
import { describeFilter, filterOf } from './filter.ts';
import { count, counted, partitionList, timeOrDate, zonedTime } from './format.ts';
import { useKeys } from './keys.ts';
import { RecordFeed } from './record-feed.ts';
import { hasRecords, PAGE_RECORDS, type Place, placeAtTail } from './record-history.ts';
import { type Entry, ndjsonOf } from './record-text.ts';
import { Preview, RecordView } from './record-view.tsx';
import { may } from './rights.ts';
import { replaceQuery, route } from './route.ts';
import { save } from './save.ts';
import { type Session, textOf } from './session.ts';
import { shareable, startOf, typed } from './start-place.ts';
import { Alert } from './ui.tsx';

const ROWS = PAGE_RECORDS;
const ALL = 'all';
const AT_TAIL = ['', 'last', 'latest'];
const STARTS = { last: 'newest', earliest: 'beginning', latest: 'new records', place: 'offset or time' };

export function Records({ client, caller, topic }: Session & { topic: TopicInfo }): JSX.Element {
  const { query } = route.value;
  const [from, stream] = [query.get('from') ?? '', query.get('stream') ?? ''];
  // A link with a fixed start and no partition means partition 0.
  const isAll = AT_TAIL.includes(from) && stream === '' && topic.partitions.length > 1;
  const partition = query.get('partition') ?? (isAll ? ALL : '0');
  const given: Given = { partition, from, filter: query.get('filter') ?? '', stream };
  const change = (changed: Partial<Given>): void => replaceQuery({ ...given, ...changed });
  /** Counts the searches and retries, so that repeating one starts it again. */
  const [run, setRun] = useState(0);
  const search = (filter: string): void => {
    change({ filter, partition: ALL, from: AT_TAIL.includes(from) ? 'earliest' : from });
    setRun(run + 1);
  };
  const view = [topic.id, topic.partitions.length, run, ...Object.values(given)].join('\n');
  /** The starts of the older pages that the user has turned to. Another view begins at its newest page. */
  const [turned, setTurned] = useState<{ readonly view: string; readonly pages: readonly (readonly Place[])[] }>();
  if (turned !== undefined && turned.view !== view) setTurned(undefined);
  const pages = turned?.view === view ? turned.pages : [];
  const older = pages.at(-1);
  const chosen = topic.partitions.filter((one) => partition === ALL || one.partition === Number(partition));
  // If the partition does not exist, a subscription says so.
  const isBackward = (from === '' || from === 'last') && chosen.length > 0;
  const opened = useMemo(() => open(), [client, view, older]);
  useEffect(() => () => opened.feed?.close(), [opened]);
  // The newest page is read again when a partition that it had to omit has a leader.
  useEffect(() => {
    const omitted = opened.feed?.state.value.page?.older.filter(({ before }) => before === undefined) ?? [];
    const isBack = omitted.some((place) => topic.partitions[place.partition]?.state === 'ok');
    if (isBack && older === undefined) setRun(run + 1);
  }, [topic]);
  function open(): { readonly feed?: RecordFeed; readonly problem?: string } {
    try {
      const feed = new RecordFeed(client, {
        topic: topic.name,
        partition: partition === ALL ? ALL : Number(partition),
        from: startOf(from),
        filter: filterOf(given.filter),
        stream: stream || undefined,
        backward: isBackward ? { places: older ?? chosen.map(placeAtTail), isNewest: older === undefined } : undefined,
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
      />
      <Alert text={opened.problem} />
      {/^\d+$/.test(given.from) && Number(given.from) < earliest && (
        <p class="quiet">Records before offset {count(earliest)} are no longer retained.</p>
      )}
      {opened.feed && (
        <>
          <Status feed={opened.feed} filter={given.filter} partitions={topic.partitions.length} />
          <Gaps feed={opened.feed} leaderless={leaderless} retry={() => setRun(run + 1)} />
          <Feed
            key={view}
            feed={opened.feed}
            stream={given.stream}
            hasPartitions={given.partition === ALL}
            toOlder={(places) => setTurned({ view, pages: [...pages, places] })}
            toNewer={older && (() => setTurned({ view, pages: pages.slice(0, -1) }))}
          />
        </>
      )}
    </>
  );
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
}

function Controls({ given, partitions, mayReadAll, change, search, feed }: ControlsProps): JSX.Element {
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
    const needsPartition = given.partition === ALL && /^[\d,]+$/.test(place.trim());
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
      {feed?.isLive && (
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
function Status({ feed, filter, partitions }: { feed: RecordFeed; filter: string; partitions: number }): JSX.Element {
  const { records, read, matching, isFull, problem, progress } = feed.state.value;
  const isPaused = feed.isPaused.value;
  const isUnfinished = progress?.isDone === false && problem === undefined;
  const total = read + (progress?.remaining ?? 0);
  const silent = Array.from({ length: partitions }, (_, at) => at).filter((at) => !progress?.started.has(at));
  let scope = `Read ${counted(read, 'record')}`;
  if (progress?.isDone) scope = `Searched all ${counted(read, 'record')}`;
  else if (progress)
    scope = `${isUnfinished && !isPaused ? 'Searched' : 'Stopped after'} ${count(read)} of about ${counted(total, 'record')}`;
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
        {isUnfinished && silent.length > 0 && ` Waiting for ${partitionList(silent)}.`}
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
  const { failures = new Map<number, string>(), isPartial } = feed.state.value.page ?? {};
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
      {isPartial && (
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
  readonly toOlder: (places: readonly Place[]) => void;
  /** Undefined on the newest page. */
  readonly toNewer: (() => void) | undefined;
}

function Feed({ feed, stream, hasPartitions, toOlder, toNewer }: FeedProps): JSX.Element {
  const { records: inOrder, page, isLoading } = feed.state.value;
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
  const previous = first > 0 ? () => turnTo(first - ROWS) : toNewer;
  const older = page?.older.some(hasRecords) ? () => toOlder(page.older) : undefined;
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
                  >
                    <td>
                      <button
                        type="button"
                        class="plain"
                        tabIndex={isCurrent ? 0 : -1}
                        onClick={() => setChosen(record)}
                      >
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
          <button
            type="button"
            disabled={records.length === 0}
            onClick={() =>
              save(
                `${inOrder[0]!.topic}.ndjson`,
                inOrder.map((record) => `${ndjsonOf(record)}\n`),
              )
            }
          >
            Save as NDJSON
          </button>
        </p>
      </div>
      {current && <RecordView key={`${current.partition} ${current.offset}`} record={current} stream={stream} />}
    </div>
  );
}
