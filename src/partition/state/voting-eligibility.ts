/**
 * What a replica may do when its disk is full or its log damaged: accept entries, vote and acknowledge, campaign
 * (docs/internals/raft.md, R19). The Raft core is updated after every change.
 */
import type { Log } from '../../../storage/index.ts';
import type { Raft } from '../../raft/index.ts';
import type { DiskSpace } from '../options.ts';

export class VotingEligibility {
  readonly #log: Log;
  readonly #raft: Raft;
  readonly #diskSpace: DiskSpace;
  /** This log differs from the leader's although terms and indexes are equal: damage that no other checksum found. */
  #isDivergent = false;
  /** The node drains, and takes no new leaderships. */
  #isResigned = false;
  /** The log had damage at the last refresh(). */
  #sawDamage = false;

  constructor(log: Log, raft: Raft, diskSpace: DiskSpace) {
    this.#log = log;
    this.#raft = raft;
    this.#diskSpace = diskSpace;
    this.refresh();
  }

  get isDivergent(): boolean {
    return this.#isDivergent;
  }

  /** The core still assumes damage that is gone, since a trim or a truncation removes it without a repair. */
  get isStale(): boolean {
    return this.#sawDamage && this.#log.damage.length === 0;
  }

  /**
   * A full disk still accepts small entries that do not come from producers, such as trims, as long as the log itself
   * can write. Some space is kept free for them.
   */
  mayTake(isSmall: boolean): boolean {
    return !this.#log.isFull && (isSmall || !this.#diskSpace.isFull);
  }

  /** Whether so many more bytes may wait in memory for the disk. */
  hasBacklogRoom(bytes: number): boolean {
    return this.#diskSpace.hasBacklogRoom(this.#log.backlogBytes, bytes);
  }

  /** Too few replicas have space for records of producers: their leader refuses these, whatever space it has. */
  get isMajorityFull(): boolean {
    return this.#diskSpace.isMajorityFull(this.#raft.membership.voters);
  }

  resign(): void {
    this.#isResigned = true;
    this.refresh();
  }

  setDivergent(isDivergent: boolean): void {
    this.#isDivergent = isDivergent;
    this.refresh();
  }

  /** To be called when the damage of the log, or the free disk space, has changed. */
  refresh(): void {
    const { damage } = this.#log;
    this.#sawDamage = damage.length > 0;
    const isTailIntact = !this.#isDivergent && !damage.some(({ where }) => where === 'tail');
    this.#raft.setMayVote(isTailIntact);
    const isWhole = isTailIntact && damage.length === 0;
    // The core must learn this first: an entry that the log refuses would stop the partition.
    this.#raft.setMayAppend(!this.#log.isFull);
    this.#raft.setMayCampaign(isWhole && !this.#isResigned && this.#diskSpace.mayLead(this.#log.groupId));
  }
}
