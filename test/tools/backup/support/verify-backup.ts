import type { Files } from '../../../../src/tools/backup/files.ts';
import { type WholeBackup, withBackup } from '../../../../src/tools/backup/reader.ts';

/** Reads and verifies a whole backup. @throws BackupError also if the end block is missing. */
export function verifyBackup(path: string, files?: Files): Promise<WholeBackup> {
  return withBackup(path, files, async ({ backup }) => backup);
}
