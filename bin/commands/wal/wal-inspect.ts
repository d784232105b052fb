/**
 * `logdrive wal inspect`: shows the identity and the journal of a data directory, and for each log its hard state,
 * manifest, segments, snapshots and sparse indexes. Read-only. `wal verify` checks every byte.
 */

import { groupDigits } from '../../../src/base/format.ts';
import {
  type DirectoryReport,
  inspectMarks,
  type LogReport,
  NodeDisk,
  type SegmentReport,
} from '../../../storage/index.ts';
import type { Command } from '../../cli/command.ts';
import { type Column, renderDocument, renderTable } from '../../cli/render.ts';
import { LOG_FLAG, openDirectory, selectLogs } from './wal-directory.ts';

interface SegmentFacts {
  readonly segment: number;
  readonly state: 'sealed' | 'active';
  /** lastIndex is undefined for the active segment; `wal ls` reads it to its end. */
  readonly firstIndex: number;
  readonly lastIndex: number | undefined;
  /** The uncompressed size. */
  readonly bytes: number;
  /** Size of the file if it is packed. */
  readonly packedBytes: number | undefined;
  /** Number of entries in the sparse index on disk; undefined for the active segment, which has none. */
  readonly marks: number | undefined;
}

const COLUMNS: readonly Column<SegmentFacts>[] = [
  { title: 'SEGMENT', text: (row) => String(row.segment), align: 'right' },
  { title: 'STATE', text: (row) => row.state },
  {
    title: 'INDEXES',
    text: (row) => `${groupDigits(row.firstIndex)}..${row.lastIndex === undefined ? '' : groupDigits(row.lastIndex)}`,
    align: 'right',
  },
  { title: 'BYTES', text: (row) => groupDigits(row.bytes), align: 'right' },
  {
    title: 'PACKED',
    text: (row) => (row.packedBytes === undefined ? '-' : groupDigits(row.packedBytes)),
    align: 'right',
  },
  { title: 'MARKS', text: (row) => (row.marks === undefined ? '-' : String(row.marks)), align: 'right' },
];

interface LogFacts extends Omit<LogReport, 'segments' | 'manifest'> {
  readonly generation: number | undefined;
  readonly nextSegmentId: number | undefined;
  readonly commitHint: number | undefined;
  readonly segments: readonly SegmentFacts[];
}

export const walInspect: Command = {
  flags: { log: LOG_FLAG },
  run: async (invocation) => {
    const report = await openDirectory(invocation, invocation.argument('data-dir'));
    const logs: LogFacts[] = [];
    for (const log of selectLogs(invocation, report)) logs.push(await factsOf(log));
    const { path, identity, journal, problems } = report;
    const document = { path, identity, journal, problems, logs };
    const text = (): string => [describeIdentity(report), ...logs.map(describeLog)].join('\n');
    invocation.terminal.out.writeText(renderDocument(invocation.output, document, text));
  },
};

async function factsOf(log: LogReport): Promise<LogFacts> {
  const { manifest, segments, ...rest } = log;
  const { generation, nextSegmentId, commitHint } = manifest ?? {};
  const facts: SegmentFacts[] = [];
  for (const segment of segments) facts.push(await segmentFacts(segment));
  return { ...rest, generation, nextSegmentId, commitHint, segments: facts };
}

async function segmentFacts(segment: SegmentReport): Promise<SegmentFacts> {
  const marks = await inspectMarks(new NodeDisk(), segment);
  return {
    segment: segment.segmentId,
    state: segment.isSealed ? 'sealed' : 'active',
    firstIndex: segment.before.index + 1,
    lastIndex: segment.end?.last.index,
    bytes: segment.fileBytes,
    packedBytes: segment.packedBytes,
    marks: marks?.length,
  };
}

function describeIdentity({ path, identity, journal, problems }: DirectoryReport): string {
  const owner =
    identity === undefined
      ? 'no identity'
      : `node ${identity.nodeId}, disk ${identity.diskUuid}, cluster ${identity.clusterId ?? '(none yet)'}`;
  const files = journal.map(({ file, entries, state }) => `  ${file}: ${groupDigits(entries)} entries, ${state}`);
  return [`${path}: ${owner}`, ...files, ...problems.map(({ file, what }) => `  ${file}: ${what}`), ''].join('\n');
}

function describeLog(log: LogFacts): string {
  const { hardState } = log;
  const voted = hardState?.votedFor === undefined ? 'no vote' : `voted for ${hardState.votedFor}`;
  const lines = [
    `log ${log.groupId}: ${hardState === undefined ? 'no hard state' : `term ${hardState.term}, ${voted}`}`,
    log.generation === undefined
      ? '  no manifest'
      : `  manifest ${log.generation}: next segment ${log.nextSegmentId}, committed at least up to ${log.commitHint}`,
    ...log.snapshots.map(({ index, content, bytes }) => {
      const state = content === undefined ? 'damaged' : `term ${content.term}, ${groupDigits(bytes)} bytes`;
      return `  snapshot at ${groupDigits(index)}: ${state}`;
    }),
    ...log.problems.map(({ file, what }) => `  ${file}: ${what}`),
  ];
  return `${lines.join('\n')}\n${renderTable(COLUMNS, log.segments)}`;
}
