/** The flag with which the `queue` commands refer to a name that belongs to a key. */

import { UsageError } from '../../../src/base/usage-error.ts';
import type { JobName } from '../../../src/client/index.ts';
import type { Flags, Invocation } from '../../cli/command.ts';

export const KEY_OF_NAME_FLAGS: Flags = {
  key: { kind: 'text', description: 'The key that the job with this name was enqueued with.', placeholder: 'KEY' },
};

/** @param flag The flag that gives the name, for the error if `--key` comes without it. */
export function jobNameOf(invocation: Invocation, flag: string, name: string | undefined): JobName<string> | undefined {
  const key = invocation.text('key');
  if (name !== undefined) return { name, key };
  if (key !== undefined) throw new UsageError(`--key needs ${flag}`);
  return undefined;
}
