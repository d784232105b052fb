/** Checks the journal of an existing data directory. A node that has shut down gracefully has none. */

import { formatBytes, groupDigits } from '../../../src/base/format.ts';
import { type FileReport, isBad } from '../../../storage/index.ts';
import { type Finding, ok, warning } from './finding.ts';

export type JournalReadings =
  { readonly files: readonly FileReport[]; readonly isRunning: boolean } | { readonly failed: string };

export function checkJournal(readings: JournalReadings): Finding {
  const check = 'journal';
  const verify = 'logdrive wal verify has the details';
  if ('failed' in readings) return warning(check, `cannot be read: ${readings.failed}`, verify);
  const { files, isRunning } = readings;
  const damaged = files.find(({ state }) => isBad(state));
  if (damaged !== undefined)
    return warning(check, `${damaged.file} is damaged or missing`, `check the disk; ${verify}`);
  const sum = (key: 'entries' | 'bytes'): number => files.reduce((total, file) => total + file[key], 0);
  const found = `${groupDigits(sum('entries'))} entries, ${formatBytes(sum('bytes'))}`;
  if (isRunning) return ok(check, found);
  const advice = 'keep its files, which the next start replays';
  return warning(check, `${found}, left by a node that did not finish its shutdown`, advice);
}
