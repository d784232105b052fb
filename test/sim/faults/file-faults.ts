/** Faults that take sectors or whole files away from a node, usually while it runs. */
import { PAGE_BYTES } from '../../../storage/disk/disk.ts';
import { DataDirectory, isStorageError } from '../../../storage/index.ts';
import type { Prng } from '../../raft/support/prng.ts';
import { Violation } from '../invariants/view.ts';
import { DATA_PATH, type SimNode } from '../world/cluster.ts';
import { awhile, type Fault } from './fault.ts';
import type { Harm } from './harm.ts';
import {
  damageFile,
  deleteFile,
  groupFiles,
  IDENTITY_PATH,
  isIdentityWhole,
  isWitnessed,
  loseReplica,
  shortenFile,
  spareWitness,
} from './log-files.ts';

/** A fault that hits any file of a log. Some files are read only at a start, so a restart may follow. */
function fileFault(name: string, hit: (harm: Harm, node: SimNode, path: string, random: Prng) => void): Fault {
  return {
    name,
    everyMs: 700,
    strike({ cluster, harm, nodeIds, later }, random) {
      const node = cluster.node(harm.victim(nodeIds, random));
      const files = groupFiles(node, harm.spareGroups(node.id));
      if (files.length === 0) return false;
      const segments = files.filter((path) => path.endsWith('.segment'));
      node.faults.mayHaveLatentDamage = true;
      hit(harm, node, random.pick(segments.length > 0 && random.chance(0.4) ? segments : files), random);
      if (random.chance(0.3)) later(awhile(random), () => void cluster.restart(node.id, 'kill', 10));
      return true;
    },
  };
}

function breakSector({ disk }: SimNode, path: string, random: Prng): void {
  const last = disk.peek(path).findLastIndex((byte) => byte !== 0);
  disk.makeUnreadable(path, random.below(Math.max(1, last)));
}

export const FILE_FAULTS: readonly Fault[] = [
  fileFault('unreadable-sector', (harm, node, path, random) => {
    damageFile(harm, node, path, () => undefined);
    breakSector(node, path, random);
    const witness = spareWitness(harm, node);
    if (random.chance(0.2) && witness !== undefined) breakSector(node, witness, random);
    if (random.chance(0.2) && isIdentityWhole(node)) breakSector(node, IDENTITY_PATH, random);
  }),
  fileFault('lost-file', (harm, node, path, random) => {
    if (random.chance(0.5)) deleteFile(harm, node, path);
    else shortenFile(harm, node, path, random);
  }),
  {
    name: 'lost-replica',
    everyMs: 1_200,
    strike({ cluster, harm, nodeIds }, random) {
      const node = cluster.node(harm.victim(nodeIds, random));
      if (!cluster.restart(node.id, random.pick(['kill', 'power']), 10)) return false;
      const groups = harm
        .spareGroups(node.id)
        .filter((id) => groupFiles(node, [id]).length > 0 && isWitnessed(node, id));
      if (groups.length === 0) return false;
      const groupId = random.pick(groups);
      node.faults.isDamaged = true;
      node.faults.mayHaveLatentDamage = true;
      harm.noteDamage(node.id, groupId);
      loseReplica(node, groupId);
      return true;
    },
  },
];

/** Destroys both copies of a stopped node's identity. The node must refuse to start, so that it is replaced. */
export async function destroyIdentity({ id, disk }: SimNode, random: Prng): Promise<void> {
  const flipBoth = (bytes: Uint8Array): Uint8Array => {
    for (const copy of [0, PAGE_BYTES]) bytes[copy + random.below(32)]! ^= 0xff;
    return bytes;
  };
  if (random.chance(0.3)) disk.lose(IDENTITY_PATH);
  else disk.damage(IDENTITY_PATH, random.pick([flipBoth, (bytes) => bytes.fill(0), () => new Uint8Array(0)]));
  const options = { nodeId: id, randomBytes: (count: number) => new Uint8Array(count), onFatal: () => undefined };
  const outcome = await DataDirectory.open(disk.copy(), DATA_PATH, options).catch((error: unknown) => error);
  if (!isStorageError(outcome, 'CORRUPT')) throw new Violation(`${id} does not report its lost identity: ${outcome}`);
}
