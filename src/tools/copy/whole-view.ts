/** A node leaves out of its lists what the caller may not see, so a tool that needs everything must ask first. */
import type { Client } from '../../client/index.ts';
import { LogError } from '../../protocol/index.ts';

/**
 * @param remedy How to do a part of the work instead.
 * @throws LogError FORBIDDEN if the lists of topics or groups may be incomplete for the caller.
 */
export async function expectWholeView({ admin }: Client, remedy: string): Promise<void> {
  const caller = await admin.whoami();
  if (caller.admin === true || caller.monitor === true) return;
  if (caller.read?.includes('*') === true && caller.names?.includes('*') === true) return;
  const what = `User "${caller.name}" may not see all topics and groups.`;
  throw new LogError('FORBIDDEN', `${what} Give that user the permission \`monitor\` or \`admin\`, or ${remedy}.`);
}
