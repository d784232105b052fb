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
 * Decides and reports the offsets before anything changes.
 * @returns the field `keepOffsets` of the promotions. A node of 0.11.0 refuses that field, and never skips.
 * @throws LogError UNSUPPORTED
 */
export async function planOffsets(
  client: Client,
  isKept: boolean,
  report: { info(line: string): void },
): Promise<boolean | undefined> {
  const canSkip = await canSkipOffsets(client);
  if (!isKept && !canSkip) throw cannotSkip('--keep-offsets');
  report.info(isKept ? OFFSETS_CONTINUE : OFFSETS_SKIP);
  return canSkip ? isKept : undefined;
}
