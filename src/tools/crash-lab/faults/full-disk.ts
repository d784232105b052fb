/** Fills up the disks of nodes. Appends must fail with STORAGE_FULL, reads must work, and appends must recover. */
import { rm, statfs, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ImageDisk } from '../disks.ts';
import { eventually } from '../eventually.ts';
import { type Lab, TOPIC } from '../lab.ts';
import type { Fault } from './fault.ts';

const CHUNK = Buffer.alloc(1024 * 1024, 0x6c);
/** Less than the 5 % of free space below which a node refuses appends. */
const LEFT_BYTES = 6 * CHUNK.length;
const DETECTED_WITHIN_MS = 15_000;
const ACKS_WHILE_FULL = 400;

export const FULL_DISKS: readonly Fault[] = [
  {
    name: 'full disk under every node',
    group: 'full disk',
    needsImages: true,
    events: 1,
    run: async (lab) => {
      const fillers = await Promise.all(lab.nodes.map(({ disk }) => fill(disk)));
      const leader = await eventually(() => refusingLeader(lab), {
        what: 'STORAGE_FULL',
        timeoutMs: DETECTED_WITHIN_MS,
      });
      // Reads must still work.
      await lab.nodes[0]!.node.get(`/v1/topics/${TOPIC}/records?offset=0&limit=1`);
      await Promise.all(fillers.map((filler) => rm(filler)));
      return { tookEffect: true, detail: `${leader} refused appends with STORAGE_FULL and served reads` };
    },
  },
  {
    name: 'full disk under the leader',
    group: 'full disk',
    needsImages: true,
    events: 1,
    run: async (lab) => {
      const { leader } = await lab.leadership();
      const filler = await fill(leader.disk);
      await eventually(async () => !(await leader.node.passes('disk')), {
        what: `${leader.node.id} to report its full disk`,
        timeoutMs: DETECTED_WITHIN_MS,
      });
      await lab.moreAcks(ACKS_WHILE_FULL);
      await rm(filler);
      return { tookEffect: true, detail: `${leader.node.id} reported its full disk, and appends continued` };
    },
  },
];

async function fill(disk: unknown): Promise<string> {
  if (!(disk instanceof ImageDisk)) throw new Error('only a disk image can be filled up');
  const filler = join(disk.mountPoint, 'filler');
  for (;;) {
    const { bavail, bsize } = await statfs(disk.mountPoint);
    if (bavail * bsize <= LEFT_BYTES) return filler;
    await writeFile(filler, CHUNK, { flag: 'a' });
  }
}

/** The id of the leader if it refuses a record with STORAGE_FULL; otherwise undefined. */
async function refusingLeader(lab: Lab): Promise<string | undefined> {
  const { leader } = await lab.leadership();
  return (await lab.load.appendOnce(leader.node)) === 'STORAGE_FULL' ? leader.node.id : undefined;
}
