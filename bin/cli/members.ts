/** Waits for nodes that join or leave the cluster. */
import { setTimeout as sleep } from 'node:timers/promises';
import { UsageError } from '../../src/base/usage-error.ts';
import { type Client, LogError } from '../../src/client/index.ts';
import type { Flags, Invocation } from './command.ts';
import { parseDurationMs } from './values.ts';

export const START_TIMEOUT_FLAG: Flags = {
  'start-timeout': {
    kind: 'text',
    description: 'How long to wait for the new node to start, and for the previous one to join.',
    placeholder: 'DURATION',
    defaultText: '5m',
  },
};

const POLL_MS = 500;

/**
 * Repeats a request that adds `node` while that node does not answer, or another one is still joining. An orchestrator
 * can take minutes to provide a volume and an image. These refusals change nothing, so repeating them is safe.
 */
export async function whenStarted(
  invocation: Invocation,
  { admin }: Client,
  node: string,
  request: () => Promise<unknown>,
): Promise<void> {
  const timeout = invocation.text('start-timeout')!;
  const deadlineMs = performance.now() + parseDurationMs('--start-timeout', timeout);
  const shown = new Set<string>();
  for (;;) {
    try {
      await request();
      return;
    } catch (error) {
      if (!LogError.is(error) || error.outcome !== 'none' || performance.now() >= deadlineMs) throw error;
      if (error.code !== 'NODE_DOWN' && error.code !== 'CHANGE_IN_FLIGHT') throw error;
      // Once the node is a member, the refusal is about something else, such as a missing majority.
      if ((await admin.cluster()).nodes.some(({ id, state }) => id === node && state !== 'unknown')) throw error;
      if (!shown.has(error.message)) invocation.terminal.info(`Waiting for up to ${timeout}: ${error.message}`);
      shown.add(error.message);
    }
    await sleep(POLL_MS);
  }
}

/** @throws UsageError if `node` itself answers, because a removed node is not notified. */
export async function isListed({ admin }: Client, node: string): Promise<boolean> {
  const { nodeId, nodes } = await admin.cluster();
  if (nodeId === node) throw new UsageError(`${node} cannot report its own removal: --wait needs another node`);
  return nodes.some(({ id }) => id === node);
}

export async function untilRemoved(client: Client, node: string): Promise<void> {
  while (await isListed(client, node)) await sleep(POLL_MS);
}
