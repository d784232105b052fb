/**
 * Keeps Raft messages of groups that are not open here yet, for example the first vote in a new partition, until the
 * group is opened. Beyond the limits they are dropped, since Raft messages may be lost.
 */
const MESSAGES_PER_GROUP_MAX = 16;
const GROUPS_MAX = 1_024;
/** The limit for all groups together. Early messages are votes and no-ops; larger ones are sent again. */
const BYTES_MAX = 4 * 1024 * 1024;

export interface EarlyMessage {
  readonly from: string;
  readonly bytes: Uint8Array;
}

export class EarlyMessages {
  readonly #groups = new Map<number, EarlyMessage[]>();
  #bytes = 0;

  get bytes(): number {
    return this.#bytes;
  }

  keep(groupId: number, { from, bytes }: EarlyMessage): void {
    const kept = this.#groups.get(groupId);
    const hasRoom = kept === undefined ? this.#groups.size < GROUPS_MAX : kept.length < MESSAGES_PER_GROUP_MAX;
    if (!hasRoom || this.#bytes + bytes.length > BYTES_MAX) return;
    // The bytes are copied, so that a small message does not keep the large frame in memory that it came in.
    const message = { from, bytes: new Uint8Array(bytes) };
    if (kept === undefined) this.#groups.set(groupId, [message]);
    else kept.push(message);
    this.#bytes += bytes.length;
  }

  /** Removes and returns the messages of a group, in order. */
  take(groupId: number): readonly EarlyMessage[] {
    const kept = this.#groups.get(groupId) ?? [];
    this.#groups.delete(groupId);
    for (const { bytes } of kept) this.#bytes -= bytes.length;
    return kept;
  }

  /**
   * The connection to that node broke, which groups that are not open do not notice. A group that is opened later would
   * take the old message for that of a live leader, and follow it forever.
   */
  dropFrom(peer: string): void {
    for (const groupId of [...this.#groups.keys()]) {
      for (const message of this.take(groupId)) if (message.from !== peer) this.keep(groupId, message);
    }
  }

  dropIf(isGone: (groupId: number) => boolean): void {
    for (const groupId of [...this.#groups.keys()]) if (isGone(groupId)) this.take(groupId);
  }
}
