/**
 * All nodes lose the creation of a topic, and perhaps a later move. One of three may return only after another topic
 * has got the same group. It must not get the forgotten records, and the moved partition must not return empty.
 */
import { CATALOG_GROUP } from '../../../src/machines/index.ts';
import { Violation } from '../invariants/view.ts';
import type { SimNode } from '../world/cluster.ts';
import { destroyFrom, endsWith } from './damage.ts';
import { contentsOn, type Place, type Records } from './records.ts';
import type { World } from './world.ts';

/** Longer than the period of the witness. */
export const WITNESSED_MS = 700;

export async function loseCatalogEnd(world: World, records: Records, round: number): Promise<void> {
  const { cluster, plan } = world;
  const nodes = [...cluster.nodes.values()];
  const create = async (kind: string, replicas: number): Promise<Place> => {
    const place = { name: `${kind}${round}`, partition: 0 };
    await records.create({ name: place.name, partitions: 1, replicas });
    await records.append(place, `record of ${place.name}`);
    return place;
  };
  const moved = await create('moved', 1);
  const doomed = await create('doomed', nodes.length);
  if (plan.has('moves')) await records.move(moved);
  // Every node gets the entries, even after a network fault.
  await world.until('all catalogs', async () => nodes.every((node) => hasReceived(node, doomed)) || undefined);
  await world.sleep(2 * WITNESSED_MS);
  const late = nodes.length === 3 && plan.random.chance(0.6) ? plan.random.pick(nodes) : undefined;
  for (const { id } of nodes) cluster.end(id, 'power');
  const isLost = nodes.every((node) => endsWith(node, CATALOG_GROUP, doomed.name));
  world.trace(() => `FAULT catalogs ${isLost ? 'lose' : 'keep'} ${doomed.name}; late: ${late?.id}`);
  for (const node of nodes) {
    if (isLost) destroyFrom(node, CATALOG_GROUP, doomed.name);
    if (node !== late) cluster.boot(node.id);
  }
  const fresh = await create('fresh', nodes.length);
  if (late !== undefined) cluster.boot(late.id);
  for (const node of nodes) {
    await world.until(`${fresh.name} on ${node.id}`, async () => {
      const { values } = (await world.call(node.id, (api) => contentsOn(api, fresh, 'any'))) ?? {};
      const foreign = [...(values?.values() ?? [])].find((value) => !value.endsWith(fresh.name));
      if (foreign !== undefined) throw new Violation(`${fresh.name} on ${node.id} has the ${foreign}`);
      return hasReceived(node, fresh) || undefined;
    });
  }
  await world.sleep(2 * WITNESSED_MS);
  const contents = await world.call(nodes[0]!.id, (api) => contentsOn(api, moved, 'linearizable'));
  if (contents?.tail === 0) throw new Violation(`${moved.name} has returned empty`);
  if (!nodes.some((node) => hasRecordOf(node, moved))) throw new Violation(`the files of ${moved.name} are gone`);
  if (!nodes.every((node) => hasRecordOf(node, doomed))) throw new Violation(`files of ${doomed.name} are gone`);
  if (isLost) world.count(contents === undefined ? 'move forgotten' : 'topic forgotten');
  for (const { name } of [moved, doomed, fresh]) await records.delete(name);
}

/** A record can stay in the journal for longer than a step may take. */
function hasReceived({ disk }: SimNode, { name }: Place): boolean {
  return disk.files().some((path) => Buffer.from(disk.peek(path)).includes(`record of ${name}`));
}

function hasRecordOf({ disk }: SimNode, { name }: Place): boolean {
  const segments = disk.files().filter((path) => path.endsWith('.segment'));
  return segments.some((path) => Buffer.from(disk.peek(path)).includes(`record of ${name}`));
}
