/** `logdrive mirror` and its subcommands `status`, `promote`, `switch` and `reinstate`. */

import { countOf, formatBytes, groupDigits } from '../../../src/base/format.ts';
import { UsageError } from '../../../src/base/usage-error.ts';
import { type Client, connect, createClient, nodePlatform } from '../../../src/client/index.ts';
import { itemsOf } from '../../../src/config/text.ts';
import { isCovered } from '../../../src/protocol/index.ts';
import { expectLevelMin } from '../../../src/tools/copy/level-check.ts';
import { PRODUCERS_START_OVER } from '../../../src/tools/copy/start-over.ts';
import { runMirror } from '../../../src/tools/mirror/mirror.ts';
import { type Promoted, promote } from '../../../src/tools/mirror/promotion.ts';
import { demotedIn, reinstate, reinstateUnchecked } from '../../../src/tools/mirror/reinstatement.ts';
import type { Lags } from '../../../src/tools/mirror/session.ts';
import { readStatus, type StatusRow } from '../../../src/tools/mirror/status.ts';
import { type SwitchParts, switchOver } from '../../../src/tools/mirror/switch.ts';
import { INTERVALS } from '../../../src/tools/mirror/timing.ts';
import { CLIENT_FLAGS, type Command, type Flags, type Invocation } from '../../cli/command.ts';
import { EXIT_OTHER, ExitError } from '../../cli/exit.ts';
import { failIfOmitted } from '../../cli/omissions.ts';
import { requestTimeoutMs, securityOf } from '../../cli/open-client.ts';
import { type Column, renderDocument, renderList } from '../../cli/render.ts';
import { onStopSignal } from '../../cli/signals.ts';
import { shownTime } from '../../cli/times.ts';
import { parseTimeoutMs } from '../../cli/values.ts';

function sideFlags(side: 'from' | 'to', what: string): Flags {
  const { 'token-file': tokenFile } = CLIENT_FLAGS;
  return {
    [side]: { kind: 'text', description: `Nodes of ${what}, in the format of --server.`, placeholder: 'ADDRESSES' },
    [`${side}-token-file`]: { ...tokenFile!, description: `File with the access token for ${what}.` },
    [`${side}-ca`]: { kind: 'text', description: `File with the CA certificates of ${what}.`, placeholder: 'FILE' },
  };
}

const { timeout, plaintext } = CLIENT_FLAGS;
const TO_FLAGS: Flags = { ...sideFlags('to', 'the target cluster'), timeout: timeout!, plaintext: plaintext! };
const TOPIC_FLAG = {
  kind: 'list',
  short: 't',
  description: "Include only this topic or prefix, such as 'orders*'; repeatable. Default: all topics.",
  placeholder: 'T',
} as const;

/** Matches a value of --discard-from: records of a partition, delayed or prepared records, or a whole copy. */
const DISCARDED = /^[^/:]+\/(\d+:\d+-\d+(@\d+)?|(later|prepared):\d+-[\da-f]+|copy:\d+)$/;

export const mirror: Command = {
  flags: {
    ...sideFlags('from', 'the source cluster'),
    ...TO_FLAGS,
    topic: TOPIC_FLAG,
    'discard-from': {
      kind: 'list',
      description: 'Delete data that exists only in the target. The command prints the value to pass when needed.',
      placeholder: 'RECORDS',
    },
    metrics: {
      kind: 'text',
      description: "Serve each topic's lag for Prometheus at this address, under /metrics.",
      placeholder: 'HOST:PORT',
    },
  },
  examples: [
    ["$0 mirror --from eu.example:4437 --to us.example:4437 -t 'orders*'", 'mirror these topics until interrupted'],
  ],
  run,
};

async function run(invocation: Invocation): Promise<void> {
  const { terminal } = invocation;
  const stop = new AbortController();
  const opened: { close(): unknown }[] = [];
  const clientFor = (side: 'from' | 'to'): Client => {
    const client = clientOf(invocation, side);
    opened.push(client);
    return client;
  };
  const offSignals = onStopSignal(invocation.process, () => stop.abort());
  try {
    let lags: Lags | undefined;
    const parts = {
      env: nodePlatform,
      intervals: INTERVALS,
      source: clientFor('from'),
      target: clientFor('to'),
      sourceName: invocation.text('from')!.split(',')[0]!.trim(),
      topics: patternsOf(invocation),
      discarded: discardedOf(invocation),
      log: (line: string) => terminal.info(`${new Date().toISOString()} ${line}`),
      onSession: (current: Lags | undefined) => {
        lags = current;
      },
    };
    const metrics = invocation.text('metrics');
    if (metrics !== undefined) {
      // The metrics server is imported lazily, because it depends on the configuration module.
      const { serveLag } = await import('./lag-server.ts');
      opened.push(await serveLag(metrics, () => lags));
    }
    await runMirror(parts, stop.signal);
  } finally {
    offSignals();
    await Promise.all(opened.map((each) => each.close()));
  }
}

/** The client ignores LOGDRIVE_TOKEN, because one token cannot serve both clusters. */
function clientOf(invocation: Invocation, side: 'from' | 'to'): Client {
  const addresses = invocation.text(side);
  if (addresses === undefined) throw new UsageError(`--${side} is missing: the addresses of a cluster`);
  const options = { clientId: 'logdrive-mirror', requestTimeoutMs: requestTimeoutMs(invocation) };
  return createClient(nodePlatform, addresses, { ...options, ...securityOf(invocation, `${side}-`) });
}

function discardedOf(invocation: Invocation): ReadonlySet<string> {
  const values = invocation.list('discard-from').flatMap((text) => itemsOf(text));
  const wrong = values.find((value) => !DISCARDED.test(value));
  if (wrong !== undefined) throw new UsageError(`--discard-from must be as the mirror printed it, not '${wrong}'`);
  return new Set(values);
}

function patternsOf(invocation: Invocation): readonly string[] {
  const topics = invocation.list('topic');
  return topics.length === 0 ? ['*'] : topics;
}

async function withCluster(
  invocation: Invocation,
  side: 'from' | 'to',
  use: (client: Client) => Promise<void>,
): Promise<void> {
  const addresses = invocation.text(side);
  const what = side === 'to' ? 'the target cluster' : 'the cluster to move from';
  if (addresses === undefined) throw new UsageError(`--${side} is missing: the addresses of ${what}`);
  const options = { clientId: 'logdrive-cli', requestTimeoutMs: requestTimeoutMs(invocation) };
  const client = await connect(addresses, { ...options, ...securityOf(invocation, `${side}-`) });
  try {
    await expectLevelMin(nodePlatform, client, side === 'to' ? 'target' : 'source');
    await use(client);
  } finally {
    await client.close();
  }
}

/** What the subcommands pass to the functions that do their work. */
function partsOf(invocation: Invocation, target: Client): Omit<SwitchParts, 'source' | 'timeoutMs'> {
  const { terminal } = invocation;
  return {
    env: nodePlatform,
    intervals: INTERVALS,
    target,
    topics: patternsOf(invocation),
    log: (line) => terminal.info(line),
    warn: (line) => terminal.warn(line),
  };
}

const dash = <T>(value: T | undefined, text: (value: T) => string): string => (value === undefined ? '-' : text(value));
const isoTime = (ms: number): string => new Date(ms).toISOString();

const STATUS_COLUMNS: readonly Column<StatusRow>[] = [
  { title: 'TOPIC', text: (row) => row.topic },
  { title: 'PARTITION', text: (row) => dash(row.partition, String), align: 'right' },
  { title: 'SOURCE', text: (row) => dash(row.source, String) },
  { title: 'COPIED', text: (row) => dash(row.copied, groupDigits), align: 'right' },
  { title: 'BEHIND', text: (row) => dash(row.lagRecords, groupDigits), align: 'right' },
  { title: 'BYTES', text: (row) => dash(row.lagBytes, formatBytes), align: 'right' },
  { title: 'SECONDS', text: (row) => dash(row.lagSeconds, (seconds) => seconds.toFixed(1)), align: 'right' },
  { title: 'REPORTED', text: (row) => dash(row.reportedAtMs, isoTime) },
  { title: 'STATE', text: (row) => dash(row.stateAtMs, isoTime) },
  { title: 'RECOVERY', text: (row) => dash(row.recoveryPointMs, isoTime) },
];

export const mirrorStatus: Command = {
  flags: { ...TO_FLAGS, topic: TOPIC_FLAG },
  run: (invocation) =>
    withCluster(invocation, 'to', async (target) => {
      const { terminal, output } = invocation;
      const rows = await readStatus(partsOf(invocation, target));
      terminal.out.writeText(renderList(output, STATUS_COLUMNS, rows));
      const unmatched = patternsOf(invocation).filter((one) => !rows.some(({ topic }) => isCovered([one], topic)));
      failWith(invocation, [
        ...rows.flatMap(({ topic, problem }) => (problem === undefined ? [] : [`${topic}: ${problem}`])),
        ...unmatched.map(
          (one) => `${one}: no topic of these is a copy. Check that a mirror runs and reaches its source.`,
        ),
      ]);
    }),
};

export const mirrorPromote: Command = {
  flags: { ...TO_FLAGS, topic: TOPIC_FLAG },
  examples: [["$0 mirror promote --to us.example:4437 -t 'orders*'", 'let applications write to these copies']],
  run: (invocation) =>
    withCluster(invocation, 'to', (target) =>
      failIfOmitted(invocation, async (omit) => {
        print(invocation, await promote({ ...partsOf(invocation, target), omit }));
      }),
    ),
};

export const mirrorSwitch: Command = {
  flags: {
    ...sideFlags('from', 'the cluster to move from'),
    ...TO_FLAGS,
    topic: TOPIC_FLAG,
    wait: {
      kind: 'text',
      description: 'Give up if the mirror has not caught up after this time, before or after the demotion.',
      placeholder: 'DURATION',
      defaultText: '1m',
    },
    force: {
      kind: 'switch',
      description: 'Switch even if a group that commits output has members in the target, and will repeat output.',
    },
  },
  examples: [
    [
      "$0 mirror switch --from eu.example:4437 --to us.example:4437 -t 'orders*'",
      'with producers stopped, promote these copies once they catch up',
    ],
  ],
  async run(invocation) {
    const timeoutMs = parseTimeoutMs('--wait', invocation.text('wait')!);
    await withCluster(invocation, 'from', (source) =>
      withCluster(invocation, 'to', (target) =>
        failIfOmitted(invocation, async (omit) => {
          const parts = { ...partsOf(invocation, target), omit, source, timeoutMs, force: invocation.isOn('force') };
          const { promoted, missed, changed } = await switchOver(parts);
          print(invocation, promoted);
          failWith(invocation, [
            ...promoted.flatMap(lateAppends),
            ...missed.map(lateTopic),
            ...changed.map(lateDelays),
          ]);
        }),
      ),
    );
  },
};

export const mirrorReinstate: Command = {
  flags: {
    ...sideFlags('from', 'the cluster with the demoted topics'),
    ...TO_FLAGS,
    topic: TOPIC_FLAG,
    force: {
      kind: 'switch',
      description: 'Do not ask the target. If it has promoted a topic, both clusters accept writes.',
    },
  },
  examples: [
    ["$0 mirror reinstate --from eu.example:4437 --to us.example:4437 -t 'orders*'", 'stay in the first cluster'],
  ],
  run: (invocation) =>
    withCluster(invocation, 'from', async (source) => {
      const { terminal, output } = invocation;
      const topics = await demotedIn(source, patternsOf(invocation));
      if (topics.length === 0) terminal.warn('no topic of these is demoted');
      else if (invocation.isOn('force'))
        for (const line of await reinstateUnchecked(source, topics)) terminal.caution(line);
      else
        await withCluster(invocation, 'to', (target) => reinstate({ ...partsOf(invocation, target), source }, topics));
      const rows = topics.map(({ name }) => ({ topic: name }));
      const lines = rows.map(({ topic }) => `${topic} is reinstated: applications can write to it\n`);
      terminal.out.writeText(renderDocument(output, rows, () => lines.join('')));
    }),
};

function lateDelays(topic: string): string {
  return `${topic}: delayed records were added, canceled or delivered in the source after they were last copied.`;
}

function lateAppends({ topic, partitions }: Promoted): readonly string[] {
  return partitions.flatMap(({ partition, copied, sourceTail = 0 }) => {
    if (sourceTail <= copied) return [];
    const what = `${topic}/${partition}: the source has appended from offset ${copied} on during the switch`;
    return [`${what}. Unless these are delayed records that came due, only the source has them.`];
  });
}

function lateTopic(topic: string): string {
  return `${topic}: the source has created this topic during the switch, so its records are not in a promoted topic.`;
}

/** Prints each problem once, and ends the command with an error if there is one. */
function failWith({ terminal }: Invocation, problems: readonly string[]): void {
  for (const line of new Set(problems)) terminal.warn(line);
  if (problems.length > 0) throw new ExitError(EXIT_OTHER);
}

function print({ terminal, output }: Invocation, promoted: readonly Promoted[]): void {
  if (promoted.length === 0) throw new UsageError('no topic of these is a copy');
  terminal.out.writeText(renderDocument(output, promoted, () => describe(promoted)));
  for (const line of new Set(promoted.flatMap(({ warnings }) => warnings))) terminal.caution(line);
  terminal.info(PRODUCERS_START_OVER);
}

function describe(promoted: readonly Promoted[]): string {
  const lines = promoted.flatMap(({ topic, source, partitions, queues, waiting }) => [
    `${topic} is promoted: applications can write to it`,
    ...partitions.map(({ partition, copied, timestampMs, sourceTail }) => {
      const last = timestampMs === undefined ? '' : `, the last one of ${shownTime(timestampMs)}`;
      const known = sourceTail === undefined ? 'unknown' : groupDigits(Math.max(sourceTail, copied));
      const tail = `last reported tail in ${source}: ${known}`;
      return `  ${topic}/${partition}: copied below offset ${groupDigits(copied)}${last}; ${tail}`;
    }),
    ...(queues.length === 0 ? [] : [`  ${topic}: queues ${queues.join(', ')}`]),
    ...(waiting === 0 ? [] : [`  ${topic}: ${countOf(waiting, 'delayed record')}`]),
  ]);
  return `${lines.join('\n')}\n`;
}
