/** Tells the operator what changes when a command gives a cluster its first user or issuer. */

import type { Client } from '../../src/client/index.ts';
import { LogError } from '../../src/protocol/index.ts';
import type { Invocation } from './command.ts';

/** Runs `create`, and reports what stops working if the cluster had neither users nor issuers before. */
export async function reportingFirstUser(
  { terminal }: Invocation,
  { admin }: Client,
  create: () => Promise<void>,
): Promise<void> {
  const hadNone = (await isEmpty(admin.listUsers())) && (await isEmpty(admin.listIssuers()));
  await create();
  if (!hadNone) return;
  terminal.info(
    'Clients now need a token, unless the nodes have `insecure` or `auth.anonymous: yes`. ' +
      'Commands with --data-dir need none.',
  );
  const remedy = 'Store them again with a token.';
  const names: string[] = [];
  try {
    for await (const { name, author, status } of admin.listSchedules()) {
      if (author === 'anonymous' && status !== 'finished') names.push(name);
    }
  } catch (error) {
    if (!LogError.is(error)) throw error;
    // The user exists and its token has been printed, so the command has succeeded.
    terminal.warn(
      `Schedules that were stored without a token stop too. ${remedy} Listing them failed: ${error.message}`,
    );
    return;
  }
  if (names.length === 0) return;
  terminal.warn(`These schedules were stored without a token, so they stop too: ${names.join(', ')}. ${remedy}`);
}

async function isEmpty(rows: AsyncIterable<unknown>): Promise<boolean> {
  for await (const _ of rows) return false;
  return true;
}
