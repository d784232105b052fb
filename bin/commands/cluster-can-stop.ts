/** `logdrive cluster can-stop`. */
import { setTimeout as sleep } from 'node:timers/promises';
import { countOf } from '../../src/base/format.ts';
import { describePartition, describeStopCheck } from '../../src/base/replica-text.ts';
import { type Client, LogError, type StopCheck } from '../../src/client/index.ts';
import { CLIENT_FLAGS, type Command, type Invocation } from '../cli/command.ts';
import { EXIT_OTHER, ExitError } from '../cli/exit.ts';
import { withClient } from '../cli/open-client.ts';
import { renderDocument } from '../cli/render.ts';

const POLL_MS = 500;
/** The table format lists at most this many partitions. */
const LINES_MAX = 20;

export const clusterCanStop: Command = {
  flags: {
    ...CLIENT_FLAGS,
    wait: { kind: 'switch', description: 'Wait until the nodes can be stopped, unless waiting cannot help.' },
  },
  examples: [['$0 cluster can-stop n2 --wait', 'return as soon as the cluster can do without n2']],
  run: (invocation) =>
    withClient(invocation, async (client) => {
      const nodes = [...new Set(invocation.list('node'))];
      const check = await (invocation.isOn('wait')
        ? awaitedCheck(invocation, client, nodes)
        : client.admin.canStop(nodes));
      invocation.terminal.out.writeText(renderDocument(invocation.output, check, () => describeCheck(check, nodes)));
      if (!check.canStop) throw new ExitError(EXIT_OTHER);
    }),
};

/** Repeats the check through elections and restarts, until its answer is yes, or a no that will last. */
async function awaitedCheck({ terminal }: Invocation, { admin }: Client, nodes: readonly string[]): Promise<StopCheck> {
  const shown = new Set<string>();
  const showWait = (reason: string, subject = ''): void => {
    if (!shown.has(reason)) terminal.info(`Waiting: ${subject}${reason}`);
    shown.add(reason);
  };
  for (; ; await sleep(POLL_MS)) {
    try {
      const check = await admin.canStop(nodes);
      const [first] = check.atRisk;
      if (first === undefined || first.isLasting) return check;
      for (const [reason, [one, ...others]] of Map.groupBy(check.atRisk, ({ reason }) => reason)) {
        const more = others.length === 0 ? '' : ` and ${countOf(others.length, 'other partition')}`;
        showWait(reason, `${describePartition(one!)}${more}: `);
      }
    } catch (error) {
      if (!LogError.is(error) || !error.retriable) throw error;
      showWait(error.message);
    }
  }
}

function describeCheck(check: StopCheck, nodes: readonly string[]): string {
  const { verdict, risks, notes } = describeStopCheck(check, nodes, LINES_MAX);
  return `${[verdict, ...risks.map((risk) => `  ${risk}`), ...notes].join('\n')}\n`;
}
