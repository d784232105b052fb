/** Describes why a consumer does not advance in a partition, for the overview, the command line and the console. */
import type { GrowthWait, PartitionFailure } from '../protocol/index.ts';
import { escapeControls } from './control-characters.ts';

/** The result is one line without control characters, although the consumer has chosen parts of it. */
export function describeFailure({ offset, attempt, code, message, isStalled, target }: PartitionFailure): string {
  const what =
    isStalled === true
      ? `the commit at offset ${offset} is stalled${target === undefined ? '' : ` at topic ${target}`}`
      : `attempt ${attempt} at offset ${offset} failed`;
  return escapeControls(`${what} with ${code}${message === undefined ? '.' : `: ${message}`}`);
}

/** The predicate of a sentence about an added partition. */
export function describeGrowthWait({ partition, offset }: GrowthWait): string {
  const until =
    offset === undefined
      ? 'the cluster has stored the tails of the earlier partitions, which needs all their leaders'
      : `partition ${partition} is handled up to offset ${offset}`;
  return `was added later. To keep the order of each key, it waits until ${until}.`;
}
