/** Reads the journal of a data directory for the tools, without its lock and without writing. */
import type { Disk } from '../disk/disk.ts';
import type { JournalRecord } from '../journal/block.ts';
import { type JournalScan, readJournal } from '../journal/journal-file.ts';
import { loadIdentity } from '../log/identity.ts';
import type { ByteCount } from '../types.ts';
import { type FileReport, type Finding, missing, reportOn } from './file-report.ts';

/** A record, with the file and the position of its block. */
export interface LocatedRecord extends JournalRecord {
  readonly file: string;
  readonly position: ByteCount;
}

export interface JournalReport {
  /** The files that the identity lists, oldest first. */
  readonly files: readonly FileReport[];
  /** The intact records, oldest first, including those that are written back. */
  readonly records: readonly LocatedRecord[];
}

export const NO_JOURNAL: JournalReport = { files: [], records: [] };

const DOUBTED = 'a start replays what is intact, and doubts the end of each log until other replicas confirm it';

/** @throws StorageError if the identity cannot be read. */
export async function inspectJournal(disk: Disk, path: string): Promise<JournalReport> {
  const listed = async () => (await loadIdentity(disk, path))?.identity.journal ?? [];
  const scans = await readJournal(disk, path, await listed());
  const files: FileReport[] = [];
  for (const [at, scan] of scans.entries()) {
    const { path: file } = scan;
    const bytes = (await disk.stat(file))?.bytes;
    if (bytes !== undefined) {
      const entries = recordsOf(scan).reduce((sum, record) => sum + record.entries.length, 0);
      const facts = { file, kind: 'journal', groupId: undefined, bytes, entries } as const;
      files.push(reportOn(facts, findingsOf(scan, scans.slice(at + 1))));
      continue;
    }
    // A running node may have released the file meanwhile.
    const isNeeded = (await listed()).some(({ generation }) => generation === scan.listed.generation);
    if (isNeeded) files.push(missing(file, 'journal', undefined, DOUBTED));
  }
  return { files, records: scans.flatMap(recordsOf) };
}

function recordsOf({ path: file, blocks }: JournalScan): LocatedRecord[] {
  return blocks.flatMap(({ position, records }) => records.map((record) => ({ ...record, file, position })));
}

/** A block was flushed if a later one has records, and the first block was flushed before its file was listed. */
function findingsOf({ blocks, damagedAt: position }: JournalScan, newer: readonly JournalScan[]): Finding[] {
  if (position === undefined) return [];
  const later = [...blocks.filter((block) => block.position > position), ...newer.flatMap((scan) => scan.blocks)];
  return position === 0 || later.some(({ records }) => records.length > 0)
    ? [{ state: 'damaged', position, what: 'a flushed block is damaged', remedy: DOUBTED }]
    : [{ state: 'torn end', position, what: 'its last block is incomplete or damaged', remedy: DOUBTED }];
}
