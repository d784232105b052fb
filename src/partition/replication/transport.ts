/**
 * What a partition needs of the network. The peer links of src/server implement it, and the simulated network of the
 * tests.
 */
import type { NodeId } from '../../raft/index.ts';

/** 'control': votes, heartbeats, small requests. 'bulk': entries and snapshots, which never delay the others. */
export type Lane = 'control' | 'bulk';

export interface Transport {
  /**
   * Queues one message for a peer. The chunks must not change until they are sent. Messages of one lane normally
   * arrive in the order of sending, or are lost; beside a bulk load, a small one may overtake others. Returns false,
   * and sends nothing, when the peer is down or its queue is full.
   */
  send(to: NodeId, lane: Lane, groupId: number, chunks: readonly Uint8Array[]): boolean;
  /** Bytes for the peer that the operating system has not taken yet. */
  queuedBytes(to: NodeId, lane: Lane): number;
  isUp(to: NodeId): boolean;
}
