/** `logdrive queue job | result | run`: one job of a work queue. */
import { escapeControls, escapeForTerminal } from '../../../src/base/control-characters.ts';
import { formatError } from '../../../src/base/error-info.ts';
import { countOf, formatBytes, formatDuration } from '../../../src/base/format.ts';
import { UsageError } from '../../../src/base/usage-error.ts';
import { utf8 } from '../../../src/client/index.ts';
import {
  type FailedAttempt,
  isFinishedState,
  type JobDetails,
  type JobRecord,
  type JobStep,
  type JobWait,
  OPTIONS_HEADER,
  stepsTopicOf,
  stringifyExact,
} from '../../../src/protocol/index.ts';
import { CLIENT_FLAGS, type Command } from '../../cli/command.ts';
import { jobDetailsDocument } from '../../cli/documents.ts';
import { EXIT_OTHER, ExitError } from '../../cli/exit.ts';
import { withClient } from '../../cli/open-client.ts';
import { type Column, renderDocument, renderTable } from '../../cli/render.ts';
import { jobNameOf, KEY_OF_NAME_FLAGS } from './job-name.ts';
import { namesOf } from './queue.ts';

const STEP_COLUMNS: readonly Column<JobStep>[] = [
  { title: 'TIME', text: ({ timeMs }) => timeOf(timeMs) },
  { title: 'EVENT', text: ({ kind }) => kind },
  { title: 'NAME', text: ({ name, delivery }) => name ?? `delivery ${delivery}` },
  { title: 'RESULT', text: outcomeOf },
];

export const queueJob: Command = {
  flags: {
    ...CLIENT_FLAGS,
    'by-name': { kind: 'switch', description: 'Take <job> as the name that the job was enqueued with.' },
    ...KEY_OF_NAME_FLAGS,
    'by-key': { kind: 'switch', description: 'Take <job> as a key, and show the newest job of that key.' },
  },
  examples: [
    ['$0 queue job orders mails 12-0-1042', 'see what happened to one job'],
    ['$0 queue job orders mails order-7 --by-key', 'find the job by its key'],
  ],
  run: async (invocation) => {
    const [topic, queue] = namesOf(invocation);
    const given = invocation.argument('job');
    const [isKey, isName] = [invocation.isOn('by-key'), invocation.isOn('by-name')];
    if (isKey && isName) throw new UsageError('--by-key cannot be combined with --by-name');
    const which = jobNameOf(invocation, '--by-name', isName ? given : undefined) ?? (isKey ? { key: given } : given);
    await withClient(invocation, async (client) => {
      const job = await client.admin.getJob(topic, queue, which);
      const { terminal, output } = invocation;
      terminal.out.writeText(renderDocument(output, jobDetailsDocument(job), () => describeJob(job)));
      for (const { part, reason } of job.missing ?? []) terminal.warn(`${part}: ${reason}`);
      if (job.areResultsHidden) terminal.warn(`results need the permission read on topic ${stepsTopicOf(topic)}`);
    });
  },
};

export const queueResult: Command = {
  flags: {
    ...CLIENT_FLAGS,
    job: { kind: 'text', description: 'The id of the job.', placeholder: 'ID' },
    name: { kind: 'text', description: 'The name of the job.', placeholder: 'NAME' },
    ...KEY_OF_NAME_FLAGS,
  },
  examples: [['$0 queue result mails send --name order-7', 'wait for the job, and print its result as JSON']],
  run: async (invocation) => {
    const [topic, queue] = namesOf(invocation);
    const [job, name] = [invocation.text('job'), jobNameOf(invocation, '--name', invocation.text('name'))];
    if ((job === undefined) === (name === undefined)) throw new UsageError('give either --job or --name');
    const { terminal, output } = invocation;
    await withClient(invocation, async (client) => {
      const onProgress = (progress: unknown): void => terminal.info(`Progress: ${stringifyExact(progress)}`);
      const result = await client
        .topic(topic, utf8)
        .queue(queue)
        .result(job ?? name!, { onProgress });
      const text = result === undefined ? '' : `${escapeControls(stringifyExact(result))}\n`;
      terminal.out.writeText(renderDocument(output, { topic, queue, result }, () => text));
    });
  },
};

export const queueRun: Command = {
  flags: CLIENT_FLAGS,
  examples: [['$0 queue run orders mails 12-0-1042', 'retry now instead of after the backoff']],
  run: async (invocation) => {
    const [topic, queue] = namesOf(invocation);
    const job = invocation.argument('job');
    await withClient(invocation, async (client) => {
      if (await client.admin.runJob(topic, queue, job)) return;
      invocation.terminal.warn(`job ${job} is not postponed, so nothing was changed; a dead job needs 'queue redrive'`);
      throw new ExitError(EXIT_OTHER);
    });
    invocation.terminal.info(`Job ${job} of ${topic} is due now.`);
  },
};

function describeJob(job: JobDetails): string {
  const { state, deliveries, worker, deadSinceMs, waitsFor, error, record, attempts = [], steps = [] } = job;
  const facts = [
    ['Job', job.job],
    ['Name', job.name],
    ['State', deadSinceMs === undefined ? state : `${state} since ${timeOf(deadSinceMs)}`],
    ['Waits for', waitsFor && describeWait(waitsFor)],
    ['Deliveries', isFinishedState(state) && job.outcome === undefined ? undefined : String(deliveries)],
    ['Priority', job.priority?.toString()],
    ['Attempts', job.maxDeliveries === undefined ? undefined : `at most ${job.maxDeliveries}`],
    ['Backoff', job.backoffMs?.map(formatDuration).join(', ')],
    ['Started', job.startedMs === undefined ? undefined : timeOf(job.startedMs)],
    ['Finished', job.finishedMs === undefined ? undefined : `${timeOf(job.finishedMs)}, ${job.outcome}`],
    ['Dropped by', causeOf(job)],
    ['Progress', stringifyExact(job.progress)],
    ['Result', job.resultOmitted === undefined ? stringifyExact(job.result) : `(${job.resultOmitted})`],
    ['Worker', worker],
    ['Last error', waitsFor?.kind === 'answer' ? undefined : error],
    ...(record === undefined ? [] : recordFacts(record)),
  ].flatMap(([name, text]) => (text === undefined ? [] : [`${name!.padEnd(10)}  ${escapeControls(text)}\n`]));
  return [
    facts.join(''),
    ...(steps.length === 0 ? [] : [renderTable(STEP_COLUMNS, steps)]),
    ...(job.hasEarlierAttempts ? [`Only the last ${countOf(attempts.length, 'failed attempt')} are shown.\n`] : []),
    ...attempts.map(describeAttempt),
  ].join('\n');
}

function describeAttempt({ delivery, timeMs, worker, error }: FailedAttempt): string {
  const lines = escapeForTerminal(formatError(error)).replace(/^/gm, '  ');
  return `Delivery ${delivery} failed at ${timeOf(timeMs)} on ${escapeControls(worker)}:\n${lines}\n`;
}

function recordFacts(record: JobRecord): readonly (readonly [string, string | undefined])[] {
  const { encoding, key, value, valueBytes, headers, timestampMs, isCut } = record;
  const notes = [formatBytes(valueBytes), ...(encoding === 'base64' ? ['in base64'] : []), ...(isCut ? ['cut'] : [])];
  return [
    ['Record', `${timeOf(timestampMs)}, ${notes.join(', ')}`],
    ['Key', key],
    // The options of the job have lines of their own.
    ...headers
      .filter(({ key }) => key !== OPTIONS_HEADER)
      .map((header) => ['Header', `${header.key}: ${header.value}`] as const),
    ['Value', value],
  ];
}

function describeWait(wait: JobWait): string {
  switch (wait.kind) {
    case 'time':
      return timeOf(wait.untilMs);
    case 'answer': {
      const names = wait.names.map((name) => JSON.stringify(name)).join(' or ');
      return `an answer to ${names}${wait.untilMs === undefined ? '' : `, until ${timeOf(wait.untilMs)}`}`;
    }
    case 'worker':
      if (wait.isPaused) return 'the queue, which is paused';
      if (wait.blockedBy !== undefined) {
        return `${wait.behind === undefined ? 'its turn' : `job ${wait.behind}`} (${wait.blockedBy}: ${wait.reason})`;
      }
      return `a worker (${countOf(wait.workers, 'worker')} connected, ${countOf(wait.ahead, 'job')} ahead)`;
  }
}

function outcomeOf({ result, isCut, end, untilMs }: JobStep): string {
  if (result !== undefined) return `${escapeControls(result)}${isCut ? '…' : ''}`;
  return end ?? (untilMs === undefined ? '' : `until ${timeOf(untilMs)}`);
}

/** A producer can set a timestamp that no date has. */
function timeOf(timeMs: number): string {
  return new Date(timeMs).toJSON() ?? String(timeMs);
}

function causeOf({ canceledBy, isReplaced, isMoved, isExpired }: JobDetails): string | undefined {
  if (isReplaced) return 'a newer job with its name';
  if (isMoved) return 'a redrive into another queue';
  return isExpired ? 'the removal of its dead letter' : canceledBy;
}
