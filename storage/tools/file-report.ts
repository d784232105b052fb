/** The report of `logdrive wal verify` on one file: its types, and the messages that all kinds of files share. */
import type { Disk } from '../disk/disk.ts';
import { isStorageError, isUnreadable, type StorageError } from '../disk/errors.ts';
import { readWhole } from '../disk/small-file.ts';
import type { ByteCount, GroupId, LogIndex } from '../types.ts';

export type FileKind =
  | 'identity'
  | 'lock'
  | 'admin'
  | 'note'
  | 'reserve'
  | 'witness'
  | 'journal'
  | 'doubt'
  | 'logs'
  | 'standing'
  | 'manifest'
  | 'hard state'
  | 'segment'
  | 'snapshot'
  | 'incoming snapshot'
  | 'compaction progress'
  | 'leftover'
  | 'unknown';

/** The states of a file, from harmless to severe. A file has the state of its worst finding. */
export type FileState =
  | 'sound'
  /** A derived part (footer, sparse index) is missing or damaged. It is created again from the entries. */
  | 'derived'
  /** A remnant of an unfinished change, which was never reported as done. A start removes it. */
  | 'leftover'
  | 'torn end'
  /** The file is damaged, but the same data exists elsewhere on this disk. */
  | 'mendable'
  | 'damaged'
  /** The file has a newer format, and is neither checked nor changed. */
  | 'unsupported';

const SEVERITY: readonly FileState[] = [
  'sound',
  'derived',
  'leftover',
  'torn end',
  'mendable',
  'damaged',
  'unsupported',
];

export interface Finding {
  readonly state: FileState;
  /** Position in the file. */
  readonly position?: ByteCount;
  /** The affected entries, inclusive. */
  readonly firstIndex?: LogIndex;
  readonly lastIndex?: LogIndex;
  readonly what: string;
  /** What a node does about it. */
  readonly remedy: string;
}

export interface FileReport {
  readonly file: string;
  readonly kind: FileKind;
  readonly groupId: GroupId | undefined;
  readonly bytes: ByteCount;
  /** Number of intact entries in a segment or a file of the journal; 0 for other files. */
  readonly entries: number;
  readonly state: FileState;
  readonly findings: readonly Finding[];
}

/** Damage that cannot be repaired on this disk alone. */
export interface Unrepaired {
  readonly file: string;
  /** Undefined for the identity and the journal, which affect the whole directory. */
  readonly groupId: GroupId | undefined;
  readonly position: ByteCount | undefined;
  /** The damaged entries, inclusive. */
  readonly indexes: { readonly first: LogIndex; readonly last: LogIndex } | undefined;
  readonly what: string;
  /** 'peer': a node fetches these entries from its peers. 'replica': a start refuses the whole log. 'version': the file
   *  is intact, but of a newer format. */
  readonly needs: 'peer' | 'replica' | 'version';
}

export function needsOf(error: StorageError): Unrepaired['needs'] {
  return error.code === 'UNSUPPORTED' ? 'version' : 'replica';
}

/** Whether the disk lost or changed data, or this build cannot read it. */
export function isBad(state: FileState): boolean {
  return SEVERITY.indexOf(state) >= SEVERITY.indexOf('mendable');
}

export type FileFacts = Pick<FileReport, 'file' | 'kind' | 'groupId' | 'bytes'> & { readonly entries?: number };

export function reportOn(facts: FileFacts, findings: readonly Finding[]): FileReport {
  const worst = findings.reduce((at, { state }) => Math.max(at, SEVERITY.indexOf(state)), 0);
  return { entries: 0, ...facts, state: SEVERITY[worst]!, findings };
}

export const REWRITTEN = 'a start restores it from the intact copy';
export const FETCHED = 'a node fetches its entries from its peers, and still votes meanwhile';
export const REFUSES_NODE =
  'the node refuses to start; give the node a new data directory and let it rejoin under a new id';
export const REFUSES_LOG =
  'a node sets the log aside and copies it from the other replicas; without any, it stops this partition';
const UNREADABLE = 'check the disk; if this file stops a partition that has other replicas, move it away';

/** A file that no log uses. */
export function uncountedFile(
  file: string,
  isLeft: boolean,
  groupId: GroupId | undefined,
  bytes: ByteCount,
): FileReport {
  const finding: Finding = isLeft
    ? { state: 'leftover', what: 'part of an unfinished change', remedy: 'a start removes it' }
    : { state: 'sound', what: 'not a file of logdrive', remedy: 'it is ignored' };
  return reportOn({ file, kind: isLeft ? 'leftover' : 'unknown', groupId, bytes }, [finding]);
}

export function missing(file: string, kind: FileKind, groupId: GroupId | undefined, remedy: string): FileReport {
  return reportOn({ file, kind, groupId, bytes: 0 }, [{ state: 'damaged', what: 'it is missing', remedy }]);
}

/** Converts an error about damaged or unreadable content into a finding. Other errors go to the caller. */
export function findingOf(error: unknown, remedy: string): Finding {
  if (!isStorageError(error)) throw error;
  const { position, index, message: what } = error;
  const where = {
    ...(position !== undefined && { position }),
    ...(index !== undefined && { firstIndex: index, lastIndex: index }),
  };
  if (error.code === 'UNSUPPORTED') {
    return { state: 'unsupported', ...where, what, remedy: 'nothing is changed; run the version that wrote it' };
  }
  if (isUnreadable(error)) return { state: 'damaged', ...where, what, remedy: UNREADABLE };
  if (error.code !== 'CORRUPT' && error.code !== 'FOREIGN') throw error;
  return { state: 'damaged', ...where, what, remedy };
}

/** Reads and checks a two-copy file. Its content is empty if no page is readable. */
export async function readTwoCopies(
  disk: Disk,
  file: string,
  decode: (copies: Uint8Array, file: string) => { readonly isWhole: boolean } | undefined,
  remedy: string,
): Promise<{ readonly content: Uint8Array; readonly findings: Finding[] }> {
  try {
    const content = await readWhole(disk, file);
    return { content, findings: checkTwoCopies(content, (copies) => decode(copies, file), remedy) };
  } catch (error) {
    return { content: new Uint8Array(0), findings: [findingOf(error, remedy)] };
  }
}

function checkTwoCopies(
  bytes: Uint8Array,
  decode: (copies: Uint8Array) => { readonly isWhole: boolean } | undefined,
  remedy: string,
): Finding[] {
  const found = decode(bytes);
  if (found === undefined) return [{ state: 'damaged', position: 0, what: 'both copies are damaged', remedy }];
  if (found.isWhole) return [];
  const half = Math.floor(bytes.length / 2);
  const position = decode(bytes.subarray(0, half)) === undefined ? 0 : half;
  return [{ state: 'mendable', position, what: 'one of its two copies is damaged', remedy: REWRITTEN }];
}
