/** Finds the jobs of a queue by id, name or key. */

import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { type ListedJob, LogError } from '../client/browser.ts';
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

/** A name or key can look like an id, as a date does, so such input gets both buttons. */
export function JobFinder({ topic, queue }: QueueRef): JSX.Element {
  const [text, setText] = useState('');
  const isId = JOB_ID.test(text.trim());
  const find = (): void => goTo(['queues', topic, queue], { name: text });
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
          value={text}
          required
          size={14}
          autocapitalize="off"
          onInput={({ currentTarget }) => setText(currentTarget.value)}
        />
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

/** The errors with which a node says that no job has a name, or that the topic has no names. */
const WITHOUT_NAME = ['NOT_FOUND', 'INVALID'];

/** Redirects to the job with this name, which needs no scan, or else to the search for it as a key. */
export function JobOfName({ client, topic, queue, name }: Session & QueueRef & { name: string }): JSX.Element {
  const { value: link, problem } = usePolled(
    ['job of name', topic, queue, name],
    async (signal) => {
      try {
        const { job } = await client.admin.getJob(topic, queue, { name }, { signal });
        return linkTo(['queues', topic, queue, job]);
      } catch (error) {
        if (!LogError.is(error) || !WITHOUT_NAME.includes(error.code)) throw error;
        return linkTo(['queues', topic, queue], { key: name });
      }
    },
    RETRY_MS,
  );
  useEffect(() => {
    if (link !== undefined) location.replace(link);
  }, [link]);
  return problem === undefined ? <p class="quiet loading">Loading…</p> : <Alert text={problem} />;
}

/** The search scans the topic, so it runs once instead of being polled. */
export function JobsOfKey({ client, topic, queue, jobKey }: Session & QueueRef & { jobKey: string }): JSX.Element {
  const [stopped] = useState(() => new AbortController());
  const [jobs, setJobs] = useState<readonly ListedJob[]>([]);
  const [phase, setPhase] = useState<'searching' | 'done' | 'stopped'>('searching');
  const [problem, setProblem] = useState<string>();
  useEffect(() => {
    const { signal } = stopped;
    const search = async (): Promise<'done' | 'stopped'> => {
      const found: ListedJob[] = [];
      for await (const job of client.admin.findJobs(topic, queue, jobKey, { signal })) {
        if (found.length === FOUND_MAX) return 'stopped';
        found.push(job);
        setJobs([...found]);
      }
      return 'done';
    };
    search().then(setPhase, (error: unknown) => {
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
          {counted(jobs.length, 'job')} with the key “<bdi>{jobKey}</bdi>”.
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
          label="Jobs of the key"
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
