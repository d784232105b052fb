/** Damage at the end of a log, which recovery cannot tell from an unfinished write. */
import { PAGE_BYTES } from '../../../storage/disk/disk.ts';
import type { Prng } from '../../raft/support/prng.ts';
import type { SimNode } from '../world/cluster.ts';
import { framesOf } from './disk-faults.ts';
import { awhile, type Fault } from './fault.ts';
import type { Harm } from './harm.ts';
import { damageJournal } from './journal-faults.ts';
import { journalFiles } from './journal-files.ts';
import { activeSegments, damageFile, damageWitness } from './log-files.ts';

/** Zeroes the last page, or everything from a frame boundary or from any byte on, or flips a bit in the last frame. */
function damageEnd(bytes: Uint8Array, frames: readonly number[], random: Prng): void {
  if (frames.length === 0) return;
  const last = bytes.findLastIndex((byte) => byte !== 0);
  const after = (start: number): number => start + random.below(last + 1 - start);
  const how = random.below(4);
  if (how === 0) bytes.fill(0, last - (last % PAGE_BYTES));
  else if (how === 1) bytes.fill(0, random.pick(frames));
  else if (how === 2) bytes.fill(0, after(frames[0]!));
  else bytes[after(frames.at(-1)!)]! ^= 1 << random.below(8);
}

/** The files that a node may have been appending to: the newest one of its journal, or its active segments. */
function growingFiles(harm: Harm, node: SimNode, random: Prng): string[] {
  const journal = journalFiles(node).at(-1);
  return journal !== undefined && random.chance(0.4) ? [journal.path] : activeSegments(node, harm.groups());
}

/** Leaves the first byte of an unfinished write in these files of a node that has just lost power. */
function tear({ crashes, disk }: SimNode, paths: readonly string[]): void {
  crashes.splice(-1, 1, 'a forced tear');
  for (const path of paths) disk.damage(path, (bytes) => Buffer.concat([bytes, Buffer.of(1)]));
}

/**
 * A node returns with torn logs. Either their leaders have stepped down, because another node is down too, or they keep
 * their quorum and hand over to it before its doubt has ended.
 */
export const TORN_FOLLOWER: Fault = {
  name: 'torn-follower',
  everyMs: 1_800,
  strike({ cluster, harm, nodeIds, later }, random) {
    const torn = cluster.node(random.pick(nodeIds));
    const downMs = random.pick([1, 900]);
    if (nodeIds.length < 3 || !cluster.restart(torn.id, 'power', downMs)) return false;
    tear(torn, growingFiles(harm, torn, random));
    if (downMs > 1) {
      cluster.restart(random.pick(nodeIds.filter((id) => id !== torn.id)), 'kill', downMs + 700);
      return true;
    }
    const handOver = (): void => {
      for (const { process, partitions } of cluster.running()) {
        process?.in(0, 'client', () => {
          for (const partition of partitions.values()) if (!partition.isClosed) partition.transferTo(torn.id);
        });
      }
    };
    // A transfer expires, and must be pending when the node has opened its logs.
    for (let ms = 0; ms < 1_000; ms += 10) later(ms, handOver);
    return true;
  },
};

/** A seal cuts its file right after writing the footer. A kill at that call leaves a footer in the active segment. */
export const KILL_AT_SEAL: Fault = {
  name: 'kill-at-seal',
  everyMs: 300,
  strike({ cluster, nodeIds }, random) {
    const node = cluster.node(random.pick(nodeIds));
    if (node.process === undefined || node.crashIn !== undefined) return false;
    node.crashIn = { kind: 'setBytes', calls: 1, how: 'kill', downMs: awhile(random) };
    return true;
  },
};

export const END_FAULTS: readonly Fault[] = [
  {
    // A minority falls behind. Then all nodes stop, and another minority loses the ends of its logs. These two
    // minorities return first, so they may form a majority that lacks committed entries.
    name: 'end-damage',
    everyMs: 2_000,
    strike({ cluster, harm, nodeIds, later }, random) {
      const damaged = harm.minority(nodeIds);
      const others = nodeIds.filter((id) => !damaged.includes(id));
      const intact = random.pick(others);
      const lagMs = 50 + random.below(1_200);
      for (const id of others) if (id !== intact) cluster.restart(id, 'kill', lagMs + random.below(100));
      later(lagMs, () => {
        cluster.restart(intact, random.pick(['kill', 'power']), 500 + awhile(random));
        for (const id of damaged) {
          const node = cluster.node(id);
          if (!cluster.restart(id, 'power', random.below(100))) continue;
          for (const path of activeSegments(node, harm.spareGroups(id))) {
            damageFile(harm, node, path, (bytes) => damageEnd(bytes, framesOf(bytes), random));
          }
          for (const file of journalFiles(node).filter(() => random.chance(0.7))) {
            damageJournal(harm, node, file, (bytes, blocks) => damageEnd(bytes, blocks, random));
          }
          if (random.chance(0.4)) damageWitness(harm, node, random);
          // A second crash must not erase the evidence.
          if (random.chance(0.3)) later(100 + random.below(150), () => void cluster.restart(id, 'power', 5));
        }
      });
      return true;
    },
  },
  {
    // All nodes lose power during a write. Other faults seldom tear one, since most writes fit in a page.
    name: 'torn-blackout',
    everyMs: 2_500,
    strike({ cluster, harm, nodeIds }, random) {
      const struck = nodeIds.filter((id) => cluster.restart(id, 'power', random.below(800)));
      for (const node of struck.map((id) => cluster.node(id))) {
        tear(
          node,
          growingFiles(harm, node, random).filter(() => random.chance(0.5)),
        );
      }
      return struck.length > 0;
    },
  },
];
