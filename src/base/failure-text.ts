/** Describes why a consumer does not advance in a partition, for the overview, the command line and the console. */
import type { PartitionFailure } from '../protocol/index.ts';
import { escapeControls } from './control-characters.ts';

/** The result is one line without control characters, although the consumer has chosen parts of it. */
export function describeFailure({ offset, attempt, code, message, isStalled, target }: PartitionFailure): string {
  const what =
    isStalled === true
      ? `the commit at offset ${offset} is stalled${target === undefined ? '' : ` at topic ${target}`}`
      : `attempt ${attempt} at offset ${offset} failed`;
  return escapeControls(`${what} with ${code}${message === undefined ? '.' : `: ${message}`}`);
}
