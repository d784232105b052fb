/** Opens a data directory and selects its logs, for all `logdrive wal` commands. */
import { statSync } from 'node:fs';
import { join } from 'node:path';
import { UsageError } from '../../../src/base/usage-error.ts';
import {
  type DirectoryReport,
  type DiskLock,
  inspectDirectory,
  isBad,
  type LogReport,
  NodeDisk,
} from '../../../storage/index.ts';
import type { Flag, Invocation } from '../../cli/command.ts';
import { EXIT_OTHER } from '../../cli/exit.ts';
import { parseCount } from '../../cli/values.ts';

export const LOG_FLAG: Flag = { kind: 'text', description: 'Only the log with this number.', placeholder: 'N' };

/** Reads the structure of a data directory. Warns if a node is running on it, or if its journal is damaged. */
export async function openDirectory(invocation: Invocation, path: string): Promise<DirectoryReport> {
  const disk = new NodeDisk();
  // statSync follows links, like a node does.
  if (!statSync(path, { throwIfNoEntry: false })?.isDirectory()) throw new UsageError(`${path} is not a directory`);
  const report = await inspectDirectory(disk, path);
  if (report.identity === undefined && report.logs.length === 0) {
    throw new UsageError(`${path} is not the data directory of a node`);
  }
  const pid = await disk.lockHolder(join(path, 'lock'));
  if (pid !== undefined) {
    invocation.terminal.info(`logdrive: process ${pid} is running on ${path}; the output may already be outdated`);
  }
  for (const { file } of report.journal.filter(({ state }) => isBad(state)))
    invocation.terminal.warn(`logdrive: ${file} is damaged or missing, so the logs may lack their latest entries`);
  return report;
}

/** @throws UsageError with `advice` if a node is running on the directory. */
export async function rejectRunning(path: string, advice: string): Promise<void> {
  const pid = await new NodeDisk().lockHolder(join(path, 'lock'));
  if (pid !== undefined) throw new UsageError(`process ${pid} is running on ${path}: ${advice}`);
}

/** The disk for a command that changes files. Files have mode 0600, so root gives its new ones to the node's user. */
export function writingDisk(path: string): NodeDisk {
  if (process.geteuid?.() !== 0) return new NodeDisk();
  // Only the node creates `logs`, whereas the data directory may be a volume that belongs to root.
  const { uid, gid } = statSync(join(path, 'logs'), { throwIfNoEntry: false }) ?? statSync(path);
  return new NodeDisk(uid === 0 ? undefined : { uid, gid });
}

/** Takes the lock for a command that changes files. The process ends if the lock is lost. */
export function lockDirectory({ terminal }: Invocation, disk: NodeDisk, path: string): Promise<DiskLock> {
  return disk.lock(join(path, 'lock'), ({ message }) => {
    terminal.warn(`logdrive: ${message}`);
    process.exit(EXIT_OTHER);
  });
}

/** The log given by --log, or all. @throws UsageError if --log does not exist. */
export function selectLogs(invocation: Invocation, report: DirectoryReport): readonly LogReport[] {
  const text = invocation.text('log');
  if (text === undefined) return report.logs;
  const number = parseCount('--log', text);
  const logs = report.logs.filter((log) => log.groupId === number);
  const known = report.logs.map((log) => log.groupId).join(', ');
  if (logs.length === 0) throw new UsageError(`--log ${number}: this log does not exist; existing logs: ${known}`);
  return logs;
}
