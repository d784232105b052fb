/** `logdrive queue jobs | redrive | drop | clean | answer`: single jobs of a work queue, and its dead letters. */

import { countOf, formatAge } from '../../../src/base/format.ts';
import { parseLossless } from '../../../src/base/json-text.ts';
import { UsageError } from '../../../src/base/usage-error.ts';
import { type JobFilter, utf8 } from '../../../src/client/index.ts';
import { isFinishedState, JOB_STATES, type JobState, type ListedJob } from '../../../src/protocol/index.ts';
import { CLIENT_FLAGS, type Command, type Flags, type Invocation } from '../../cli/command.ts';
import { jobDocument } from '../../cli/documents.ts';
import { withClient } from '../../cli/open-client.ts';
import { type Column, renderDocument, renderList } from '../../cli/render.ts';
import { parseCount, parseDurationMs } from '../../cli/values.ts';
import { confirmDrop } from './confirm-drop.ts';
import { jobNameOf, KEY_OF_NAME_FLAGS } from './job-name.ts';
import { namesOf } from './queue.ts';

const LISTED_MAX = 100;

const FILTER_FLAGS: Flags = {
  count: { kind: 'text', short: 'n', description: 'At most N jobs, oldest first. Default: all.', placeholder: 'N' },
  job: { kind: 'text', description: 'Only the job with this id, as `queue jobs` shows it.', placeholder: 'ID' },
  error: { kind: 'text', description: 'Only jobs whose last error is exactly this text.', placeholder: 'TEXT' },
  'older-than': {
    kind: 'text',
    description: 'Only jobs that have been dead for longer than this.',
    placeholder: 'DURATION',
  },
  'newer-than': {
    kind: 'text',
    description: 'Only jobs that have been dead for less than this.',
    placeholder: 'DURATION',
  },
};

const COLUMNS: readonly Column<ListedJob>[] = [
  { title: 'JOB', text: (row) => row.job },
  { title: 'STATE', text: (row) => row.state },
  { title: 'DELIVERIES', text: (row) => String(row.deliveries), align: 'right' },
  { title: 'TIME', text: timeOf },
  { title: 'WORKER', text: (row) => row.worker ?? '-' },
  { title: 'KEY', text: (row) => row.key ?? (row.isKeyUnknown ? '?' : '-') },
  { title: 'LAST ERROR', text: (row) => row.error ?? '-' },
];

/** The value is last, because it may be long. */
const VALUE_COLUMN: Column<ListedJob> = { title: 'VALUE', text: ({ record }) => record?.value ?? '?' };

function timeOf({ state, startedMs, dueMs, deadSinceMs, finishedMs }: ListedJob): string {
  if (state === 'running' && startedMs !== undefined) return `since ${formatAge(Math.max(0, Date.now() - startedMs))}`;
  if (finishedMs !== undefined) return `${formatAge(Math.max(0, Date.now() - finishedMs))} ago`;
  if (dueMs !== undefined) return `in ${formatAge(Math.max(0, dueMs - Date.now()))}`;
  return deadSinceMs === undefined ? '-' : `since ${formatAge(Math.max(0, Date.now() - deadSinceMs))}`;
}

function stateOf(invocation: Invocation): JobState | undefined {
  const text = invocation.text('state');
  const state = JOB_STATES.find((each) => each === text);
  if (state !== undefined || text === undefined) return state;
  throw new UsageError(`--state must be ${JOB_STATES.join(', ')}, not '${text}'`);
}

function filterOf(invocation: Invocation): JobFilter {
  const [count, job, error, older, newer] = ['count', 'job', 'error', 'older-than', 'newer-than'].map((flag) =>
    invocation.text(flag),
  );
  return {
    ...(count !== undefined && { count: parseCount('--count', count, 1) }),
    ...(error !== undefined && { error }),
    ...(job !== undefined && { job }),
    ...(older !== undefined && { olderThanMs: parseDurationMs('--older-than', older) }),
    ...(newer !== undefined && { newerThanMs: parseDurationMs('--newer-than', newer) }),
  };
}

export const queueJobs: Command = {
  flags: {
    ...CLIENT_FLAGS,
    state: {
      kind: 'text',
      description: `Only one state: ${JOB_STATES.join(', ')}, completed, finished.`,
      placeholder: 'STATE',
    },
    key: {
      kind: 'text',
      description: 'Only the jobs of this key, newest first, also completed ones.',
      placeholder: 'KEY',
    },
    name: { kind: 'text', description: 'Only the jobs with this name, whatever their key is.', placeholder: 'NAME' },
    count: {
      kind: 'text',
      short: 'n',
      description: 'At most N jobs.',
      placeholder: 'N',
      defaultText: String(LISTED_MAX),
    },
    values: { kind: 'switch', description: 'Also show the value of each job. JSON output has its record and result.' },
    newest: { kind: 'switch', description: 'Sort one state by time, newest first; --no-newest starts at the oldest.' },
    skip: { kind: 'text', description: 'Leave out the first N jobs of one state.', placeholder: 'N' },
  },
  examples: [
    ['$0 queue jobs orders mails --state dead', 'show why mails were not sent'],
    ['$0 queue jobs orders mails --state completed --skip 200 -n 50 --values', 'show the fifth page of completed jobs'],
  ],
  run: async (invocation) => {
    const [topic, queue] = namesOf(invocation);
    const given = invocation.text('state');
    const state = given === 'finished' || given === 'completed' ? given : stateOf(invocation);
    const [key, skipped, values] = [invocation.text('key'), invocation.text('skip'), invocation.isOn('values')];
    const skip = skipped === undefined ? undefined : parseCount('--skip', skipped);
    const newest = invocation.given().newest === undefined ? undefined : invocation.isOn('newest');
    const isSorted = (newest ?? skip) !== undefined;
    const name = invocation.text('name');
    const isSearch = (key ?? name) !== undefined;
    if (isSearch && (values || isSorted))
      throw new UsageError('--key and --name cannot be combined with --values, --newest or --skip');
    if (state === undefined && isSorted) throw new UsageError('--newest and --skip need --state');
    const max = parseCount('--count', invocation.text('count')!, 1);
    await withClient(invocation, async (client) => {
      const jobs: ListedJob[] = [];
      const list = (): AsyncIterable<ListedJob> => {
        if (isSearch) return client.admin.findJobs(topic, queue, { name, key });
        return client.admin.listJobs(topic, queue, { state, values, newest, skip, count: max });
      };
      for await (const job of list()) {
        if (state === 'finished' ? !isFinishedState(job.state) : job.state !== (state ?? job.state)) continue;
        jobs.push(job);
        if (jobs.length === max) break;
      }
      const columns = values ? [...COLUMNS, VALUE_COLUMN] : COLUMNS;
      invocation.terminal.out.writeText(renderList(invocation.output, columns, jobs.map(jobDocument)));
    });
  },
};

export const queueRedrive: Command = {
  flags: {
    ...CLIENT_FLAGS,
    ...FILTER_FLAGS,
    offset: {
      kind: 'text',
      short: 'o',
      description: 'Only the dead letter at this offset of the dead-letter topic.',
      placeholder: 'N',
    },
    partition: {
      kind: 'text',
      short: 'p',
      description: 'Only this partition of the dead-letter topic. Default: all.',
      placeholder: 'N',
    },
    to: { kind: 'text', description: 'Redrive to this other queue of the same topic.', placeholder: 'QUEUE' },
  },
  examples: [
    ['$0 queue redrive orders mails', 'retry all dead jobs'],
    ['$0 queue redrive orders mails --error timeout --newer-than 1h', 'retry the jobs that failed in an outage'],
  ],
  run: async (invocation) => {
    const [topic, queue] = namesOf(invocation);
    const [offset, partition] = ['offset', 'partition'].map((flag) => {
      const text = invocation.text(flag);
      return text === undefined ? undefined : parseCount(`--${flag}`, text);
    });
    const to = invocation.text('to');
    const options = {
      ...filterOf(invocation),
      ...(offset !== undefined && { offset }),
      ...(partition !== undefined && { partition }),
      ...(to !== undefined && { to }),
    };
    await withClient(invocation, async (client) => {
      const records = await client.admin.redriveQueue(topic, queue, options);
      const text = `Sent ${countOf(records, 'dead letter')} back to queue ${to ?? queue} of ${topic}.\n`;
      invocation.terminal.out.writeText(renderDocument(invocation.output, { topic, queue, records }, () => text));
    });
  },
};

export const queueDrop: Command = {
  flags: {
    ...CLIENT_FLAGS,
    state: { kind: 'text', description: `All jobs in a state: ${JOB_STATES.join(', ')}.`, placeholder: 'STATE' },
    name: { kind: 'text', description: 'Only the job that was enqueued with this name.', placeholder: 'NAME' },
    ...KEY_OF_NAME_FLAGS,
    ...FILTER_FLAGS,
    yes: { kind: 'switch', short: 'y', description: 'Drop all jobs that match, without counting them first.' },
  },
  examples: [
    ['$0 queue drop orders mails --job 12-0-1042', 'cancel one job, even if it is running'],
    ['$0 queue drop orders mails --state dead --older-than 30d', 'discard old dead jobs'],
  ],
  run: async (invocation) => {
    const [topic, queue] = namesOf(invocation);
    const [state, filter] = [stateOf(invocation), filterOf(invocation)];
    const name = jobNameOf(invocation, '--name', invocation.text('name'));
    if ((state ?? filter.job ?? name) === undefined) throw new UsageError('--name, --job or --state is missing');
    await withClient(invocation, async (client) => {
      const isBulk = state !== undefined && (filter.job ?? name) === undefined;
      const confirmed = isBulk ? await confirmDrop(invocation, client, { ...filter, state }) : filter;
      const common = { ...(state !== undefined && { state }), ...name };
      const records = await client.admin.dropJobs(topic, queue, { ...confirmed, ...common });
      invocation.terminal.info(`Queue ${queue} of ${topic}:`);
      const text = `Dropped ${countOf(records, 'job')}.\n`;
      invocation.terminal.out.writeText(renderDocument(invocation.output, { topic, queue, records }, () => text));
    });
  },
};

export const queueClean: Command = {
  flags: {
    ...CLIENT_FLAGS,
    job: FILTER_FLAGS.job!,
    'older-than': {
      kind: 'text',
      description: 'Only jobs that completed at least this long ago.',
      placeholder: 'DURATION',
    },
    all: { kind: 'switch', description: 'All jobs that have completed so far.' },
    count: FILTER_FLAGS.count!,
  },
  examples: [['$0 queue clean orders mails --older-than 1d', 'keep only the results of the last day']],
  run: async (invocation) => {
    const [topic, queue] = namesOf(invocation);
    const [job, older, count] = ['job', 'older-than', 'count'].map((flag) => invocation.text(flag));
    const all = invocation.isOn('all');
    if ([job !== undefined, older !== undefined, all].filter(Boolean).length !== 1)
      throw new UsageError('give one of --job, --older-than and --all');
    const options = {
      all,
      ...(job !== undefined && { job }),
      ...(older !== undefined && { olderThanMs: parseDurationMs('--older-than', older) }),
      ...(count !== undefined && { count: parseCount('--count', count, 1) }),
    };
    await withClient(invocation, async (client) => {
      const records = await client.admin.removeCompletedJobs(topic, queue, options);
      invocation.terminal.info(`Queue ${queue} of ${topic}:`);
      const text = `Removed ${countOf(records, 'completed job')}.\n`;
      invocation.terminal.out.writeText(renderDocument(invocation.output, { topic, queue, records }, () => text));
    });
  },
};

export const queueAnswer: Command = {
  flags: {
    ...CLIENT_FLAGS,
    'by-name': { kind: 'switch', description: 'Take <job> as the name that the job was enqueued with.' },
    ...KEY_OF_NAME_FLAGS,
  },
  examples: [['$0 queue answer orders refunds 12-0-1042 approval true', 'resume a job that waits for approval']],
  run: async (invocation) => {
    const [topic, queue] = namesOf(invocation);
    const [job, name] = [invocation.argument('job'), invocation.argument('name')];
    const which = jobNameOf(invocation, '--by-name', invocation.isOn('by-name') ? job : undefined) ?? job;
    const value = jsonOf(invocation.argument('value'));
    await withClient(invocation, async (client) => {
      const { wasWaiting } = await client.topic(topic, utf8).queue(queue).answer(which, name, value);
      const remark = wasWaiting === false ? ' The job was not waiting for this name; the answer is kept.' : '';
      invocation.terminal.info(`Answered "${name}" of job ${job} in ${topic}.${remark}`);
    });
  },
};

function jsonOf(text: string): unknown {
  try {
    return parseLossless(text);
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    throw new UsageError(`<value> must be JSON, such as true, 5 or '"text"'`);
  }
}
