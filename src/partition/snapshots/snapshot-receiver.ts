/**
 * The follower's side of a snapshot that comes in chunks (snapshot-codec.ts). Chunks are appended to a file. When it is
 * complete, it is read back and checked, and only then does the core receive the snapshot message. Messages of an old
 * term, of a node that is not the leader, or of another snapshot than the last one offered are dropped (R15).
 */
import {
  type IncomingSnapshot,
  type Snapshot,
  type SnapshotKey,
  StorageError,
  sameSnapshot,
} from '../../../storage/index.ts';
import type { InstallSnapshot, NodeId, Raft } from '../../raft/index.ts';
import { encodeTransfer, type SnapshotChunk, type SnapshotOffer, type TransferMessage } from './snapshot-codec.ts';

export interface SnapshotReceiverParts {
  readonly raft: Pick<Raft, 'id' | 'term' | 'leader' | 'isLeaderGone' | 'needsSnapshot'>;
  readonly incoming: IncomingSnapshot;
  send(peer: NodeId, message: TransferMessage, chunks: readonly Uint8Array[]): boolean;
  /**
   * Passes the message to the core, once the state is complete and intact. If the state is not needed, `snapshot` is
   * undefined.
   */
  step(message: InstallSnapshot, snapshot: Snapshot | undefined): void;
  onError(what: string, error: unknown): void;
}

export class SnapshotReceiver {
  readonly #parts: SnapshotReceiverParts;
  #offer: SnapshotOffer | undefined;
  #have = 0;
  /** The file operation in progress. Messages that arrive meanwhile are dropped, since the leader repeats its offer. */
  #work: Promise<void> | undefined;
  #isClosed = false;

  constructor(parts: SnapshotReceiverParts) {
    this.#parts = parts;
  }

  /** How many bytes of the offered snapshot are stored. */
  get storedBytes(): number {
    return this.#have;
  }

  onOffer(from: NodeId, offer: SnapshotOffer): void {
    if (!this.#isFromLeader(from, offer.term) || this.#work !== undefined) return;
    if (!this.#parts.raft.needsSnapshot(offer.point)) {
      this.#parts.step(this.#messageOf(from, offer), undefined);
      return;
    }
    this.#do(async () => {
      this.#have = await this.#parts.incoming.begin(offer.key);
      this.#offer = offer;
      await this.#next(from, offer);
    });
  }

  onChunk(from: NodeId, { term, key, position, bytes }: SnapshotChunk): void {
    const offer = this.#offer;
    if (!this.#isFromLeader(from, term) || this.#work !== undefined) return;
    if (offer === undefined || offer.term !== term || !sameSnapshot(offer.key, key)) return;
    if (position !== this.#have || bytes.length === 0 || position + bytes.length > key.stateBytes) return;
    this.#do(async () => {
      this.#have = await this.#parts.incoming.write(bytes);
      await this.#next(from, offer);
    });
  }

  /** The snapshot is installed, or the log was replaced otherwise: the chunks are no longer needed. */
  installed(): void {
    this.#offer = undefined;
    this.#do(() => this.#parts.incoming.drop());
  }

  /** Resolves when nothing uses the file any more. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#work;
    await this.#parts.incoming.close();
  }

  async #next(from: NodeId, offer: SnapshotOffer): Promise<void> {
    const { incoming, onError, step } = this.#parts;
    const { key, point } = offer;
    if (this.#have < key.stateBytes) {
      this.#want(from, offer.term, key);
      return;
    }
    const state = await incoming.finish();
    if (state === undefined) {
      onError(`a snapshot at ${key.index} failed its checksum after the transfer; fetching it again`, undefined);
      this.#have = await incoming.begin(key);
      this.#want(from, offer.term, key);
      return;
    }
    // Reading the file took some time: there may be another leader now.
    if (this.#isClosed || !this.#isFromLeader(from, offer.term)) return;
    // Reports that nothing more is needed, so that the leader need not keep it.
    this.#want(from, offer.term, key);
    const { index, term, nextOffset, appendTimeMs, chain } = point;
    step(this.#messageOf(from, offer), { index, term, nextOffset, appendTimeMs, chain, state });
  }

  #want(to: NodeId, term: number, key: SnapshotKey): void {
    const wanted = { kind: 'wanted', term, key, position: this.#have } as const;
    if (!this.#isClosed) this.#parts.send(to, wanted, encodeTransfer(wanted));
  }

  #do(work: () => Promise<void>): void {
    if (this.#isClosed) return;
    const before = this.#work ?? Promise.resolve();
    const doing: Promise<void> = before
      .then(work)
      .catch((error: unknown) => {
        if (!(error instanceof StorageError)) throw error;
        // This happens on a full disk, for example. The chunks stay, and the leader repeats its offer.
        this.#offer = undefined;
        this.#parts.onError('receiving a snapshot failed; it continues with the next offer of the leader', error);
      })
      .finally(() => {
        if (this.#work === doing) this.#work = undefined;
      });
    this.#work = doing;
  }

  /**
   * The connection to the leader may break during work on the file. A replica that took the message then would follow a
   * leader that is gone, and stay quiescent.
   */
  #isFromLeader(from: NodeId, term: number): boolean {
    const { raft } = this.#parts;
    return raft.term === term && raft.leader === from && !raft.isLeaderGone;
  }

  #messageOf(from: NodeId, { term, key, message }: SnapshotOffer): InstallSnapshot {
    const snapshot = { term: key.term, index: key.index };
    return { kind: 'snapshot', from, to: this.#parts.raft.id, term, snapshot, ...message };
  }
}
