/**
 * `logdrive doctor`: checks whether a machine is suitable for a node: disk, file system, clock, processor, limits. It
 * measures for some seconds and writes temporary files to the data directory. Exit code 1 if a check fails.
 */
import { resolve } from 'node:path';
import { UsageError } from '../../../src/base/usage-error.ts';
import { CLIENT_FLAGS, type Command, DATA_DIR_VARIABLE, type Invocation } from '../../cli/command.ts';
import { EXIT_OTHER, ExitError } from '../../cli/exit.ts';
import { renderDocument } from '../../cli/render.ts';
import { parseCount, parseDurationMs } from '../../cli/values.ts';
import { FOR_DEVELOPMENT, IS_WINDOWS } from '../../cli/windows.ts';
import { ARCHIVE_FLAGS, archiveSettingsOf, checkArchive } from './archive-check.ts';
import { checkCluster } from './cluster-check.ts';
import { existingPartOf } from './existing-directory.ts';
import { checkFileSystem, checkSpace } from './file-system-check.ts';
import { type Finding, type Level, warning, worstOf } from './finding.ts';
import { checkFlush } from './flush-check.ts';
import { checkJournal } from './journal-check.ts';
import { checkMemory, checkOpenFiles, checkRuntime } from './limits-check.ts';
import { type Readings, takeReadings } from './readings.ts';
import { checkClock, checkEventLoop, type ProposedTimeouts, proposeTimeouts } from './timing-check.ts';

const DURATION_MS_MIN = 100;
const DURATION_MS_MAX = 60_000;

export const doctor: Command = {
  flags: {
    ...CLIENT_FLAGS,
    server: {
      kind: 'text',
      short: 's',
      description: 'Also check the nodes of this cluster. Default: that of the node that runs on --data-dir, if any.',
      placeholder: 'ADDRESSES',
    },
    'data-dir': {
      kind: 'text',
      description: 'Data directory of the node.',
      placeholder: 'DIR',
      defaultText: '.',
      env: DATA_DIR_VARIABLE,
    },
    duration: {
      kind: 'text',
      description: 'Duration of each of three measurements.',
      placeholder: 'D',
      defaultText: '3s',
    },
    'election-ms-min': {
      kind: 'text',
      description: "The node's raft.electionMsMin; longer stalls fail the check.",
      placeholder: 'MS',
      defaultText: '200',
      env: 'LOGDRIVE_RAFT__ELECTION_MS_MIN',
    },
    ...ARCHIVE_FLAGS,
  },
  examples: [['$0 doctor --data-dir /var/lib/logdrive', 'check a machine before starting its node']],
  run: examine,
};

export interface Diagnosis {
  readonly directory: string;
  readonly verdict: Level;
  readonly findings: readonly Finding[];
  /** The proposed timeouts depend on the duration of a write, so they are undefined if nothing could be written. */
  readonly timeouts: ProposedTimeouts | undefined;
  readonly readings: Readings;
}

/** Runs all checks on the readings. */
export function diagnose(directory: string, readings: Readings, electionMsMin: number): Diagnosis {
  const findings = [
    checkFileSystem(readings.fileSystem),
    checkFlush(readings.flush),
    checkSpace(readings.space),
    ...(readings.journal === undefined ? [] : [checkJournal(readings.journal)]),
    checkClock(readings.clock),
    checkEventLoop({ ...readings.eventLoop, electionMsMin }),
    checkOpenFiles(readings.openFiles),
    checkMemory(readings.memory),
    ...checkRuntime(readings.runtime),
  ];
  const { flush, eventLoop } = readings;
  const timeouts =
    'failed' in flush ? undefined : proposeTimeouts({ flushMs: flush.durableWrite.p999Ms, stallMs: eventLoop.maxMs });
  return { directory, verdict: worstOf(findings), findings, timeouts, readings };
}

async function examine(invocation: Invocation): Promise<void> {
  const { terminal, output } = invocation;
  const dataDir = resolve(invocation.text('data-dir')!);
  const durationMs = parseDurationMs('--duration', invocation.text('duration')!);
  if (durationMs < DURATION_MS_MIN || durationMs > DURATION_MS_MAX) {
    throw new UsageError(`--duration must be ${DURATION_MS_MIN}ms to ${DURATION_MS_MAX / 1e3}s`);
  }
  const election = invocation.text('election-ms-min')!;
  // The value may come from a node's environment variable, which can have a unit.
  const electionMsMin = /[a-z]$/i.test(election)
    ? parseDurationMs('--election-ms-min', election)
    : parseCount('--election-ms-min', election, 1);
  const archive = archiveSettingsOf(invocation);
  const directory = existingPartOf(dataDir);
  if (directory !== dataDir) terminal.info(`${dataDir} does not exist yet; checking ${directory} instead.`);
  terminal.info(`Measuring this machine and the disk of ${directory} for ${Math.ceil((3 * durationMs) / 1e3)} s.`);
  const machine = diagnose(directory, await takeReadings(directory, durationMs), electionMsMin);
  const asked = await checkCluster(invocation, dataDir);
  const findings = [
    ...(IS_WINDOWS ? [warning('platform', 'Windows', `${FOR_DEVELOPMENT}.`)] : []),
    ...machine.findings,
    ...asked.findings,
    ...(await checkArchive(invocation, archive, asked.cluster)),
  ];
  const diagnosis = { ...machine, verdict: worstOf(findings), findings };
  terminal.out.writeText(renderDocument(output, diagnosis, () => describe(diagnosis)));
  if (diagnosis.verdict === 'failure') throw new ExitError(EXIT_OTHER);
}

function describe({ findings, timeouts }: Diagnosis): string {
  const lines = findings.flatMap(({ check, level, found, advice }) => {
    const line = `${level.padEnd(8)} ${check}: ${found}`;
    return advice === undefined ? [line] : [line, `         ${advice}`];
  });
  if (timeouts === undefined) return `${lines.join('\n')}\n`;
  const { heartbeatMs, electionMsMin, electionMsMax, why } = timeouts;
  const election = `--raft-election-ms-min ${electionMsMin} --raft-election-ms-max ${electionMsMax}`;
  const flags = `--raft-heartbeat-ms ${heartbeatMs} ${election}`;
  return `${[...lines, `timeouts ${flags}`, `         ${why}`].join('\n')}\n`;
}
