/** `logdrive schedule store | pause | resume | resume-restored`: schedules that the cluster runs itself. */

import { countOf, formatDuration } from '../../src/base/format.ts';
import { parseJson } from '../../src/base/json.ts';
import { UsageError } from '../../src/base/usage-error.ts';
import type { Client, StoredSchedule } from '../../src/client/index.ts';
import { LogError, STORED_RECORD_BYTES_MAX } from '../../src/protocol/index.ts';
import { ifSet, reportChanges, type Settings } from '../cli/changes.ts';
import { CLIENT_FLAGS, type Command, type Flags, type Invocation } from '../cli/command.ts';
import { withClient } from '../cli/open-client.ts';
import { renderDocument } from '../cli/render.ts';
import { parseCount, parseDurationMs, parseHeader } from '../cli/values.ts';
import { JOB_FLAGS, jobPlanOf } from './produce/enqueue.ts';
import { describeSchedule, findStored, isRefusal } from './schedule.ts';

const RESUMED_AT_ONCE = 100;
const POLICIES = ['one', 'all', 'none'] as const;

/** The flags of `produce`, with descriptions for a record that is appended many times. */
const RECORD_FLAGS: Flags = Object.fromEntries(
  Object.entries({
    key: 'The key of the record.',
    name: 'The name of the job. A run adds no job while the name is taken.',
    'keep-name': JOB_FLAGS['keep-name']!.description,
    replace: JOB_FLAGS.replace!.description,
    after: 'The job of each run starts after this delay.',
    priority: 'The priority of the job. Higher ones start first.',
    'max-deliveries': 'The number of attempts of the job.',
    backoff: 'The delays between the attempts of the job, separated by commas.',
    at: 'No job starts before this time.',
  }).map(([flag, description]) => [flag, { ...JOB_FLAGS[flag]!, description }]),
);

export const scheduleStore: Command = {
  flags: {
    ...CLIENT_FLAGS,
    cron: { kind: 'text', description: 'Run at the times of this cron expression.', placeholder: 'EXPRESSION' },
    every: { kind: 'text', description: 'Run at this interval, instead of --cron.', placeholder: 'DURATION' },
    'time-zone': { kind: 'text', description: 'The time zone of --cron.', placeholder: 'ZONE', defaultText: 'UTC' },
    missed: {
      kind: 'text',
      description: 'Which missed runs to catch up on: the latest one, all or none.',
      placeholder: 'one|all|none',
      defaultText: 'one',
    },
    'max-runs': { kind: 'text', description: 'Finish after this many runs in all.', placeholder: 'N' },
    value: { kind: 'text', description: 'The value of the record. Default: all of stdin.', placeholder: 'TEXT' },
    header: { kind: 'list', short: 'H', description: 'A header of the record. Repeatable.', placeholder: 'NAME=VALUE' },
    ...RECORD_FLAGS,
  },
  examples: [
    [`$0 schedule store digest mails --cron '0 7 * * mon' --value '{"to":"ada"}'`, 'a job every Monday'],
    ['$0 schedule store nudge-7 mails --every 1d --max-runs 3 < mail.json', 'three daily reminders'],
  ],
  run: async (invocation) => {
    const [cron, every, timeZone, policy, runs] = ['cron', 'every', 'time-zone', 'missed', 'max-runs'].map((flag) =>
      invocation.text(flag),
    );
    if ((cron === undefined) === (every === undefined)) throw new UsageError('give either --cron or --every');
    const missed = POLICIES.find((known) => known === (policy ?? 'one'));
    if (missed === undefined) throw new UsageError(`--missed must be one, all or none, not '${policy}'`);
    const everyMs = every === undefined ? undefined : parseDurationMs('--every', every);
    const maxRuns = runs === undefined ? undefined : parseCount('--max-runs', runs, 1);
    const options = { cron, everyMs, missed, maxRuns, timeZone: timeZone ?? 'UTC' };
    const headers = invocation.list('header').map(parseHeader);
    const record = { ...jobPlanOf(invocation), headers, value: await recordValue(invocation) };
    await withClient(invocation, async (client) => {
      const topic = client.topic(invocation.argument('topic'));
      await change(invocation, client, (name) => client.admin.storeSchedule(name, options, { topic, ...record }));
      if (!isJson(record.value) && (await hasOwnQueue(client, topic.name))) {
        const what = `the value is not JSON, so a worker of client.queue('${topic.name}') rejects its jobs by default`;
        invocation.terminal.warn(`${what}. Put text in double quotes: --value '"text"'`);
      }
    });
  },
};

function isJson(value: Uint8Array): boolean {
  try {
    parseJson(value);
    return true;
  } catch {
    return false;
  }
}

/** Whether the caller can see a queue with the name of its topic, as client.queue() creates it. */
async function hasOwnQueue({ admin }: Client, topic: string): Promise<boolean> {
  try {
    for await (const { name } of admin.listQueues(topic)) if (name === topic) return true;
  } catch (error) {
    // The permission for one stream is enough to store a schedule.
    if (!isRefusal(error, 'TOPIC_NOT_FOUND', 'FORBIDDEN')) throw error;
  }
  return false;
}

async function recordValue(invocation: Invocation): Promise<Uint8Array> {
  const text = invocation.text('value');
  if (text !== undefined) return Buffer.from(text);
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of invocation.process.stdin) {
    bytes += chunk.length;
    if (bytes > STORED_RECORD_BYTES_MAX) {
      throw new LogError('TOO_LARGE', `The record of a stored schedule has at most ${STORED_RECORD_BYTES_MAX} bytes.`);
    }
    chunks.push(Buffer.from(chunk));
  }
  if (bytes === 0) throw new UsageError('give the value of the record with --value, or on standard input');
  return Buffer.concat(chunks);
}

export const schedulePause: Command = {
  flags: CLIENT_FLAGS,
  run: (invocation) =>
    withClient(invocation, (client) => change(invocation, client, (name) => client.admin.pauseSchedule(name))),
};

export const scheduleResume: Command = {
  flags: CLIENT_FLAGS,
  run: (invocation) =>
    withClient(invocation, (client) => change(invocation, client, (name) => client.admin.resumeSchedule(name))),
};

export const scheduleResumeRestored: Command = {
  flags: CLIENT_FLAGS,
  run: (invocation) =>
    withClient(invocation, async (client) => {
      const resumed = await resumeRestored(client);
      const text = `Resumed ${countOf(resumed, 'schedule')}.\n`;
      invocation.terminal.out.writeText(renderDocument(invocation.output, { resumed }, () => text));
    }),
};

/** @returns their number. */
async function resumeRestored({ admin }: Client): Promise<number> {
  const names: string[] = [];
  for await (const { name, pausedBy } of admin.listSchedules()) if (pausedBy === 'restore') names.push(name);
  for (let at = 0; at < names.length; at += RESUMED_AT_ONCE) {
    await Promise.all(names.slice(at, at + RESUMED_AT_ONCE).map((name) => admin.resumeSchedule(name)));
  }
  return names.length;
}

/** Prints the schedule that `request` returns, and how it differs from the one before. */
async function change(
  invocation: Invocation,
  client: Client,
  request: (name: string) => Promise<StoredSchedule>,
): Promise<void> {
  const { terminal, output } = invocation;
  const name = invocation.argument('schedule');
  const before = await findStored(client, name);
  const after = await request(name);
  if (before !== undefined)
    reportChanges(terminal, `schedule ${name} of ${after.topic}`, settingsOf(before), settingsOf(after));
  terminal.out.writeText(renderDocument(output, after, () => describeSchedule(after)));
}

function settingsOf({ topic, cron, everyMs, timeZone, missed, maxRuns, pausedBy, record }: StoredSchedule): Settings {
  const fields = Object.entries(record ?? {}).map(([name, value]) => [name, ifSet(value, JSON.stringify)]);
  return {
    topic,
    cron,
    every: ifSet(everyMs, formatDuration),
    'time-zone': timeZone,
    missed,
    'max-runs': ifSet(maxRuns),
    paused: pausedBy === undefined ? 'off' : 'on',
    ...Object.fromEntries(fields),
  };
}
