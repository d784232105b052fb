/** What a recovery says beforehand about the offsets of new records. See protocol/lost-offsets.ts. */
import type { Client } from '../../client/index.ts';
import { cannotSkip } from '../../protocol/lost-offsets.ts';
import { canSkipOffsets } from './level-check.ts';

export const OFFSETS_SKIP: string =
  'new records will get offsets of 14 digits or more, which no lost record has had: store offsets in 64 bits, and do ' +
  'not count records by subtracting them';
export const OFFSETS_CONTINUE: string =
  'new records will continue at the present offsets, so a reader of a lost record notices the loss only with a cursor';

/**
 * A node of 0.11.0 would ignore the request to skip, so the command has to check the level itself.
 * @returns the line to print before anything changes.
 * @throws LogError UNSUPPORTED
 */
export async function planOffsets(client: Client, keepOffsets: boolean): Promise<string> {
  if (keepOffsets) return OFFSETS_CONTINUE;
  if (!(await canSkipOffsets(client))) throw cannotSkip('--keep-offsets');
  return OFFSETS_SKIP;
}
