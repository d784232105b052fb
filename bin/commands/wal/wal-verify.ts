/**
 * `logdrive wal verify`: checks every byte of every file in a data directory. For each problem it prints the position,
 * and what a node will do about it. Exit code 1 if data is damaged. Read-only.
 */

import { formatBytes, groupDigits } from '../../../src/base/format.ts';
import {
  type FileReport,
  type Finding,
  isBad,
  type LogVerdict,
  NodeDisk,
  verifyFiles,
  verifyStart,
} from '../../../storage/index.ts';
import type { Command } from '../../cli/command.ts';
import { EXIT_OTHER, ExitError } from '../../cli/exit.ts';
import { renderDocument } from '../../cli/render.ts';
import { LOG_FLAG, openDirectory, selectLogs } from './wal-directory.ts';

/** The document that `--output json` prints. */
export interface VerifyReport {
  readonly path: string;
  readonly nodeId: string | undefined;
  readonly isSound: boolean;
  readonly files: readonly FileReport[];
  readonly logs: readonly LogVerdict[];
}

export const walVerify: Command = {
  flags: { log: LOG_FLAG, all: { kind: 'switch', description: 'List intact files as well.' } },
  run: async (invocation) => {
    const path = invocation.argument('data-dir');
    const found = await openDirectory(invocation, path);
    const logIds = selectLogs(invocation, found).map((log) => log.groupId);
    const only = invocation.text('log') === undefined ? undefined : logIds[0];
    const disk = new NodeDisk();
    const files: FileReport[] = [];
    for await (const verdict of verifyFiles(disk, path, only)) files.push(verdict);
    const logs: LogVerdict[] = [];
    for (const groupId of logIds) {
      const verdict = await verifyStart(disk, path, groupId);
      if (verdict !== undefined) logs.push(verdict);
    }
    const isSound = !files.some(({ state }) => isBad(state)) && logs.every(({ start }) => start === 'opens');
    const report: VerifyReport = { path, nodeId: found.identity?.nodeId, isSound, files, logs };
    const text = (): string => describe(report, { isAll: invocation.isOn('all') });
    invocation.terminal.out.writeText(renderDocument(invocation.output, report, text));
    if (!isSound) throw new ExitError(EXIT_OTHER);
  },
};

function describe({ files, logs }: VerifyReport, { isAll }: { readonly isAll: boolean }): string {
  const lines: string[] = [];
  for (const { file, kind, state, findings, bytes } of files) {
    if (isAll && state === 'sound') lines.push(`${file}: ${kind}, ${groupDigits(bytes)} bytes: sound`);
    for (const finding of findings) {
      if (isAll || finding.state !== 'sound') lines.push(describeFinding(file, finding));
    }
  }
  for (const { groupId, start, unmended } of logs) {
    if (start === 'refused') lines.push(`log ${groupId}: a node cannot open it: ${unmended[0]!.what}`);
    else if (start === 'waits for peers')
      lines.push(`log ${groupId}: a node opens it and fetches the damaged entries from its peers`);
  }
  const sum = (of: (file: FileReport) => number): number => files.reduce((total, file) => total + of(file), 0);
  const bad = files.filter(({ state }) => isBad(state)).length;
  const opened = logs.every(({ start }) => start === 'opens') ? 'no damage' : 'not every log can be opened';
  const verdict = bad === 0 ? opened : `damaged files: ${bad}`;
  const read = `${groupDigits(sum((file) => file.entries))} entries in ${files.length} files of ${logs.length} logs`;
  return [...lines, `${read}, ${formatBytes(sum((file) => file.bytes))}: ${verdict}`, ''].join('\n');
}

function describeFinding(file: string, { state, position, what, remedy }: Finding): string {
  return `${file}${position === undefined ? '' : `:${position}`}: ${state}: ${what}; ${remedy}`;
}
