/** Finds and damages the files of a machine's logs. */
import { dirname } from 'node:path/posix';
import { groupName, logsPath, standingPath } from '../../../storage/log/data-directory.ts';
import { FRAME_HEADER_BYTES, frameSeed, parseFrameHeader } from '../../../storage/log/frame.ts';
import { decodeManifest, MANIFEST_NAME, type Manifest } from '../../../storage/log/manifest.ts';
import { SEGMENT_HEADER_BYTES } from '../../../storage/log/segment-header.ts';
import { decodeStanding } from '../../../storage/log/standing.ts';
import { segmentIdOf, segmentPath } from '../../../storage/log/stored-segment.ts';
import { decodeWitness, type LogEnd, WITNESS_NAME } from '../../../storage/log/witness.ts';
import type { Prng } from '../../raft/support/prng.ts';
import { spoil } from '../../support/spoil.ts';
import { DATA_PATH, type SimNode } from '../world/cluster.ts';
import type { Harm } from './harm.ts';
import { replayedIndex } from './journal-files.ts';

export const IDENTITY_PATH: string = `${DATA_PATH}/identity`;

function groupOf(path: string): number {
  return Number(/\/(\d{10})\b/.exec(path)?.[1]);
}

/** The files in the directories of these groups' logs whose names end with `suffix`. */
export function logFiles({ disk }: SimNode, groups: readonly number[], suffix: string): string[] {
  return disk
    .files()
    .filter((path) => path.endsWith(suffix) && groups.includes(Number(path.split('/').at(-2))))
    .sort();
}

/** The files of these groups that are not empty, including their standings. */
export function groupFiles({ disk }: SimNode, groups: readonly number[]): string[] {
  return disk.files().filter((path) => groups.includes(groupOf(path)) && disk.peek(path).length > 0);
}

/** The path of the witness, unless it is missing or empty. */
function witnessFile({ disk }: SimNode): string | undefined {
  return disk.files().find((path) => path.endsWith(`/${WITNESS_NAME}`) && disk.peek(path).length > 0);
}

/** The path of the witness, unless it holds the last trace of a replica. */
export function spareWitness(harm: Harm, node: SimNode): string | undefined {
  const isLastTrace = (groupId: number): boolean =>
    groupFiles(node, [groupId]).length === 0 && witnessedEnd(node, groupId) !== undefined;
  return harm.damagedGroups(node.id).some(isLastTrace) ? undefined : witnessFile(node);
}

/** Whether the witness of a stopped node has a durable, readable slot for the group. */
export function isWitnessed(node: SimNode, groupId: number): boolean {
  const path = witnessFile(node);
  if (path === undefined || !node.disk.isReadable(path)) return false;
  return witnessedEnd({ ...node, disk: node.disk.flushedCopy() }, groupId) !== undefined;
}

function standingFile(groupId: number): string {
  return `${standingPath(DATA_PATH)}/${groupName(groupId)}`;
}

/** Whether the standing of a replica has a rejoin marker. */
export function isMarked({ disk }: SimNode, groupId: number): boolean {
  const path = standingFile(groupId);
  return disk.files().includes(path) && decodeStanding(disk.peek(path), path)?.standing.marker !== undefined;
}

/** Removes the directory of a log from a stopped node. */
export function loseLog({ disk }: SimNode, groupId: number): void {
  disk.lose(`${logsPath(DATA_PATH)}/${groupName(groupId)}`);
}

/** Like loseLog(), but removes the standing too. */
export function loseReplica(node: SimNode, groupId: number): void {
  loseLog(node, groupId);
  node.disk.lose(standingFile(groupId));
}

export function manifestBeside({ disk }: SimNode, file: string): Manifest | undefined {
  const path = `${dirname(file)}/${MANIFEST_NAME}`;
  return disk.files().includes(path) ? decodeManifest(disk.peek(path), path)?.manifest : undefined;
}

/** File names do not identify the active segment, because compaction gives its copies higher ids. */
export function activeSegments(node: SimNode, groups: readonly number[]): string[] {
  const listed = logFiles(node, groups, `/${MANIFEST_NAME}`).flatMap((path) => {
    const active = manifestBeside(node, path)?.active;
    return active === undefined ? [] : segmentPath(dirname(path), active.segmentId);
  });
  return logFiles(node, groups, '.segment').filter((path) => listed.includes(path));
}

/**
 * Damages a file that belongs to a log. One loss is beyond the guarantees: zeros from a frame boundary on, over entries
 * that the witness has not recorded yet. In that case, the first of the zeros becomes garbage.
 */
export function damageFile(harm: Harm, node: SimNode, path: string, change: (bytes: Uint8Array) => void): void {
  node.faults.isDamaged = true;
  harm.noteDamage(node.id, groupOf(path));
  const manifest = manifestBeside(node, path);
  // A power cut makes the last sealed segment active again until its manifest is durable.
  const segmentId = segmentIdOf(path.split('/').at(-1)!);
  const segment = [manifest?.active, manifest?.sealed.at(-1)].find((one) => one && one.segmentId === segmentId);
  node.faults.mayHaveLatentDamage ||= segment !== undefined;
  node.disk.damage(path, (bytes) => {
    const before = Uint8Array.from(bytes);
    change(bytes);
    if (manifest === undefined || segment === undefined) return bytes;
    const { position, index } = endOfFrames(bytes, manifest.diskUuid, segment);
    const isBlank = (all: Uint8Array): boolean =>
      all.subarray(position, position + FRAME_HEADER_BYTES).every((byte) => byte === 0);
    if (!isBlank(bytes) || isBlank(before)) return bytes;
    const recovered = replayedIndex(node, groupOf(path), segment.segmentId, index);
    if (witnessedIndex(node, groupOf(path), segment.segmentId) <= recovered) bytes[position] = 1;
    return bytes;
  });
}

/** Cuts a file of a log at any byte. As in damageFile(), an undetectable cut leaves one byte of garbage. */
export function shortenFile(harm: Harm, node: SimNode, path: string, random: Prng): void {
  const endOf = (bytes: Uint8Array): number => bytes.findLastIndex((byte) => byte !== 0) + 1;
  damageFile(harm, node, path, (bytes) => bytes.fill(0, random.below(Math.max(1, endOf(bytes)))));
  node.disk.damage(path, (bytes) => bytes.subarray(0, endOf(bytes)));
}

export function deleteFile(harm: Harm, node: SimNode, path: string): void {
  damageFile(harm, node, path, (bytes) => bytes.fill(0));
  node.disk.lose(path);
}

function copiesOf(bytes: Uint8Array): [Uint8Array, Uint8Array] {
  return [bytes.subarray(0, bytes.length / 2), bytes.subarray(bytes.length / 2)];
}

export function isIdentityWhole({ disk }: SimNode): boolean {
  if (!disk.files().includes(IDENTITY_PATH) || !disk.isReadable(IDENTITY_PATH)) return false;
  return Buffer.compare(...copiesOf(disk.peek(IDENTITY_PATH))) === 0;
}

/** Damages one copy of the identity, if both are intact. Losing both loses the machine: see destroyIdentity(). */
export function damageIdentity(node: SimNode, random: Prng): void {
  if (!isIdentityWhole(node)) return;
  node.faults.isDamaged = true;
  node.disk.damage(IDENTITY_PATH, (bytes) => {
    spoil(random.pick(copiesOf(bytes)), random);
    return bytes;
  });
}

export function damageWitness(harm: Harm, node: SimNode, random: Prng): void {
  const path = spareWitness(harm, node);
  if (path === undefined) return;
  node.faults.isDamaged = true;
  node.disk.damage(path, (bytes) => spoil(bytes, random));
}

/** Where the chain of intact frame headers ends, and the index of the last entry before that position. */
export function endOfFrames(
  bytes: Uint8Array,
  diskUuid: string,
  { segmentId, before }: Manifest['active'],
): { readonly position: number; readonly index: number } {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
  const seed = frameSeed(diskUuid, segmentId);
  for (let position = SEGMENT_HEADER_BYTES, { index } = before; ;) {
    const frame = parseFrameHeader(bytes, view, position, { seed, segmentId, position });
    if (frame === undefined) return { position, index };
    position += FRAME_HEADER_BYTES + frame.bodyBytes;
    index += frame.entryCount;
  }
}

/** The last entry of a segment that the witness records. 0 while the process runs, since a write may be in progress. */
function witnessedIndex(node: SimNode, groupId: number, segmentId: number): number {
  const end = node.process === undefined ? witnessedEnd(node, groupId) : undefined;
  return end?.segmentId === segmentId ? end.index : 0;
}

export function witnessedEnd(node: SimNode, groupId: number): LogEnd | undefined {
  const path = witnessFile(node);
  return path === undefined ? undefined : decodeWitness(node.disk.peek(path), path).logs.get(groupId)?.end;
}
