/** Refuses a history that would fill the disks of a cluster. */
import { formatBytes } from '../../../base/format.ts';
import type { Client } from '../../../client/index.ts';
import { ignoring } from '../../copy/refusal.ts';
import type { Report } from '../summary.ts';

/** By default, nodes refuse appends when their free space is below the smaller of these. */
const RESERVE_BYTES = 2 ** 30;
const RESERVE_SHARE = 0.05;
/** The replicas of a new topic, if the cluster has as many nodes. */
const DEFAULT_REPLICAS = 3;

/**
 * Nodes get their replicas by number and not by size, so each node must have room for an even share.
 * @param sizes The bytes that one replica of each partition will gain.
 * @throws if a node has too little room.
 */
export async function expectRoom(
  { client, report }: { readonly client: Client; readonly report: Report },
  sizes: readonly number[],
  replicas: number = DEFAULT_REPLICAS,
): Promise<void> {
  const { nodes = [] } = (await client.admin.overview().catch(ignoring('FORBIDDEN'))) ?? {};
  const total = sizes.reduce((sum, bytes) => sum + bytes, 0);
  const share = sizes.reduce(
    (max, bytes) => Math.max(max, bytes),
    Math.ceil(total * Math.min(1, replicas / nodes.length)),
  );
  const unknown: string[] = [];
  for (const { node, diskFreeBytes, diskTotalBytes } of nodes) {
    if (diskFreeBytes === undefined || diskTotalBytes === undefined) {
      unknown.push(node);
      continue;
    }
    const room = Math.max(0, diskFreeBytes - Math.min(RESERVE_BYTES, Math.ceil(RESERVE_SHARE * diskTotalBytes)));
    if (share <= room) continue;
    const what = `The records need about ${formatBytes(share)} on each node, but ${node} has room for ${formatBytes(room)}`;
    const remedy = 'Add --archive-after or --archive-above, so that they pass through the disks, or enlarge the disks';
    throw new Error(`${what}. ${remedy}.`);
  }
  const why = nodes.length === 0 ? 'that needs the permission monitor' : `${unknown.join(', ')} reported no free space`;
  if (nodes.length > 0 && unknown.length === 0) return;
  report.warn(`could not check whether ${formatBytes(total)} per replica fit the disks, because ${why}`);
}
