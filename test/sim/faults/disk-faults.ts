/** Faults of disks. harm.ts decides which machine may be damaged, and how far. */
import { decodeEnvelope } from '../../../storage/disk/envelope.ts';
import { FRAME_MAGIC } from '../../../storage/log/frame.ts';
import { SEGMENT_HEADER_BYTES } from '../../../storage/log/segment-header.ts';
import type { Prng } from '../../raft/support/prng.ts';
import { spoil } from '../../support/spoil.ts';
import type { SimNode } from '../world/cluster.ts';
import { awhile, type Fault, type FaultWorld } from './fault.ts';
import { activeSegments, damageFile, damageIdentity, damageWitness, groupFiles, logFiles } from './log-files.ts';

const PAGE = 4096;

/** Positions of the frames in a segment. */
export function framesOf(bytes: Uint8Array): number[] {
  const magic = Buffer.alloc(4);
  magic.writeUInt32LE(FRAME_MAGIC);
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  const frames: number[] = [];
  for (let at = buffer.indexOf(magic); at >= 0; at = buffer.indexOf(magic, at + 1)) {
    // The checksum is before the magic number (storage/log/frame.ts).
    if (at >= 4) frames.push(at - 4);
  }
  return frames;
}

/** Active segments of the unlucky machine whose groups can lose its replica. */
export function spareSegments({ cluster, harm }: FaultWorld): string[] {
  return activeSegments(cluster.node(harm.unlucky), harm.spareGroups());
}

/** @param filesOf The files to choose from, given the groups that can lose their replica on that machine. */
function damage(
  { cluster, harm, nodeIds }: FaultWorld,
  random: Prng,
  change: (bytes: Uint8Array) => void,
  filesOf = (node: SimNode, groups: readonly number[]): string[] => logFiles(node, groups, '.segment'),
): boolean {
  const node = cluster.node(harm.victim(nodeIds, random));
  const files = filesOf(node, harm.spareGroups(node.id));
  if (files.length === 0) return false;
  damageFile(harm, node, random.pick(files), change);
  return true;
}

/** Damages a manifest, snapshot or standing, the witness or the identity, also while the node runs. */
function damageMetadata({ cluster, harm, nodeIds }: FaultWorld, random: Prng): void {
  const node = cluster.node(harm.victim(nodeIds, random));
  const files = groupFiles(node, harm.spareGroups(node.id)).filter((path) => !/(\.segment|\/hard-state)$/.test(path));
  if (files.length === 0) return;
  node.faults.mayHaveLatentDamage = true;
  const what = random.below(5);
  if (what === 0) damageWitness(harm, node, random);
  else if (what === 1) damageIdentity(node, random);
  else damageFile(harm, node, random.pick(files), (bytes) => spoil(bytes, random));
}

/** Whether both copies of term and vote are valid. They may differ while one is written, or after a crash. */
function hasBothVotes(bytes: Uint8Array, path: string): boolean {
  const kind = { magic: 'LDHARDS ', version: 1, bodyBytesMax: 512 };
  return [0, PAGE].every((at) => decodeEnvelope(kind, bytes.subarray(at, at + PAGE), path) !== undefined);
}

export const DISK_FAULTS: readonly Fault[] = [
  {
    name: 'bit-flip',
    everyMs: 500,
    strike(world, random) {
      const isStruck = damage(world, random, (bytes) => {
        bytes[random.below(bytes.length)]! ^= 1 << random.below(8);
      });
      if (isStruck && random.chance(0.3)) damageMetadata(world, random);
      return isStruck;
    },
  },
  {
    // Damages any frame of the active segment, including the last one.
    name: 'active-damage',
    everyMs: 900,
    strike(world, random) {
      const flip = (bytes: Uint8Array): void => {
        const end = bytes.findLastIndex((byte) => byte !== 0) + 1;
        bytes[SEGMENT_HEADER_BYTES + random.below(end - SEGMENT_HEADER_BYTES)]! ^= 1 << random.below(8);
      };
      return damage(world, random, flip, (node, groups) =>
        activeSegments(node, groups).filter((path) => framesOf(node.disk.peek(path)).length > 0),
      );
    },
  },
  {
    // Damages one of the two copies of term and vote while the other one is valid. Damage to both would cost the log.
    name: 'vote-damage',
    everyMs: 500,
    strike(world, random) {
      const flip = (bytes: Uint8Array): void => {
        bytes[random.below(2) * PAGE + random.below(64)]! ^= 1 << random.below(8);
      };
      return damage(world, random, flip, (node, groups) =>
        logFiles(node, groups, '/hard-state').filter((path) => hasBothVotes(node.disk.peek(path), path)),
      );
    },
  },
  {
    name: 'lost-write',
    everyMs: 900,
    strike: (world, random) =>
      damage(world, random, (bytes) => {
        const page = random.below(Math.ceil(bytes.length / PAGE));
        bytes.fill(0, page * PAGE, (page + 1) * PAGE);
      }),
  },
  {
    // A page or a whole frame is written to the wrong place, with otherwise valid bytes.
    name: 'misdirected-write',
    everyMs: 900,
    strike: (world, random) =>
      damage(world, random, (bytes) => {
        const frames = framesOf(bytes);
        const isFrame = frames.length > 1 && random.chance(0.5);
        const at = isFrame ? random.below(frames.length - 1) : random.below(Math.ceil(bytes.length / PAGE));
        const [from, to] = isFrame ? [frames[at]!, frames[at + 1]!] : [at * PAGE, (at + 1) * PAGE];
        const place = isFrame ? random.pick(frames) : random.below(Math.ceil(bytes.length / PAGE)) * PAGE;
        bytes.copyWithin(place, from, to);
      }),
  },
  {
    name: 'slow-disk',
    everyMs: 900,
    strike({ cluster, nodeIds, later }, random) {
      const { faults } = cluster.node(random.pick(nodeIds));
      faults.slowMs = random.pick([20, 100, 400]);
      faults.slowReadMs = random.pick([0, 0, 5, 40]);
      later(awhile(random), () => {
        faults.slowMs = 0;
        faults.slowReadMs = 0;
      });
      return true;
    },
  },
  {
    name: 'hanging-disk',
    everyMs: 2_500,
    strike({ cluster, nodeIds, later }, random) {
      const id = random.pick(nodeIds);
      const node = cluster.node(id);
      if (node.process === undefined) return false;
      node.faults.isHanging = true;
      // A call that never returns ends only with its process.
      later(200 + random.below(1_500), () => {
        if (node.faults.isHanging) cluster.restart(id, random.chance(0.5) ? 'power' : 'kill', awhile(random));
        node.faults.isHanging = false;
      });
      return true;
    },
  },
  {
    name: 'write-EIO',
    everyMs: 900,
    strike({ cluster, nodeIds }, random) {
      const { faults, process } = cluster.node(random.pick(nodeIds));
      faults.nextFailure = random.pick(['EIO', 'dropped', 'short']);
      return process !== undefined;
    },
  },
  {
    name: 'full-disk',
    everyMs: 1_500,
    strike({ cluster, nodeIds, later }, random) {
      const node = cluster.node(random.pick(nodeIds));
      if (node.process === undefined) return false;
      node.disk.capacityBytes = node.disk.usedBytes() + random.below(40_000);
      later(awhile(random), () => {
        node.disk.capacityBytes = Number.MAX_SAFE_INTEGER;
      });
      return true;
    },
  },
  {
    // A disk reports flushes that it did not do, then the power is cut. Both other replicas hold what it lost.
    name: 'lying-flush',
    everyMs: 1_200,
    strike({ cluster, harm, later }, random) {
      const node = cluster.node(harm.unlucky);
      if (node.process === undefined || node.faults.ignoresFlushes) return false;
      node.faults.ignoresFlushes = true;
      const look = (): void => {
        if (!node.faults.ignoresFlushes) return;
        if (!harm.isRedundant(node.id)) later(20, look);
        else {
          node.faults.ignoresFlushes = false;
          cluster.restart(node.id, 'power', awhile(random));
        }
      };
      later(50 + random.below(400), look);
      return true;
    },
  },
];
