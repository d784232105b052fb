/** Faults of the journal. Its blocks hold entries of many logs, so damage spares those of groups that can lose none. */
import { PAGE_BYTES } from '../../../storage/disk/disk.ts';
import {
  isBad,
  isStorageError,
  type JournalBlock,
  type JournalRecord,
  repairDirectory,
  verifyFiles,
} from '../../../storage/index.ts';
import { decodeBlocks } from '../../../storage/journal/block.ts';
import type { Prng } from '../../raft/support/prng.ts';
import { spoil } from '../../support/spoil.ts';
import { Violation } from '../invariants/view.ts';
import { DATA_PATH, type SimNode } from '../world/cluster.ts';
import { awhile, type Fault } from './fault.ts';
import type { Harm } from './harm.ts';
import { blocksOf, type JournalFile, journalFiles, recordsOf } from './journal-files.ts';
import { witnessedEnd } from './log-files.ts';

type Damage = (harm: Harm, node: SimNode, file: JournalFile, random: Prng) => boolean;

function usedBytes(bytes: Uint8Array): number {
  return bytes.findLastIndex((byte) => byte !== 0) + 1;
}

/** Where the first gap between the blocks begins. */
function endOf(blocks: readonly JournalBlock[]): number {
  return blocks.reduce((end, { position, bytes }) => (position === end ? end + bytes.length : end), 0);
}

function spared(harm: Harm, { id }: SimNode, blocks: readonly JournalBlock[]): JournalBlock[] {
  const groups = harm.spareGroups(id);
  return blocks.filter(({ records }) => records.some(({ groupId }) => !groups.includes(groupId)));
}

function noteLoss(harm: Harm, { id, faults }: SimNode, blocks: readonly JournalBlock[]): void {
  faults.isDamaged = true;
  faults.mayHaveLatentDamage = true;
  for (const { groupId } of recordsOf(blocks)) harm.noteDamage(id, groupId);
}

function isWitnessed(node: SimNode, { groupId, segmentId, entries }: JournalRecord): boolean {
  const end = node.process === undefined ? witnessedEnd(node, groupId) : undefined;
  return end?.segmentId === segmentId && end.index >= entries.at(-1)!.header.index;
}

/**
 * Changes the used bytes of a file, given the positions of its blocks. As in a segment, zeros from a block boundary on
 * begin with one byte of garbage, unless the witness covers the loss.
 */
export function damageJournal(
  harm: Harm,
  node: SimNode,
  file: JournalFile,
  change: (bytes: Uint8Array, starts: readonly number[]) => void,
): boolean {
  const blocks = blocksOf(node, file);
  if (blocks.length === 0 || harm.spareGroups(node.id).length === 0) return false;
  const bytes = node.disk.peek(file.path);
  const used = usedBytes(bytes);
  const starts = blocks.map(({ position }) => position);
  change(bytes.subarray(0, used), starts);
  for (const block of spared(harm, node, blocks)) bytes.set(block.bytes, block.position);
  const left = decodeBlocks(bytes, file.seed);
  const lost = blocks.filter(({ position }) => !left.some((block) => block.position === position));
  if (lost.length === 0) return false;
  const isCovered = used <= endOf(blocks) && recordsOf(lost).every((record) => isWitnessed(node, record));
  const end = endOf(left);
  if (end > 0 && usedBytes(bytes) <= end && !isCovered) bytes[end] = 1;
  noteLoss(harm, node, lost);
  node.disk.damage(file.path, () => bytes);
  return true;
}

const spoilPage: Damage = (harm, node, file, random) => damageJournal(harm, node, file, (all) => spoil(all, random));

const misdirectBlock: Damage = (harm, node, file, random) =>
  damageJournal(harm, node, file, (bytes, starts) => {
    const at = random.below(starts.length);
    bytes.copyWithin(random.pick(starts), starts[at]!, starts[at + 1]);
  });

const breakSector: Damage = (harm, node, file, random) => {
  const blocks = blocksOf(node, file);
  if (blocks.length === 0) return false;
  const page = Math.floor(random.pick(blocks).position / PAGE_BYTES) * PAGE_BYTES;
  const lost = blocks.filter(({ position, bytes }) => position < page + PAGE_BYTES && position + bytes.length > page);
  if (spared(harm, node, lost).length > 0) return false;
  noteLoss(harm, node, lost);
  node.disk.damage(file.path, (bytes) => bytes);
  node.disk.makeUnreadable(file.path, page);
  return true;
};

const shorten: Damage = (harm, node, file, random) => {
  const zeroEnd = (bytes: Uint8Array, starts: readonly number[]): Uint8Array =>
    bytes.fill(0, random.chance(0.5) ? random.pick(starts) : random.below(bytes.length));
  if (!damageJournal(harm, node, file, zeroEnd)) return false;
  // A block may end with zeros.
  const ends = blocksOf(node, file).map(({ position, bytes }) => position + bytes.length);
  node.disk.damage(file.path, (bytes) => bytes.subarray(0, Math.max(usedBytes(bytes), ...ends)));
  return true;
};

const remove: Damage = (harm, node, file) => {
  const blocks = blocksOf(node, file);
  if (spared(harm, node, blocks).length > 0) return false;
  noteLoss(harm, node, blocks);
  node.disk.lose(file.path);
  return true;
};

const WHILE_RUNNING = [spoilPage, spoilPage, misdirectBlock, breakSector];
/** A running node would go on writing to a removed file, also for the spared groups. */
const WHILE_DOWN = [...WHILE_RUNNING, shorten, remove];

/** Runs `wal verify` and `wal repair`. A crash alone must not look like damage to the journal, or keep it in place. */
async function repairOffline(node: SimNode): Promise<void> {
  const { id, disk, faults } = node;
  for await (const { file, kind, state } of verifyFiles(disk, DATA_PATH)) {
    if (kind === 'journal' && isBad(state) && !faults.mayLackData)
      throw new Violation(`${id}: wal verify calls ${file} ${state} without a disk fault`);
  }
  try {
    await repairDirectory(disk, DATA_PATH);
  } catch (error) {
    if (isStorageError(error, 'FULL') || !disk.files().every((path) => disk.isReadable(path))) return;
    throw error;
  }
  if (journalFiles(node).length > 0) throw new Violation(`${id}: wal repair leaves the journal`);
}

export const JOURNAL_FAULTS: readonly Fault[] = [
  {
    // Only a replay reads the journal, so a crash precedes or follows the damage.
    name: 'journal-damage',
    everyMs: 700,
    strike({ cluster, harm, nodeIds, later }, random) {
      const node = cluster.node(harm.victim(nodeIds, random));
      if (journalFiles(node).length === 0 || harm.spareGroups(node.id).length === 0) return false;
      const crash = (): void => void cluster.restart(node.id, random.pick(['kill', 'power']), random.below(60));
      if (random.chance(0.6)) crash();
      const isDown = node.process === undefined;
      if (!isDown || random.chance(0.4)) later(random.below(200), crash);
      const files = journalFiles(node);
      const damage = random.pick(isDown ? WHILE_DOWN : WHILE_RUNNING);
      return files.length > 0 && damage(harm, node, random.pick(files), random);
    },
  },
  {
    // A checkpoint creates a file, lists it in the identity, unlists the old one and removes that.
    name: 'crash-at-checkpoint',
    everyMs: 600,
    strike({ cluster, nodeIds }, random) {
      const node = cluster.node(random.pick(nodeIds));
      if (node.crashIn !== undefined) return false;
      const kind = random.pick(['open', 'close', 'rename', 'syncDirectory', 'remove'] as const);
      const path = new RegExp(`^${DATA_PATH}(/journal-|/identity|$)`);
      const how = random.chance(0.7) ? 'power' : 'kill';
      node.crashIn = { kind, path, calls: 1 + random.below(3), how, downMs: awhile(random) };
      return true;
    },
  },
  {
    name: 'offline-repair',
    everyMs: 1_500,
    strike({ cluster, nodeIds }, random) {
      const node = cluster.node(random.pick(nodeIds));
      if (journalFiles(node).length === 0) return false;
      if (!cluster.restart(node.id, random.pick(['kill', 'power']), awhile(random))) return false;
      // The promise settles within this event, and a rejection fails the run.
      void repairOffline(node);
      return true;
    },
  },
];
