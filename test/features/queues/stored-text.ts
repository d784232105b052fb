/** Searches the logs of simulated nodes. */
import { readWhole } from '../../../storage/disk/small-file.ts';
import { THREE } from '../../broker/support/clients.ts';
import type { SimCluster } from '../../broker/support/sim-cluster.ts';

/** The nodes that have a text in any file. */
export async function holdersOf(cluster: SimCluster, text: string): Promise<string[]> {
  const holders: string[] = [];
  for (const id of THREE) {
    const { disk } = cluster.node(id);
    const has = async (directory: string): Promise<boolean> => {
      for (const { name, kind } of await disk.list(directory)) {
        const path = `${directory}/${name}`;
        if (kind === 'directory' ? await has(path) : Buffer.from(await readWhole(disk, path)).includes(text))
          return true;
      }
      return false;
    };
    if (await cluster.wait(has('/data/logs'))) holders.push(id);
  }
  return holders;
}
