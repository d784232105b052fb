/** Finds the jobs of a queue by id or by key. */
import type { JSX } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import type { ListedJob } from '../client/browser.ts';
import { counted } from './format.ts';
import type { JobRef } from './job-actions.tsx';
import { jobColumns } from './jobs.tsx';
import { goTo } from './route.ts';
import { noteError, type Session, textOf } from './session.ts';
import { Alert, State, Table } from './ui.tsx';

type QueueRef = Omit<JobRef, 'id'>;

const JOB_ID = /^\d+-\d+-\d+$/;
const FOUND_MAX = 1_000;

/** A key can look like an id, as a date does, so such input gets both buttons. */
export function JobFinder({ topic, queue }: QueueRef): JSX.Element {
  const [text, setText] = useState('');
  const isId = JOB_ID.test(text.trim());
  const findKey = (): void => goTo(['queues', topic, queue], { key: text.trim() });
  return (
    <form
      class="controls"
      onSubmit={(event) => {
        event.preventDefault();
        if (isId) goTo(['queues', topic, queue, text.trim()]);
        else findKey();
      }}
    >
      <label>
        Job ID or key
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
        <button type="button" onClick={findKey}>
          Find as key
        </button>
      )}
    </form>
  );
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
          rows={jobs}
          empty=""
          columns={[id!, { title: 'State', cell: ({ state }) => <State name={state} /> }, ...rest]}
        />
      )}
    </>
  );
}
