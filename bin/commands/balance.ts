/** `logdrive cluster balance` and `logdrive topic move`. */

import { countOf, formatAge, formatBytes, groupDigits } from '../../src/base/format.ts';
import { UsageError } from '../../src/base/usage-error.ts';
import type { BalancePlan, BalanceStatus, Client } from '../../src/client/index.ts';
import { CLIENT_FLAGS, type Command, type Invocation } from '../cli/command.ts';
import { WAIT_FLAG, waitForMoves } from '../cli/moves.ts';
import { withClient } from '../cli/open-client.ts';
import { namedPartition, onlyPartition, PARTITION_FLAG } from '../cli/partition-flag.ts';
import { type Column, renderDocument, renderTable } from '../cli/render.ts';
import { parseBytes } from '../cli/values.ts';

type PlannedNode = BalancePlan['nodes'][number];

function changeColumn(title: string, field: keyof PlannedNode['after'], format = groupDigits): Column<PlannedNode> {
  return { title, text: ({ before, after }) => `${format(before[field])} -> ${format(after[field])}`, align: 'right' };
}

const PLAN_COLUMNS: readonly Column<PlannedNode>[] = [
  { title: 'NODE', text: (row) => row.node },
  changeColumn('REPLICAS', 'replicas'),
  changeColumn('LEADERS', 'leaders'),
  changeColumn('STORED', 'bytes', formatBytes),
];

const LOAD_COLUMNS: readonly Column<BalanceStatus['nodes'][number]>[] = [
  { title: 'NODE', text: (row) => row.node },
  { title: 'REPLICAS', text: (row) => groupDigits(row.replicas), align: 'right' },
  { title: 'PREFERRED LEADERS', text: (row) => groupDigits(row.leaders), align: 'right' },
];

function describePlan({ nodes, moves, leaderChanges, bytes, seconds }: BalancePlan): string {
  const copying = `${formatBytes(bytes)} to copy, about ${formatAge(1_000 * seconds)} at the rate limit`;
  const leaders = `${leaderChanges === 0 ? 'Nothing' : countOf(leaderChanges, 'leadership')} would move`;
  const summary = moves === 0 ? leaders : `${countOf(moves, 'replica')} would move: ${copying}`;
  return `${renderTable(PLAN_COLUMNS, nodes)}\n${summary}.\n`;
}

export const clusterBalance: Command = {
  flags: {
    ...CLIENT_FLAGS,
    'dry-run': { kind: 'switch', description: 'Show what would move, and change nothing.' },
    ...WAIT_FLAG,
    stop: { kind: 'switch', description: 'Stop balancing, and abort the moves in progress.' },
    rate: {
      kind: 'text',
      description: 'Bytes per second that each node sends. Default: raft.snapshotBytesPerSecond, less on a busy node.',
      placeholder: 'SIZE',
    },
  },
  examples: [
    ['$0 cluster balance --dry-run', "show each node's replicas, leaders and bytes, before and after"],
    ['$0 cluster balance --rate 20MiB --wait', 'balance slowly, or slow down the current run'],
  ],
  run: async (invocation) => {
    const { terminal, output } = invocation;
    const [isDry, isStop, isWaiting] = ['dry-run', 'stop', 'wait'].map((flag) => invocation.isOn(flag));
    const rate = invocation.text('rate');
    if (isDry && (isStop || isWaiting)) throw new UsageError('--dry-run changes nothing: omit --stop and --wait');
    if (isStop && rate !== undefined) throw new UsageError('--stop ends the run: omit --rate');
    const options = rate === undefined ? {} : { bytesPerSecond: parseBytes('--rate', rate) };
    await withClient(invocation, async (client) => {
      if (isDry) {
        const plan = await client.admin.planBalance(options);
        terminal.out.writeText(renderDocument(output, plan, () => describePlan(plan)));
        return;
      }
      if (isStop) {
        await client.admin.stopBalance();
        terminal.info('Balancing is stopped. Replicas that have arrived stay; the other moves are taken back.');
      } else {
        await client.admin.startBalance(options);
        terminal.info(`Balancing has started.${isWaiting ? '' : ' To watch the progress: logdrive cluster info'}`);
      }
      if (!isWaiting) return;
      const status = await waitForMoves(client, terminal);
      terminal.out.writeText(renderDocument(output, status, () => renderTable(LOAD_COLUMNS, status.nodes)));
      if (!isStop) await expectBalanced(client);
    });
  },
};

/** A run ends by itself only when its plan is empty, so moves that remain mean that it was stopped. */
async function expectBalanced({ admin }: Client): Promise<void> {
  const { moves } = await admin.planBalance();
  if (moves === 0) return;
  const left = `${countOf(moves, 'replica')} would still move`;
  throw new Error(`The run has ended, but ${left}: it was stopped, or the cluster has changed since.`);
}

export const topicMove: Command = {
  flags: {
    ...CLIENT_FLAGS,
    ...PARTITION_FLAG,
    from: { kind: 'text', description: 'Node that holds the replica.', placeholder: 'NODE' },
    to: { kind: 'text', description: 'Node that receives the replica.', placeholder: 'NODE' },
    ...WAIT_FLAG,
  },
  examples: [['$0 topic move orders -p 4 --from n1 --to n5', 'a later `cluster balance` may move it again']],
  run: async (invocation) => {
    const { terminal } = invocation;
    const topic = invocation.argument('topic');
    const named = namedPartition(invocation);
    const [from, to] = [nodeOf(invocation, 'from'), nodeOf(invocation, 'to')];
    await withClient(invocation, async (client) => {
      const partition = named ?? (await onlyPartition(client, topic));
      const which = `partition ${partition} of ${topic}`;
      await client.admin.moveReplica(topic, partition, { from, to });
      if (!invocation.isOn('wait')) {
        terminal.info(`A replica of ${which} is moving to ${to}. To watch the progress: logdrive topic info ${topic}`);
        return;
      }
      await waitForMoves(client, terminal);
      const { partitions } = await client.admin.describeTopic(topic);
      if (partitions[partition]?.replicas.includes(to) !== true) throw new Error(`The move of ${which} was canceled.`);
      terminal.info(`A replica of ${which} has moved from ${from} to ${to}.`);
    });
  },
};

function nodeOf(invocation: Invocation, flag: string): string {
  const node = invocation.text(flag);
  if (node === undefined) throw new UsageError(`--${flag} is required: the id of a node`);
  return node;
}
