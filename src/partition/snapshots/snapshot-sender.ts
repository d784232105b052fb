/**
 * The leader's side of a snapshot that is sent in chunks (snapshot-codec.ts). It keeps no position: the follower
 * requests each chunk, also after a broken connection or a restart of either side. One chunk is in flight at a time,
 * and all of them share the node's rate limit.
 */
import { crc32c, type Snapshot, type SnapshotKey, sameSnapshot } from '../../../storage/index.ts';
import type { Timers } from '../../base/env.ts';
import type { InstallSnapshot, NodeId, Raft } from '../../raft/index.ts';
import { encodeTransfer, type SnapshotWanted, type TransferMessage } from './snapshot-codec.ts';
import { SNAPSHOT_CHUNK_BYTES, type SnapshotPace } from './snapshot-pace.ts';

export interface SnapshotSenderParts {
  readonly raft: Raft;
  readonly timers: Timers;
  /** The node's rate limit. Without one, chunks are sent as fast as the follower requests them. */
  readonly pace: SnapshotPace | undefined;
  send(peer: NodeId, message: TransferMessage, chunks: readonly Uint8Array[]): boolean;
}

interface Transfer {
  readonly term: number;
  readonly key: SnapshotKey;
  readonly snapshot: Snapshot;
  /** A chunk waits for the rate limit. */
  isWaiting: boolean;
}

export class SnapshotSender {
  readonly #parts: SnapshotSenderParts;
  /** The transfer in progress to each follower. */
  readonly #transfers = new Map<NodeId, Transfer>();

  constructor(parts: SnapshotSenderParts) {
    this.#parts = parts;
  }

  /** Larger snapshots are not sent whole. */
  get chunkBytes(): number {
    return this.#parts.pace?.chunkBytes ?? SNAPSHOT_CHUNK_BYTES;
  }

  /** Whether a chunk for `peer` waits for the rate limit. */
  isWaiting(peer: NodeId): boolean {
    return this.#transfers.get(peer)?.isWaiting === true;
  }

  /** Offers the snapshot of `message`. False: the transport refuses. */
  offer(message: InstallSnapshot, snapshot: Snapshot): boolean {
    const { index, term, state } = snapshot;
    const known = this.#transfers.get(message.to);
    // If the same snapshot is offered again, for example after a broken connection, its checksum is known.
    const isKnown = known?.snapshot === snapshot;
    const key = isKnown ? known.key : { index, term, stateBytes: state.length, stateCrc: crc32c(state) };
    if (!isKnown || known.term !== message.term) {
      this.#transfers.set(message.to, { term: message.term, key, snapshot, isWaiting: false });
    }
    const { commit, membership } = message;
    const offer = { kind: 'offer', term: message.term, key, message: { commit, membership }, point: snapshot } as const;
    return this.#send(message.to, offer);
  }

  /** The follower has everything before `position`, and requests the next chunk. */
  onWanted(from: NodeId, { term, key, position }: SnapshotWanted): void {
    const transfer = this.#transfers.get(from);
    if (transfer === undefined || transfer.term !== term || !sameSnapshot(transfer.key, key)) return;
    if (!this.#isCurrent(from, transfer) || position >= key.stateBytes) {
      // The follower has everything, or no longer needs it. It reports that to the core with a message of its own.
      this.#transfers.delete(from);
      return;
    }
    if (transfer.isWaiting) return;
    const bytes = transfer.snapshot.state.subarray(position, position + this.chunkBytes);
    const { pace, timers } = this.#parts;
    const reservation = pace?.reserve(bytes.length);
    const sendWhenDue = (): void => {
      transfer.isWaiting = false;
      if (this.#transfers.get(from) !== transfer || !this.#isCurrent(from, transfer)) return;
      const sleepMs = reservation?.() ?? 0;
      transfer.isWaiting = sleepMs > 0;
      if (transfer.isWaiting) timers.after(sleepMs, sendWhenDue);
      // Each chunk shows the core that the transfer continues, so that it does not request the snapshot again.
      if (transfer.isWaiting || this.#send(from, { kind: 'chunk', term, key, position, bytes }))
        this.#parts.raft.snapshotSent(from);
    };
    sendWhenDue();
  }

  /** The term changed, or the partition is closed. */
  reset(): void {
    this.#transfers.clear();
  }

  #isCurrent(peer: NodeId, { term }: Transfer): boolean {
    const { raft } = this.#parts;
    return raft.role === 'leader' && raft.term === term && raft.progressOf(peer)?.state === 'snapshot';
  }

  #send(peer: NodeId, message: TransferMessage): boolean {
    return this.#parts.send(peer, message, encodeTransfer(message));
  }
}
