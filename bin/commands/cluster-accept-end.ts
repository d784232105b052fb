/** `logdrive cluster accept-end`: shows what the logs of one running node have lost, and continues without it. */
import { createInterface } from 'node:readline/promises';
import { UsageError } from '../../src/base/usage-error.ts';
import type { Client, LogEndInfo } from '../../src/client/index.ts';
import { CLIENT_FLAGS, type Command, type Invocation } from '../cli/command.ts';
import { withClient } from '../cli/open-client.ts';
import { renderDocument } from '../cli/render.ts';
import { parseCount } from '../cli/values.ts';

export const CATALOG_LOG = 0;
export const CATALOG_WARNING =
  'Recent changes of topics, users and permissions may be lost, including revocations: revoke those tokens again.';
export const JOBS_WARNING: string =
  'With several voters, new jobs reuse the ids of lost ones, and inherit their steps, ' +
  'answers, history and idempotency keys. In that case, delete the streams of lost jobs in TOPIC.steps before ' +
  'workers continue: see "Accept a loss" in docs/troubleshooting.md.';

export const clusterAcceptEnd: Command = {
  flags: {
    ...CLIENT_FLAGS,
    log: { kind: 'text', description: 'Only the log with this number.', placeholder: 'N' },
    'dry-run': { kind: 'switch', description: 'Only show what is known and what could be lost.' },
    yes: { kind: 'switch', short: 'y', description: 'Accept without confirmation.' },
  },
  examples: [
    ['$0 cluster accept-end --dry-run', 'show what the logs of one node have lost'],
    ['$0 cluster accept-end --data-dir ./data --log 0', 'continue with what is left of the catalog'],
  ],
  run: async (invocation) => {
    const text = invocation.text('log');
    const only = text === undefined ? undefined : parseCount('--log', text);
    await withClient(invocation, (client) => acceptEnds(invocation, client, only), { discover: false });
  },
};

async function acceptEnds(invocation: Invocation, { admin }: Client, only: number | undefined): Promise<void> {
  const { terminal, output } = invocation;
  const { node, logs: all } = await admin.listLogEnds();
  const logs = all.filter(({ log }) => only === undefined || log === only);
  if (only !== undefined && logs.length === 0) throw new UsageError(`log ${only} has no end to accept on ${node}`);
  const preview = (): string => logs.map((end) => describe(node, end)).join('\n') || `${node} has no end to accept\n`;
  terminal.out.writeText(renderDocument(output, { node, logs }, preview));
  await terminal.out.flushed();
  const hasCatalog = logs.some(({ log }) => log === CATALOG_LOG);
  if (hasCatalog) terminal.warn(CATALOG_WARNING);
  if (logs.some(({ log }) => log !== CATALOG_LOG)) terminal.warn(JOBS_WARNING);
  if (logs.length === 0 || invocation.isOn('dry-run')) return;
  if (!invocation.isOn('yes')) await confirm(invocation, node);
  for (const { log, lostEntries } of logs) {
    await admin.acceptLogEnd({ node, log, lostEntries });
    terminal.info(`accepted the end of log ${log} on ${node}`);
  }
  if (hasCatalog) terminal.info('other logs may only open now: run this command again to check them');
}

function describe(node: string, end: LogEndInfo): string {
  const { log, topic, partition, state, lostEntries, lastIndex, lastTerm, nextOffset, voters, absent } = end;
  const name = log === CATALOG_LOG ? 'the catalog' : `partition ${partition} of ${topic}`;
  const lost =
    lostEntries > 0 ? `at least ${lostEntries} flushed entries` : 'unknown; the write may only be unfinished';
  const risk =
    log === CATALOG_LOG
      ? 'every later change of the cluster'
      : `acknowledged records from offset ${nextOffset} on; new records reuse their offsets`;
  return [
    `log ${log} on ${node}, ${name}: ${state}`,
    `  kept:    up to entry ${lastIndex} of term ${lastTerm}`,
    `  lost:    ${lost}`,
    `  at risk: ${risk}`,
    `  voters:  ${voters.join(', ')}`,
    ...(absent.length === 0 ? [] : [`  absent:  ${absent.join(', ')}; if they can return, start them instead`]),
    '',
  ].join('\n');
}

/** @throws UsageError unless the user types the id of the node. */
async function confirm({ process }: Invocation, node: string): Promise<void> {
  if (process.stdin.isTTY !== true) throw new UsageError('standard input is not a terminal: accepting requires --yes');
  const prompt = createInterface({ input: process.stdin, output: process.stderr });
  const answer = await prompt.question('Give up what these logs have lost? Type the id of the node: ');
  prompt.close();
  if (answer !== node) throw new UsageError(`nothing was accepted: the id typed was '${answer}'`);
}
