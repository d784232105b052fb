/** The flag of the commands that act on one partition of a topic. */
import type { Client } from '../../src/client/index.ts';
import { expectOnePartition } from '../../src/protocol/read-defaults.ts';
import type { Flag, Invocation } from './command.ts';
import { parseCount } from './values.ts';

export const PARTITION_FLAG: { readonly partition: Flag } = {
  partition: {
    kind: 'text',
    short: 'p',
    description: 'Partition number. Required if the topic has several partitions.',
    placeholder: 'N',
  },
};

/** Parses the flag. An invalid number must fail before the command connects. */
export function namedPartition(invocation: Invocation): number | undefined {
  const text = invocation.text('partition');
  return text === undefined ? undefined : parseCount('--partition', text, 0);
}

/** The partition of a command without the flag. @throws LogError INVALID if the topic has several. */
export async function onlyPartition({ admin }: Client, topic: string): Promise<number> {
  expectOnePartition(await admin.describeTopic(topic), 'with --partition');
  return 0;
}
