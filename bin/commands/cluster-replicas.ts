/** `logdrive cluster replicas`: raises the replicas of all topics. It removes none, so it can be repeated. */
import { countOf } from '../../src/base/format.ts';
import { type Client, LogError } from '../../src/client/index.ts';
import { CLIENT_FLAGS, type Command, type Invocation } from '../cli/command.ts';
import { WAIT_FLAG, waitForMoves } from '../cli/moves.ts';
import { withClient } from '../cli/open-client.ts';
import { printRows } from '../cli/print-rows.ts';
import { type Column, renderList } from '../cli/render.ts';
import { parseCount } from '../cli/values.ts';
import { checkNodesFor, replicasOf } from './topic-checks.ts';

interface Raise {
  readonly topic: string;
  readonly from: number;
  readonly to: number;
}

const COLUMNS: readonly Column<Raise>[] = [
  { title: 'TOPIC', text: ({ topic }) => topic },
  { title: 'FROM', text: ({ from }) => String(from), align: 'right' },
  { title: 'TO', text: ({ to }) => String(to), align: 'right' },
];

export const clusterReplicas: Command = {
  flags: {
    ...CLIENT_FLAGS,
    'dry-run': { kind: 'switch', description: 'List the topics that have fewer replicas, and change nothing.' },
    ...WAIT_FLAG,
  },
  examples: [
    ['$0 cluster replicas 3 --wait', 'after a cluster has grown from one node to three'],
    ['$0 cluster replicas 5 --wait', 'survive the loss of any two nodes'],
  ],
  run: async (invocation) => {
    const { terminal, output } = invocation;
    const count = parseCount('<count>', invocation.argument('count'), 1);
    await withClient(invocation, async (client) => {
      // Any other caller would silently miss the topics that it cannot see.
      if ((await client.admin.whoami()).admin !== true) {
        throw new LogError('FORBIDDEN', 'Changing all topics needs the permission "admin".');
      }
      await checkNodesFor(client, count);
      await printRows(raiseAll(invocation, client, count), (rows) =>
        terminal.out.writeText(renderList(output, COLUMNS, rows)),
      );
      if (invocation.isOn('dry-run'))
        return terminal.info('Nothing was changed. To add the replicas, leave out --dry-run.');
      const goal = `at least ${countOf(count, 'replica')}`;
      terminal.info(`All topics will have ${goal}. To watch the progress: logdrive cluster info`);
      if (invocation.isOn('wait')) await waitForMoves(client, terminal);
    });
  },
};

/** The list includes the steps and dead letters of queues. Nodes raise their internal topics themselves. */
async function* raiseAll(invocation: Invocation, { admin }: Client, to: number): AsyncGenerator<Raise> {
  for await (const topic of admin.listTopics()) {
    const counts = replicasOf(topic);
    const from = Math.min(...counts);
    // A partition with more replicas belongs to a topic that is on its way to a higher count.
    if (from >= to || Math.max(...counts) > to) continue;
    try {
      if (!invocation.isOn('dry-run')) await admin.setReplicas(topic.name, to);
    } catch (error) {
      if (LogError.is(error) && error.code === 'TOPIC_NOT_FOUND') continue;
      invocation.terminal.caution(`Stopped at topic ${topic.name}. To finish: logdrive cluster replicas ${to}`);
      throw error;
    }
    yield { topic: topic.name, from, to };
  }
}
