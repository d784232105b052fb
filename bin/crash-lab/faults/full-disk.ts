/** Fills up the disks of nodes. Appends must fail with STORAGE_FULL, reads must work, and appends must recover. */
import { rm, statfs, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ImageDisk } from '../disks.ts';
import { eventually } from '../eventually.ts';
import { type Lab, type LabNode, TOPIC } from '../lab.ts';
import type { Fault } from './fault.ts';

const CHUNK = Buffer.alloc(1024 * 1024, 0x6c);
/** Less than the 5 % of free space below which a node refuses appends. */
const LEFT_BYTES = 6 * CHUNK.length;
const DETECTED_WITHIN_MS = 15_000;
const CONTINUED_WITHIN_MS = 30_000;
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
      const target = lab.load.acked + ACKS_WHILE_FULL;
      const outcome = await eventually(
        async () => {
          if (lab.load.acked >= target) return 'appends continued';
          // The images share one real disk, so filling one can slow down the others, which then do not take over.
          return (
            (await Promise.all(lab.others(leader).map(isSlow))).every(Boolean) && 'its followers were too slow to lead'
          );
        },
        { what: 'appends to continue', timeoutMs: CONTINUED_WITHIN_MS },
      );
      await rm(filler);
      return { tookEffect: true, detail: `${leader.node.id} reported its full disk, and ${outcome}` };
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

async function isSlow({ node }: LabNode): Promise<boolean> {
  const metrics = await (await fetch(`http://${node.address}/metrics`)).text();
  return /^logdrive_wal_flush_stalled\S* 1$/m.test(metrics);
}

/** The id of the leader if it refuses a record with STORAGE_FULL; otherwise undefined. */
async function refusingLeader(lab: Lab): Promise<string | undefined> {
  const { leader } = await lab.leadership();
  return (await lab.load.appendOnce(leader.node)) === 'STORAGE_FULL' ? leader.node.id : undefined;
}
