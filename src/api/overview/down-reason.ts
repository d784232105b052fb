/** Explains why a node is down, from the last attempt to connect to it. */
import { answeringNode, isRenewalOf, newDiskOf } from '../../cluster/index.ts';
import type { ClusterInfo, MemberInfo } from '../../protocol/index.ts';

/**
 * Returns the sentences that follow "Node X is down.", or nothing if no process answers at its address.
 * @param lastError See PeerDescription.
 */
export function downReason({ id, state, peerAddress }: MemberInfo, { nodes }: ClusterInfo, lastError = ''): string {
  const isReplaced = state === 'leaving';
  if (lastError.includes(newDiskOf(id))) {
    const remedy = ` Start it under a new id, and run \`logdrive cluster replace ${id} NEW_ID --peer-address ${peerAddress}\`.`;
    return ` It has lost its disk, and has returned with an empty one.${isReplaced ? '' : remedy}`;
  }
  const other = answeringNode(id, lastError);
  if (other === undefined) return lastError.startsWith('refused: ') ? ` The connection is ${lastError}.` : '';
  const isStranger = !nodes.some((node) => node.id === other && node.state !== 'unknown');
  if (state === 'unknown' || isReplaced || !isStranger || !isRenewalOf(id, other)) {
    return ` Node ${other} answers at its address.`;
  }
  return ` It has lost its disk, and has returned as ${other}: run \`logdrive cluster replace ${id} ${other}\`.`;
}
