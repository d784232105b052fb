/**
 * `logdrive consume`: writes the records of a topic to stdout, each partition in order. Backpressure of stdout reaches
 * the node through the credit of the subscription.
 *
 * If --server names a single node, only that node is used, so that its replica can be inspected.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { UsageError } from '../../../src/base/usage-error.ts';
import type { Client, ReadLevel, Subscription } from '../../../src/client/index.ts';
import { itemsOf } from '../../../src/config/text.ts';
import { cursorIn, LogError, SESSION_MS_DEFAULT } from '../../../src/protocol/index.ts';
import { beingRestored, isClosedForRestore } from '../../../src/protocol/restores.ts';
import { CLIENT_FLAGS, type Command, type Invocation } from '../../cli/command.ts';
import { ExitError } from '../../cli/exit.ts';
import { requestTimeoutMs, withClient } from '../../cli/open-client.ts';
import { onStopPrinting } from '../../cli/signals.ts';
import { parseStartPosition, parseTime } from '../../cli/times.ts';
import { parseCount, parseReadLevels, parseSessionMs } from '../../cli/values.ts';
import { ARCHIVE_TIMEOUT_MS, evictedPartitions, findArchiveProblem } from './archive-problem.ts';
import { printingCursor } from './cursor.ts';
import { consumeInGroup } from './in-group.ts';
import {
  FORMAT_FLAGS,
  formatOf,
  jsonFormat,
  jsonFormatOf,
  type RecordFormat,
  withDeletionNotices,
  withMarkers,
} from './record-format.ts';
import { type Problem, StallDetector, type StallDetectorEnv, type StallDetectorOptions } from './stall-detector.ts';

/** Timeout for requesting the state of the topic while no records arrive. */
const PROBLEM_TIMEOUT_MS = 2_000;
const DESCRIBE_RETRY_MS = 250;

export const consume: Command = {
  flags: {
    ...CLIENT_FLAGS,
    offset: {
      kind: 'text',
      short: 'o',
      description:
        'Where to start: earliest, latest, N, -N (the last N), @time (ISO date, or seconds or ms since 1970). Default: ' +
        'latest, or earliest with -e, --until or --group.',
      placeholder: 'START',
    },
    from: {
      kind: 'text',
      description: 'Start at a saved cursor, or at earliest or latest, and print the next cursor to stderr on exit.',
      placeholder: 'CURSOR',
    },
    count: { kind: 'text', short: 'n', description: 'Stop after N records.', placeholder: 'N' },
    'exit-at-tail': {
      kind: 'switch',
      short: 'e',
      description: 'Stop at the current end of the topic instead of waiting for new records.',
    },
    until: {
      kind: 'text',
      description:
        'Stop before the first record appended at or after this time (ISO date, or seconds or ms since 1970).',
      placeholder: 'TIME',
    },
    ...FORMAT_FLAGS,
    markers: {
      kind: 'switch',
      description:
        'Print all markers of streams as stored. By default only deletions are shown, and with --no-markers none.',
    },
    'any-order': {
      kind: 'switch',
      description:
        'Read added partitions immediately. By default they wait for earlier records, so that keys stay in order.',
    },
    'ignore-missed-deletions': {
      kind: 'switch',
      description: 'Only warn if compaction has removed tombstones that were not read.',
    },
    level: {
      kind: 'text',
      description: 'Read level: any, atLeast (requires --token), linearizable, lease.',
      placeholder: 'LEVEL',
      defaultText: 'any',
    },
    token: {
      kind: 'text',
      description: 'Read token from an append or a read, whose records must be visible. Implies --level atLeast.',
      placeholder: 'TOKEN',
    },
    partition: { kind: 'text', short: 'p', description: 'Read only this partition. Default: all.', placeholder: 'N' },
    group: {
      kind: 'text',
      short: 'g',
      description: 'Join this consumer group: share the partitions, and resume from its saved positions.',
      placeholder: 'GROUP',
    },
    session: {
      kind: 'text',
      description: 'With --group: session timeout, after which other consumers take over the partitions.',
      placeholder: 'DURATION',
      defaultText: `${SESSION_MS_DEFAULT / 1_000}s`,
    },
  },
  examples: [
    ['$0 consume orders -o earliest -e', 'all records acknowledged so far'],
    ['$0 consume orders -o @2026-12-01 --until 2026-12-02', 'all records appended on that day'],
    ["$0 consume orders -f '%o %k: %s\\n'", 'new records, with offset and key'],
    ['$0 consume orders --group billing', 'run on several machines to divide the records among them'],
  ],
  run: runConsume,
};

async function runConsume(invocation: Invocation): Promise<void> {
  const servers = invocation.text('server')!;
  const group = groupOf(invocation);
  const isOneServer = itemsOf(servers).length === 1 && group === undefined;
  const to = endOf(invocation);
  const markers = invocation.given().markers === undefined ? 'delete' : invocation.isOn('markers');
  const format = formatOf(invocation);
  const [offset, partition, count] = ['offset', 'partition', 'count'].map((flag) => invocation.text(flag));
  // The flags are parsed before connecting, because an invalid flag must fail at once.
  const plan: Plan = {
    format: markers === 'delete' ? withDeletionNotices(format, invocation.terminal) : withMarkers(format),
    markers,
    keepKeyOrder: !invocation.isOn('any-order'),
    onMissedDeletions: invocation.isOn('ignore-missed-deletions') ? 'warn' : 'error',
    // Reading from the latest record to the current end would return nothing.
    from:
      offset === undefined
        ? to === undefined && group === undefined
          ? 'latest'
          : 'earliest'
        : parseStartPosition('--offset', offset, invocation.terminal),
    cursor: cursorOf(invocation),
    partitions: partition === undefined ? undefined : [parseCount('--partition', partition)],
    countMax: count === undefined ? undefined : parseCount('--count', count),
    to,
    group,
    ...parseReadLevels(
      invocation.given().level === undefined ? undefined : invocation.text('level'),
      invocation.text('token'),
    ),
  };
  if (invocation.isOn('raw')) invocation.terminal.out.escapesControls = false;
  const discover = !isOneServer;
  const use = async (client: Client): Promise<void> => {
    if (invocation.terminal.isVerbose) await printNodes(invocation, client, isOneServer);
    // Reports a missing topic also if no records are requested.
    if (plan.countMax === 0) await client.admin.describeTopic(invocation.argument('topic'));
    else if (plan.group === undefined) await consumeUntilInterrupt(invocation, client, plan, discover);
    else await runInGroup(invocation, client, plan, plan.group);
  };
  await withClient(invocation, use, { discover });
}

interface Plan {
  readonly format: RecordFormat;
  readonly markers: 'delete' | boolean;
  readonly keepKeyOrder: boolean;
  readonly onMissedDeletions: 'warn' | 'error';
  readonly from: ReturnType<typeof parseStartPosition>;
  /** The value of --from, which replaces `from`. */
  readonly cursor: string | undefined;
  /** The partitions to read; undefined for all. */
  readonly partitions: readonly number[] | undefined;
  readonly countMax: number | undefined;
  /** Where to stop; undefined to keep waiting for new records. */
  readonly to: 'tail' | { readonly timestamp: number } | undefined;
  /** The consumer group to join, if any. */
  readonly group: { readonly group: string; readonly sessionMs: number } | undefined;
  readonly level?: ReadLevel;
  readonly tokens?: readonly string[];
}

/** A group chooses the partitions, and it has no end. */
const NOT_IN_GROUP = ['from', 'partition', 'exit-at-tail', 'until', 'level', 'token'] as const;

function groupOf(invocation: Invocation): Plan['group'] {
  const given = invocation.given();
  const group = invocation.text('group');
  if (group === undefined) {
    if (given.session !== undefined) throw new UsageError('--session requires --group');
    return undefined;
  }
  const other = NOT_IN_GROUP.find((flag) => given[flag] !== undefined);
  if (other !== undefined) throw new UsageError(`--group cannot be combined with --${other}`);
  return { group, sessionMs: parseSessionMs('--session', invocation.text('session')!) };
}

function cursorOf(invocation: Invocation): Plan['cursor'] {
  const from = invocation.text('from');
  if (from === undefined) return undefined;
  if (invocation.given().offset !== undefined) throw new UsageError('--from cannot be combined with --offset');
  cursorIn(from);
  return from;
}

function endOf(invocation: Invocation): Plan['to'] {
  const stopsAtTail = invocation.isOn('exit-at-tail');
  const until = invocation.text('until');
  if (until === undefined) return stopsAtTail ? 'tail' : undefined;
  if (stopsAtTail) throw new UsageError('--until cannot be combined with --exit-at-tail');
  return { timestamp: parseTime('--until', until, invocation.terminal) };
}

/** JSON depends on the topic's compaction. Like a subscription, the request for it is retried without limit. */
async function formatForTopic(
  invocation: Invocation,
  { admin }: Client,
  plan: Plan,
  signal?: AbortSignal,
): Promise<RecordFormat> {
  if (formatOf(invocation) !== jsonFormat) return plan.format;
  for (;;) {
    try {
      const topic = await admin.describeTopic(invocation.argument('topic'), signal && { signal });
      return withMarkers(jsonFormatOf(topic, invocation.isOn('nulls')));
    } catch (error) {
      signal?.throwIfAborted();
      if (!LogError.is(error) || !error.retriable) throw error;
    }
    await sleep(DESCRIBE_RETRY_MS);
  }
}

/** Prints the node that serves the records, or every node that the client connects to. */
async function printNodes({ terminal }: Invocation, client: Client, isOneServer: boolean): Promise<void> {
  const events = client.events();
  const { nodeId } = await client.admin.cluster();
  terminal.debug(`logdrive: ${isOneServer ? 'served by' : 'connected to'} ${nodeId}`);
  const follow = async (): Promise<void> => {
    for await (const event of events) {
      if (event.kind === 'connected') terminal.debug(`logdrive: connected to ${event.node} (${event.url})`);
      if (event.kind === 'reconnecting')
        terminal.debug(`logdrive: lost the connection to ${event.node}: ${event.error.message}`);
    }
  };
  // The loop ends when the client closes.
  void follow();
}

/** Requests the state of the topic. @returns why it delivers no records; undefined if there is no known problem. */
async function findProblem(
  invocation: Invocation,
  plan: Plan,
  discover: boolean,
  cursor: string | undefined,
): Promise<Problem | undefined> {
  const name = invocation.argument('topic');
  const from = cursor ?? plan.from ?? 'latest';
  try {
    let problem: Problem | undefined;
    let evicted: readonly number[] = [];
    const describe = async (client: Client): Promise<void> => {
      const topic = await client.admin.describeTopic(name);
      if (isClosedForRestore(topic)) problem = beingRestored(name);
      const leaderless = topic.partitions.find((each) => each.leader === undefined && isWanted(plan, each.partition));
      if (leaderless !== undefined)
        problem = { message: `Partition ${leaderless.partition} of ${name} has no leader.` };
      evicted = evictedPartitions(topic, from).filter((partition) => isWanted(plan, partition));
    };
    await withClient(invocation, describe, { discover, requestTimeoutMs: PROBLEM_TIMEOUT_MS });
    // `from` does not say where a group reads.
    if (problem !== undefined || evicted.length === 0 || plan.group !== undefined) return problem;
    const read = async (client: Client): Promise<void> => {
      problem = await findArchiveProblem(client, name, evicted, from);
    };
    await withClient(invocation, read, { discover, requestTimeoutMs: ARCHIVE_TIMEOUT_MS });
    return problem;
  } catch (error) {
    return error as Error;
  }
}

function newStallDetector(
  invocation: Invocation,
  findProblem: StallDetectorEnv['findProblem'],
  options: StallDetectorOptions,
): StallDetector {
  const env: StallDetectorEnv = {
    findProblem,
    log: (line) => invocation.terminal.info(line),
    every: (periodMs, fn) => {
      const timer = setInterval(fn, periodMs);
      return { cancel: () => clearInterval(timer) };
    },
  };
  return new StallDetector(env, options);
}

function isWanted({ partitions }: Plan, partition: number): boolean {
  return partitions === undefined || partitions.includes(partition);
}

async function runInGroup(
  invocation: Invocation,
  client: Client,
  plan: Plan,
  group: NonNullable<Plan['group']>,
): Promise<void> {
  const { terminal } = invocation;
  const write = (bytes: Uint8Array): void => terminal.out.write(bytes);
  const diagnose = (): Promise<Problem | undefined> => findProblem(invocation, plan, true, undefined);
  const stalls = newStallDetector(invocation, diagnose, { limitMs: undefined, onFailure: () => undefined });
  try {
    const format = await formatForTopic(invocation, client, plan);
    await consumeInGroup(client, invocation, {
      topic: invocation.argument('topic'),
      options: {
        ...group,
        from: plan.from,
        markers: plan.markers,
        keepKeyOrder: plan.keepKeyOrder,
        onMissedDeletions: plan.onMissedDeletions,
      },
      countMax: plan.countMax ?? Number.POSITIVE_INFINITY,
      write: (record) => format(record, write),
      stalls,
    });
  } finally {
    stalls.stop();
  }
}

async function consumeUntilInterrupt(
  invocation: Invocation,
  client: Client,
  plan: Plan,
  discover: boolean,
): Promise<void> {
  const { process } = invocation;
  const { from, partitions, to, level, tokens } = plan;
  const subscription = client.topic(invocation.argument('topic')).subscribe({
    from: plan.cursor ?? from,
    markers: plan.markers,
    keepKeyOrder: plan.keepKeyOrder,
    onMissedDeletions: plan.onMissedDeletions,
    ...(partitions !== undefined && { partitions }),
    ...(to !== undefined && { to }),
    ...(level !== undefined && { level }),
    ...(tokens !== undefined && { tokens }),
  });
  /** Aborted, with the reason, if the subscription was ended early. */
  const end = new AbortController();
  // Closing the subscription ends the loop in writeRecords() without an error.
  const endWith = (error: Error): void => {
    end.abort(error);
    void subscription.close();
  };
  const offSignals = onStopPrinting(process, (exitCode) => endWith(new ExitError(exitCode)));
  const isComplete = to === 'tail' || (to !== undefined && to.timestamp <= Date.now());
  const cursor = (): string | undefined => subscription.cursor ?? plan.cursor;
  const stalls = newStallDetector(invocation, () => findProblem(invocation, plan, discover, cursor()), {
    limitMs: isComplete ? requestTimeoutMs(invocation) : undefined,
    onFailure: endWith,
  });
  try {
    const writeWith = async (writer: typeof writeRecords): Promise<void> => {
      const format = await formatForTopic(invocation, client, plan, end.signal);
      await writer(invocation, subscription, { ...plan, format }, stalls);
    };
    if (plan.cursor === undefined) await writeWith(writeRecords);
    else await printingCursor(invocation, cursor, () => writeWith(writeSingly));
  } finally {
    offSignals();
    stalls.stop();
    await subscription.close();
    // Records that were received before a failure are printed before the error.
    await invocation.terminal.out.flushed();
  }
  end.signal.throwIfAborted();
}

/** Takes records one by one, so that the cursor is exact after --count. */
async function writeSingly(
  { terminal }: Invocation,
  subscription: Subscription<Uint8Array>,
  plan: Plan,
  stalls: StallDetector,
): Promise<void> {
  const { out } = terminal;
  let left = plan.countMax ?? Number.POSITIVE_INFINITY;
  // The cursor would omit a partition whose tail is not known yet.
  if (plan.cursor === 'latest') await Promise.allSettled([subscription.started()]);
  for await (const record of subscription) {
    stalls.onRecords();
    plan.format(record, (bytes) => out.write(bytes));
    if (--left === 0) break;
    if (out.isFull) await out.flushed();
    stalls.onWaiting();
  }
}

async function writeRecords(
  invocation: Invocation,
  subscription: Subscription<Uint8Array>,
  plan: Plan,
  stalls: StallDetector,
): Promise<void> {
  const { out } = invocation.terminal;
  const write = (bytes: Uint8Array): void => out.write(bytes);
  let left = plan.countMax ?? Number.POSITIVE_INFINITY;
  for await (const batch of subscription.batches()) {
    stalls.onRecords();
    for (const record of batch.records) {
      plan.format(record, write);
      if (--left === 0) return;
    }
    if (out.isFull) await out.flushed();
    stalls.onWaiting();
  }
}
