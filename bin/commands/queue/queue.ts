/** `logdrive queue create | set | ls | info | resolve | rm`. */

import { countOf, formatDuration, groupDigits } from '../../../src/base/format.ts';
import { readableRate } from '../../../src/base/rates.ts';
import { UsageError } from '../../../src/base/usage-error.ts';
import type { Client, QueueChanges } from '../../../src/client/index.ts';
import {
  BACKOFF_MS_DEFAULT,
  type ChangeableQueueSetting,
  DELIVERIES_DEFAULT,
  JOB_STATES,
  LEASE_MS_DEFAULT,
  LogError,
  type QueueInfo,
  type QueuePartitionInfo,
  type QueueSettings,
} from '../../../src/protocol/index.ts';
import { ifSet, reportChanges, type Settings } from '../../cli/changes.ts';
import { CLIENT_FLAGS, type Command, type Flags, type Invocation } from '../../cli/command.ts';
import { queueDocument, queueSettingsDocument } from '../../cli/documents.ts';
import { ExitError, exitCodeOf } from '../../cli/exit.ts';
import { withClient } from '../../cli/open-client.ts';
import { type Column, renderDocument, renderList, renderTable } from '../../cli/render.ts';
import { parseCount, parseDurationMs, parseRate, parseSessionMs } from '../../cli/values.ts';

const durationsOf = (durations: readonly number[]): string => durations.map(formatDuration).join(',');

function rateOf(perSecond: number | undefined): string {
  if (perSecond === undefined) return '-';
  const { count, unit } = readableRate(perSecond);
  return `${count}/${unit[0]}`;
}

function keyRulesOf({ order, share, perKey, ratePerKey }: QueueSettings): string {
  const limits = [perKey && `${perKey} at a time`, ratePerKey && rateOf(ratePerKey)];
  const rules = [order && 'order', share && 'share', ...limits];
  return rules.filter(Boolean).join(', ') || '-';
}

const QUEUE_COLUMNS: readonly Column<QueueSettings>[] = [
  { title: 'QUEUE', text: (row) => row.name },
  { title: 'FROM', text: (row) => row.from },
  { title: 'DELIVERIES', text: (row) => String(row.maxDeliveries), align: 'right' },
  { title: 'BACKOFF', text: (row) => durationsOf(row.backoffMs) },
  { title: 'HOLD', text: (row) => formatDuration(row.holdMs), align: 'right' },
  { title: 'RATE', text: (row) => rateOf(row.ratePerSecond), align: 'right' },
  { title: 'BY KEY', text: keyRulesOf },
  { title: 'DEAD LETTERS', text: (row) => row.deadLetters || '-' },
];

const PARTITION_COLUMNS: readonly Column<QueuePartitionInfo>[] = [
  { title: 'PARTITION', text: (row) => String(row.partition), align: 'right' },
  ...JOB_STATES.map(
    (state): Column<QueuePartitionInfo> => ({
      title: state.toUpperCase(),
      text: (row) => groupDigits(row.jobs[state]),
      align: 'right',
    }),
  ),
];

function describeQueue(queue: QueueInfo): string {
  const { topic, name, workers, partitions, paused, concurrency } = queue;
  const limit = concurrency === undefined ? '' : `, concurrency ${concurrency}`;
  const lag = partitions.reduce((sum, row) => sum + row.lag, 0);
  const jitter = queue.jitterPercent === undefined ? '' : `, jitter ${queue.jitterPercent}%`;
  const retries = queue.retries === 'step' ? ', retries per step' : '';
  const crashes = queue.maxCrashes === undefined ? '' : `, max crashes ${queue.maxCrashes}`;
  const completed = queue.completed === undefined ? '' : ` of ${countOf(queue.completed, 'completed job')}`;
  const history = queue.history ? `, with history${completed}` : '';
  const notes = `${jitter}${retries}${crashes}${history}${paused ? ', paused' : ''}`;
  const problems = partitions.flatMap(({ partition, blocked, stopped, stuck }) => [
    ...(stuck === undefined ? [] : [`partition ${partition}: ${stuck}\n`]),
    ...(blocked === undefined ? [] : [`partition ${partition}: ${blocked}\n`]),
    ...(stopped === undefined ? [] : [`partition ${partition}: dead letters do not arrive: ${stopped}\n`]),
  ]);
  return [
    `${topic}/${name}: ${countOf(workers, 'worker')}, lag ${countOf(lag, 'record')}${limit}${notes}\n`,
    renderTable(QUEUE_COLUMNS, [queue]),
    renderTable(PARTITION_COLUMNS, partitions),
    ...(problems.length === 0 ? [] : [problems.join('')]),
  ].join('\n');
}

const printQueue = (invocation: Invocation, info: QueueInfo): void => {
  const queue = queueDocument(info);
  invocation.terminal.out.writeText(renderDocument(invocation.output, queue, () => describeQueue(queue)));
};

/** The flags that `create` and `set` share. A limit can be `none`. */
const SETTING_FLAGS = {
  'max-deliveries': {
    kind: 'text',
    description: `Maximum deliveries of a job before it is dead-lettered. Default: ${DELIVERIES_DEFAULT}.`,
    placeholder: 'N',
  },
  backoff: {
    kind: 'text',
    description: `Delays before successive retries; the last one repeats. Default: ${durationsOf(BACKOFF_MS_DEFAULT)}.`,
    placeholder: 'DURATIONS',
  },
  jitter: {
    kind: 'text',
    description: 'Shorten each backoff delay by a random part of up to this percentage. Default: 0.',
    placeholder: 'PERCENT',
  },
  retries: {
    kind: 'text',
    description: 'With "step", each new step starts the deliveries and the backoff again. Default: job.',
    placeholder: 'job|step',
  },
  'max-crashes': {
    kind: 'text',
    description: 'Number of expired leases that a job survives. Default: they count as deliveries.',
    placeholder: 'N',
  },
  rate: {
    kind: 'text',
    description: 'Maximum number of jobs per second, or per period, as in 100/m.',
    placeholder: 'RATE',
  },
  'rate-per-key': { kind: 'text', description: 'Like --rate, for each key.', placeholder: 'RATE' },
  hold: {
    kind: 'text',
    description: `Lease: how long a silent worker keeps its jobs. Default: ${formatDuration(LEASE_MS_DEFAULT)}.`,
    placeholder: 'DURATION',
  },
  order: {
    kind: 'text',
    description: 'With "key", deliver a job only after the previous job with the same key is settled.',
    placeholder: 'key',
  },
  share: { kind: 'text', description: 'With "key", serve keys in round-robin order.', placeholder: 'key' },
  'per-key': { kind: 'text', description: 'Maximum number of running jobs per key.', placeholder: 'N' },
  concurrency: { kind: 'text', description: 'Maximum number of running jobs; needs one partition.', placeholder: 'N' },
  'expires-after': {
    kind: 'text',
    description: 'Delete the queue after this long without workers. Default: never.',
    placeholder: 'DURATION',
  },
  'dead-letters': {
    kind: 'text',
    description: 'Dead-letter topic, created if necessary. Default: <topic>.dead.',
    placeholder: 'TOPIC',
  },
  'without-dead-letters': { kind: 'switch', description: 'Drop dead letters.' },
  history: { kind: 'switch', description: 'Keep the results and steps of finished jobs; --no-history stops.' },
  paused: { kind: 'switch', description: 'Stop delivering jobs; --no-paused resumes.' },
} satisfies Flags;

type SettingFlag = keyof typeof SETTING_FLAGS;

export const queueCreate: Command = {
  flags: {
    ...CLIENT_FLAGS,
    from: {
      kind: 'text',
      description:
        'earliest, or latest for new records only. Default: after a deleted queue of this name, else earliest.',
      placeholder: 'PLACE',
    },
    ...SETTING_FLAGS,
    steps: { kind: 'switch', description: 'Also create <topic>.steps, which stores the results of job steps.' },
  },
  examples: [
    ['$0 queue create mails', 'a queue with its topic, and the defaults of client.queue()'],
    ['$0 queue create orders mails --backoff 5s,1m,1h', 'wait longer before each attempt'],
    ['$0 queue create orders crm --rate 50', 'protect a slow receiver'],
    ['$0 queue create orders digests --rate-per-key 1/h', 'start one job per key and hour'],
    ['$0 queue create orders billing --order key', "bill each customer's orders in sequence"],
  ],
  run: async (invocation) => {
    const topic = invocation.argument('topic');
    const name = invocation.optionalArgument('queue');
    const from = fromOf(invocation);
    const given = { ...settingsOf(invocation), ...(from !== undefined && { from }) };
    if (name === undefined && given.paused !== undefined)
      throw new UsageError('--paused needs both a topic and a queue; or use `queue set` later');
    // A new queue has no limit that could be removed.
    const settings = Object.entries(given).filter(([, value]) => value !== null);
    const spec = { topic, name: name ?? topic, steps: invocation.isOn('steps'), ...Object.fromEntries(settings) };
    await withClient(invocation, async (client) => {
      // client.queue() would tolerate other limits, and advise an option that only programs have.
      if (name === undefined && !(await findQueue(client, topic, topic))) await client.queue(topic, given);
      printQueue(invocation, await client.admin.ensureQueue(spec));
    });
  },
};

/** Returns undefined if the topic or the queue does not exist. */
async function findQueue({ admin }: Client, topic: string, name: string): Promise<QueueSettings | undefined> {
  try {
    for await (const queue of admin.listQueues(topic)) if (queue.name === name) return queue;
  } catch (error) {
    if (!LogError.is(error) || error.code !== 'TOPIC_NOT_FOUND') throw error;
  }
  return undefined;
}

function fromOf(invocation: Invocation): 'earliest' | 'latest' | undefined {
  const from = invocation.text('from');
  if (from === undefined || from === 'earliest' || from === 'latest') return from;
  throw new UsageError(`--from must be earliest or latest, not '${from}'`);
}

export const queueSet: Command = {
  flags: { ...CLIENT_FLAGS, ...SETTING_FLAGS },
  examples: [
    ['$0 queue set orders crm --rate 20', 'change one setting and keep the others'],
    ['$0 queue set orders crm --rate none --paused', 'remove the rate limit, and pause the queue'],
  ],
  run: async (invocation) => {
    const changes = settingsOf(invocation);
    if (Object.keys(changes).length === 0) throw new UsageError('a setting to change is missing');
    const [topic, queue] = namesOf(invocation);
    await withClient(invocation, async (client) => {
      const before = await findQueue(client, topic, queue);
      const info = await client.admin.setQueue(topic, queue, changes);
      reportChanges(invocation.terminal, `queue ${queue} of ${topic}`, before ? asFlags(before) : {}, asFlags(info));
      printQueue(invocation, info);
      for (const { partition, reason } of info.missing ?? []) {
        invocation.terminal.warn(`partition ${partition} applies the change later: ${reason}`);
      }
    });
  },
};

function asFlags(queue: QueueSettings): Settings {
  return {
    'max-deliveries': String(queue.maxDeliveries),
    backoff: durationsOf(queue.backoffMs),
    jitter: `${queue.jitterPercent ?? 0}%`,
    retries: queue.retries ?? 'job',
    'max-crashes': ifSet(queue.maxCrashes),
    rate: ifSet(queue.ratePerSecond, rateOf),
    'rate-per-key': ifSet(queue.ratePerKey, rateOf),
    hold: formatDuration(queue.holdMs),
    order: queue.order,
    share: queue.share,
    'per-key': ifSet(queue.perKey),
    concurrency: ifSet(queue.concurrency),
    'expires-after': ifSet(queue.expiresAfterMs, formatDuration),
    'dead-letters': queue.deadLetters || undefined,
    history: queue.history ? 'on' : 'off',
    paused: queue.paused ? 'on' : 'off',
  } satisfies Record<Exclude<SettingFlag, 'without-dead-letters'>, string | undefined>;
}

/** Returns the settings that were given. The others keep their current or default values. */
function settingsOf(invocation: Invocation): QueueChanges {
  const given = <T>(flag: SettingFlag, parse: (flag: string, text: string) => T): T | undefined => {
    const text = invocation.text(flag);
    return text === undefined ? undefined : parse(`--${flag}`, text);
  };
  const switched = (flag: SettingFlag): boolean | undefined =>
    invocation.given()[flag] === undefined ? undefined : invocation.isOn(flag);
  const count = (flag: string, text: string): number => parseCount(flag, text, 1);
  const limit = (flag: string, text: string): number | null => (text === 'none' ? null : count(flag, text));
  const rate = (flag: string, text: string): number | null => (text === 'none' ? null : parseRate(flag, text));
  const isWithout = invocation.isOn('without-dead-letters');
  const deadLetters = invocation.text('dead-letters');
  if (isWithout && deadLetters !== undefined) {
    throw new UsageError('--without-dead-letters cannot be combined with --dead-letters');
  }
  const settings: { readonly [Name in ChangeableQueueSetting]: QueueChanges[Name] | undefined } = {
    maxDeliveries: given('max-deliveries', count),
    // itemsOf() does not fit here, because a duration may contain a space, as in `10 s`.
    backoffMs: given('backoff', (flag, text) => text.split(',').map((each) => parseDurationMs(flag, each.trim()))),
    jitterPercent: given('jitter', parsePercent),
    retries: given('retries', parseRetries),
    maxCrashes: given('max-crashes', limit),
    holdMs: given('hold', parseSessionMs),
    ratePerSecond: given('rate', rate),
    ratePerKey: given('rate-per-key', rate),
    order: given('order', parseRule),
    share: given('share', parseRule),
    perKey: given('per-key', limit),
    concurrency: given('concurrency', limit),
    expiresAfterMs: given('expires-after', (flag, text) => (text === 'none' ? null : parseDurationMs(flag, text))),
    deadLetters: isWithout ? false : deadLetters,
    history: switched('history'),
    paused: switched('paused'),
  };
  return Object.fromEntries(Object.entries(settings).filter(([, value]) => value !== undefined));
}

function parsePercent(flag: string, text: string): number {
  const percent = Number(/^(\d+)%?$/.exec(text)?.[1]);
  if (percent <= 100) return percent;
  throw new UsageError(`${flag} must be a whole percentage from 0 to 100, not '${text}'`);
}

function parseRetries(flag: string, text: string): 'job' | 'step' {
  if (text === 'job' || text === 'step') return text;
  throw new UsageError(`${flag} must be job or step, not '${text}'`);
}

function parseRule(flag: string, text: string): 'key' | 'none' {
  if (text === 'key' || text === 'none') return text;
  throw new UsageError(`${flag} can only be key, not '${text}'; none removes it`);
}

export const queueList: Command = {
  flags: CLIENT_FLAGS,
  run: (invocation) =>
    withClient(invocation, async (client) => {
      const queues: QueueSettings[] = [];
      for await (const queue of client.admin.listQueues(invocation.argument('topic'))) queues.push(queue);
      invocation.terminal.out.writeText(
        renderList(invocation.output, QUEUE_COLUMNS, queues.map(queueSettingsDocument)),
      );
    }),
};

export const queueInfo: Command = {
  flags: CLIENT_FLAGS,
  run: (invocation) =>
    withClient(invocation, async (client) => {
      const { terminal } = invocation;
      const [topic, queue] = namesOf(invocation);
      const info = await client.admin.describeQueue(topic, queue, { partial: true, completed: true });
      printQueue(invocation, info);
      for (const { partition, reason } of info.missing ?? []) terminal.warn(`partition ${partition}: ${reason}`);
      if (info.missing !== undefined) throw new ExitError(exitCodeOf(new LogError('NO_LEADER')));
    }),
};

export const queueResolve: Command = {
  flags: {
    ...CLIENT_FLAGS,
    drop: { kind: 'switch', description: 'Drop the stalled dead letters instead of resending them.' },
  },
  run: async (invocation) => {
    const [topic, queue] = namesOf(invocation);
    const drop = invocation.isOn('drop');
    await withClient(invocation, async (client) => {
      const records = await client.admin.resolveDeadLetters(topic, queue, { drop });
      const text = `${drop ? 'Dropped' : 'Sent'} ${countOf(records, 'record')}${drop ? '' : ' again'}.\n`;
      invocation.terminal.out.writeText(renderDocument(invocation.output, { topic, queue, drop, records }, () => text));
      invocation.terminal.info(`Resolved the stalled dead letters of queue ${queue} of ${topic}.`);
    });
  },
};

export const queueRemove: Command = {
  flags: CLIENT_FLAGS,
  run: async (invocation) => {
    const [topic, queue] = namesOf(invocation);
    await withClient(invocation, (client) => client.admin.deleteQueue(topic, queue));
    invocation.terminal.info(`Deleted queue ${queue} of ${topic}. The records of the topic stay.`);
  },
};

/** Without a name, the queue is the one of `queue create TOPIC`. */
export function namesOf(invocation: Invocation): [topic: string, queue: string] {
  const topic = invocation.argument('topic');
  return [topic, invocation.optionalArgument('queue') ?? topic];
}
