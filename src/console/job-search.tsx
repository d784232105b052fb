/** Finds the jobs of a queue by id, name or key. */

import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { type JobName, type JobSearch, type ListedJob, LogError } from '../client/browser.ts';
import { counted } from './format.ts';
import type { JobRef } from './job-actions.tsx';
import { jobColumns } from './jobs.tsx';
import { usePolled } from './query.ts';
import { goTo, linkTo } from './route.ts';
import { noteError, type Session, textOf } from './session.ts';
import { Table } from './table.tsx';
import { Alert, State } from './ui.tsx';

type QueueRef = Omit<JobRef, 'id'>;

const JOB_ID = /^\d+-\d+-\d+$/;
const FOUND_MAX = 1_000;
const RETRY_MS = 5_000;

/** `text` is a name or a key. A `name` comes from a link, which opens the latest job with that name and `key`. */
interface Search {
  readonly text: string | undefined;
  readonly name: string | undefined;
  readonly key: string | undefined;
}

interface SearchProps extends Session, QueueRef {
  readonly search: Search;
}

export function searchIn(query: URLSearchParams): Search | undefined {
  const [text, name, key] = ['find', 'name', 'key'].map((field) => query.get(field) ?? undefined);
  return (text ?? name ?? key) === undefined ? undefined : { text, name, key };
}

/** A name or key can look like an id, as a date does, so such input gets both buttons. */
export function JobFinder({ topic, queue }: QueueRef): JSX.Element {
  const [text, setText] = useState('');
  const [key, setKey] = useState('');
  const isId = JOB_ID.test(text.trim()) && key === '';
  const find = (): void => goTo(['queues', topic, queue], { find: text, key });
  const input = { size: 14, autocapitalize: 'off' } as const;
  return (
    <form
      class="controls"
      onSubmit={(event) => {
        event.preventDefault();
        if (isId) goTo(['queues', topic, queue, text.trim()]);
        else find();
      }}
    >
      <label>
        Job ID, name or key
        <input
          {...input}
          value={text}
          required={key === ''}
          onInput={({ currentTarget }) => setText(currentTarget.value)}
        />
      </label>
      <label>
        With the key
        <input {...input} value={key} placeholder="any" onInput={({ currentTarget }) => setKey(currentTarget.value)} />
      </label>
      <button type="submit">{isId ? 'Open job' : 'Find'}</button>
      {isId && (
        <button type="button" onClick={find}>
          Find as name or key
        </button>
      )}
    </form>
  );
}

export function SearchedJobs(props: SearchProps): JSX.Element {
  return props.search.name === undefined ? <FoundJobs {...props} /> : <JobOfName {...props} />;
}

/** The errors with which a node says that no job has a name, or that the topic has no names. */
const WITHOUT_NAME = ['NOT_FOUND', 'INVALID'];

/** Returns the latest job with exactly this name and key. That needs no scan, and also finds a job without a record. */
async function jobNamed(
  { client, topic, queue }: SearchProps,
  job: JobName<string>,
  signal: AbortSignal,
): Promise<ListedJob | undefined> {
  try {
    return await client.admin.getJob(topic, queue, job, { signal });
  } catch (error) {
    if (!LogError.is(error) || !WITHOUT_NAME.includes(error.code)) throw error;
    return undefined;
  }
}

/** Redirects to the job with a name, or else to the search for it. */
function JobOfName(props: SearchProps): JSX.Element {
  const { topic, queue } = props;
  const { name = '', key } = props.search;
  const { value: link, problem } = usePolled(
    ['job of name', topic, queue, name, key],
    async (signal) => {
      const found = await jobNamed(props, { name, key }, signal);
      return found
        ? linkTo(['queues', topic, queue, found.job])
        : linkTo(['queues', topic, queue], { find: name, key: key ?? '' });
    },
    RETRY_MS,
  );
  useEffect(() => {
    if (link !== undefined) location.replace(link);
  }, [link]);
  return problem === undefined ? <p class="quiet loading">Loading…</p> : <Alert text={problem} />;
}

/** Yields the jobs of a search, some of them twice. Spaces around a text may or may not belong to it. */
async function* jobsOf(props: SearchProps, signal: AbortSignal): AsyncGenerator<ListedJob> {
  const { client, topic, queue, search } = props;
  const spellingsOf = (text: string | undefined) => new Set([text?.trim() || text, text]);
  const scan = (wanted: JobSearch) => client.admin.findJobs(topic, queue, wanted, { signal });
  for (const key of spellingsOf(search.key)) {
    for (const name of spellingsOf(search.text)) {
      const latest = name === undefined ? undefined : await jobNamed(props, { name, key }, signal);
      if (latest !== undefined) yield latest;
      if (key === undefined) yield* scan({ key: name });
      yield* scan({ name, key });
    }
  }
}

function describeSearch({ text, key }: Search): JSX.Element {
  const quoted = (value: string): JSX.Element => (
    <>
      “<bdi>{value}</bdi>”
    </>
  );
  if (text === undefined) return <>the key {quoted(key ?? '')}</>;
  if (key === undefined) return <>the name or key {quoted(text)}</>;
  return (
    <>
      the name {quoted(text)} and the key {quoted(key)}
    </>
  );
}

/** The search scans the topic, so it runs once instead of being polled. */
function FoundJobs(props: SearchProps): JSX.Element {
  const { topic, queue, search } = props;
  const [stopped] = useState(() => new AbortController());
  const [jobs, setJobs] = useState<readonly ListedJob[]>([]);
  const [phase, setPhase] = useState<'searching' | 'done' | 'stopped'>('searching');
  const [problem, setProblem] = useState<string>();
  useEffect(() => {
    const { signal } = stopped;
    const collect = async (): Promise<'done' | 'stopped'> => {
      const found = new Map<string, ListedJob>();
      for await (const job of jobsOf(props, signal)) {
        if (found.size === FOUND_MAX) return 'stopped';
        found.set(job.job, job);
        setJobs([...found.values()]);
      }
      return 'done';
    };
    collect().then(setPhase, (error: unknown) => {
      setPhase('stopped');
      if (signal.aborted) return;
      noteError(error);
      setProblem(textOf(error));
    });
    return () => stopped.abort();
  }, []);
  const [id, ...rest] = jobColumns<ListedJob>(topic, queue);
  return (
    <>
      <p class="search">
        <span role="status">
          {{ searching: 'Searching:', done: 'Found', stopped: 'The search stopped early, with' }[phase]}{' '}
          {counted(jobs.length, 'job')} with {describeSearch(search)}.
        </span>
        {phase === 'searching' && (
          <button type="button" onClick={() => stopped.abort()}>
            Stop
          </button>
        )}
      </p>
      <Alert text={problem} />
      {jobs.length > 0 && (
        <Table
          label="Found jobs"
          rowKey={({ job }) => job}
          problem={problem}
          rows={jobs}
          empty=""
          columns={[id!, { title: 'State', cell: ({ state }) => <State name={state} /> }, ...rest]}
        />
      )}
    </>
  );
}
