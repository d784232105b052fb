/**
 * `logdrive queue work TOPIC QUEUE -- PROGRAM`: runs a program for each job of a work queue, with the record as its
 * input. Its exit code says what becomes of the job.
 */

import { formatDuration } from '../../../src/base/format.ts';
import { UsageError } from '../../../src/base/usage-error.ts';
import { type Client, type Job, Reject } from '../../../src/client/index.ts';
import { ChildProgram, isSignalled } from '../../cli/child-program.ts';
import {
  CLIENT_FLAGS,
  type Command,
  type Invocation,
  JOB_DELIVERIES_VARIABLE,
  JOB_ID_VARIABLE,
} from '../../cli/command.ts';
import { withClient } from '../../cli/open-client.ts';
import { parseCount, parseTimeoutMs } from '../../cli/values.ts';
import { jsonFormat } from '../consume/record-format.ts';
import { workUntilSignal } from './work-until-signal.ts';

/** EX_TEMPFAIL of sysexits.h. */
const EXIT_RETRY = 75;
const JOB_TIMEOUT_MS = 600_000;
const JOB_TIMEOUT_MS_MAX = 365 * 86_400_000;
/** The fraction of its lease that a worker has left when it considers a job lost. */
const LAST_SHARE = 0.1;

export const queueWork: Command = {
  runsProgram: true,
  flags: {
    ...CLIENT_FLAGS,
    concurrency: {
      kind: 'text',
      short: 'c',
      description: 'Maximum number of programs running at once.',
      placeholder: 'N',
      defaultText: '1',
    },
    'job-timeout': {
      kind: 'text',
      description: 'Stop a program that runs longer than this, and retry its job. `none` sets no limit.',
      placeholder: 'DURATION',
      defaultText: formatDuration(JOB_TIMEOUT_MS),
    },
    json: { kind: 'switch', description: 'Pass the whole record as JSON instead of only its value.' },
  },
  examples: [
    [
      '$0 queue work orders mails -- ./send-mail.sh',
      'exit code 0 completes a job, 75 retries it, others dead-letter it',
    ],
    ['$0 queue work orders mails -c 8 --json -- node mail.js', 'eight at a time, with key and headers'],
  ],
  run: async (invocation) => {
    if (invocation.program.length === 0) throw new UsageError('the program to run is missing: give it after --');
    const limit = invocation.text('job-timeout')!;
    const options = {
      concurrency: parseCount('--concurrency', invocation.text('concurrency')!, 1),
      timeoutMs:
        limit === 'none' ? Number.POSITIVE_INFINITY : parseTimeoutMs('--job-timeout', limit, JOB_TIMEOUT_MS_MAX),
    };
    await withClient(invocation, (client) => runPrograms(invocation, client, options));
  },
};

async function runPrograms(
  invocation: Invocation,
  client: Client,
  options: { readonly concurrency: number; readonly timeoutMs: number },
): Promise<void> {
  const [topic, queue] = [invocation.argument('topic'), invocation.argument('queue')];
  const { holdMs } = await client.admin.describeQueue(topic, queue, { partial: true });
  const running = new Set<ChildProgram>();
  const end = new AbortController();
  const handle = async (job: Job<Uint8Array>): Promise<void> => {
    const env = { [JOB_ID_VARIABLE]: job.id, [JOB_DELIVERIES_VARIABLE]: String(job.deliveries) };
    let child: ChildProgram | undefined;
    try {
      child = new ChildProgram(invocation.program, { env, input: inputOf(invocation, job) });
      running.add(child);
      const exitCode = await exitCodeOf(child, job.signal, holdMs * LAST_SHARE);
      if (exitCode !== undefined) settle(invocation, job, exitCode);
    } catch (error) {
      if (!(error instanceof UsageError)) throw error;
      // The program cannot be started: no job can be handled here.
      end.abort(error);
      await job.handBack();
    } finally {
      if (child !== undefined) running.delete(child);
    }
  };
  const onFailed = ({ id, isLastAttempt }: Job<unknown, unknown>, error: unknown): void => {
    const afterFailure = isLastAttempt ? 'has failed for the last time' : 'will be tried again';
    const fate = error instanceof Reject ? 'is rejected' : afterFailure;
    invocation.terminal.info(`logdrive: job ${id} ${fate}: ${(error as Error).message}`);
  };
  await workUntilSignal(client, {
    topic,
    queue,
    handle,
    // A program that is being stopped must not overlap with its retry.
    options: { ...options, waitForHandler: true, signal: end.signal, onFailed },
    onSecondSignal: () => {
      for (const child of running) child.forward('SIGTERM');
    },
  });
  end.signal.throwIfAborted();
}

function inputOf(invocation: Invocation, job: Job<Uint8Array>): Uint8Array {
  let input: Uint8Array = job.value;
  if (invocation.isOn('json')) jsonFormat(job, (bytes) => (input = bytes));
  return input;
}

/** @returns undefined if the program was stopped because the job was lost or took too long. */
async function exitCodeOf(child: ChildProgram, signal: AbortSignal, graceMs: number): Promise<number | undefined> {
  const lost = new Promise<undefined>((resolve) => {
    signal.addEventListener('abort', () => resolve(undefined), { once: true });
  });
  const exitCode = await Promise.race([child.ended, lost]);
  if (exitCode === undefined) await child.stop(graceMs);
  return exitCode;
}

/** @throws Error to try again, Reject for a dead letter. */
function settle({ terminal }: Invocation, { id }: Job<Uint8Array>, exitCode: number): void {
  if (exitCode === 0) {
    terminal.debug(`logdrive: job ${id} is done`);
    return;
  }
  const reason = `exit code ${exitCode}`;
  throw exitCode === EXIT_RETRY || isSignalled(exitCode) ? new Error(reason) : new Reject(reason);
}
