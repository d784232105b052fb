/** Finds the jobs of a request whose names are taken: in the table, in a stream, or earlier in the same list. */
import { expectLeading } from '../../../../broker/leaders/leader-requests.ts';
import type { CatalogTopic } from '../../../../machines/index.ts';
import { overloaded } from '../../../../node/index.ts';
import type { LogError } from '../../../../protocol/index.ts';
import type { QueueContext } from '../../context.ts';
import { findHolderInStream, indexedReads } from '../../earlier/stream-names/index.ts';
import { type Duplicate, isRedriven, type NamedJob } from '../../machine/index.ts';
import type { NamedRecord, NamesLeader } from './named-records.ts';

type Names = readonly (NamedRecord | undefined)[];

export class NameCheck {
  readonly #context: QueueContext;
  readonly #leader: NamesLeader;
  /** The names that were appended and are not admitted yet, with the end of the last call that has each. */
  readonly #held = new Map<string, Promise<void>>();
  /** The records below this offset are admitted, or their names are held. */
  #knownBelow = 0;
  /** The last named job in the stream of a requested name, or undefined if the stream has none. */
  readonly #inStreams = new WeakMap<NamedRecord, number | undefined>();

  constructor(context: QueueContext, leader: NamesLeader) {
    this.#context = context;
    this.#leader = leader;
  }

  /** Waits for the scanner, unless it has only this leader's own calls left, so that those need not take turns. */
  async catchUp(): Promise<void> {
    const { admission, log } = this.#leader;
    const { tail } = log.reads;
    if (tail > Math.max(this.#knownBelow, admission.below)) await admission.reach(tail);
  }

  /**
   * Cancels the holders of these names whose keys are streams that were deleted or trimmed since. A queue notices that
   * only when such a job is due, and until then its name would turn away the job that is meant to run instead. The same
   * goes for a redriven job that was replaced in the stream of its name while it was dead.
   */
  async dropRemovedHolders(names: Names): Promise<void> {
    const { admission, groupId, machine } = this.#leader;
    const removed = new Set<number>();
    for (const job of names) {
      if (job === undefined || job.options.replace) continue;
      const holder = admission.findName(job.key, job.name);
      if (holder?.isTaken !== true) continue;
      if (holder.isNameKey === true && isRedriven(machine, holder.offset))
        await this.#leader.dropIfReplaced(holder.offset, Buffer.from(job.name));
      if (job.key === undefined) continue;
      const reads = indexedReads(this.#context, groupId);
      if (await reads.isRemoved(job.key, holder.offset, reads.tail)) removed.add(holder.offset);
    }
    if (removed.size > 0) await this.#leader.dropIdle([...removed].sort((a, b) => a - b));
  }

  /**
   * Returns the duplicates, which hold until the next await, or else a promise after which to check again.
   * @param withStreams Whether a name that is the key of its record is also taken while its stream has a job.
   * The promise rejects with INVALID or OVERLOADED if the request is refused.
   */
  check(topic: CatalogTopic, names: Names, withStreams: boolean): Duplicate[] | Promise<unknown> {
    const { admission, machine } = this.#leader;
    const { namesMax } = admission;
    const room = namesMax - machine.admitted.taken - this.#held.size;
    const duplicates: Duplicate[] = [];
    /** The index of the last new job of each name. */
    const added = new Map<string, number>();
    const unread: NamedRecord[] = [];
    for (const [index, job] of names.entries()) {
      if (job === undefined) continue;
      const { replace, isNameKey } = job.options;
      const earlier = added.get(job.id);
      const latest = this.#latestOf(job);
      // The header of a released call always says `replace`, because its append is conditional.
      if (!replace || !withStreams) {
        if (earlier !== undefined) {
          duplicates.push({ index, isInList: true, holder: earlier });
          continue;
        }
        const held = latest?.isTaken === true ? undefined : this.#held.get(job.id);
        if (held !== undefined) return held;
        const holder = this.#holderOf(job, latest, withStreams);
        if (holder === 'unread') unread.push(job);
        else if (holder !== undefined) duplicates.push({ index, isInList: false, holder });
        if (holder !== undefined) continue;
      }
      if (isNameKey !== true && latest?.isTaken !== true && added.size >= room) {
        const what = `a partition of topic "${topic.name}" holds at most ${namesMax} taken job names`;
        return this.#refuse(overloaded(what));
      }
      added.set(job.id, index);
    }
    return unread.length === 0 ? duplicates : this.#readStreams(unread);
  }

  /** Returns the offset of the job that has this name, or 'unread' if only a read of the name's stream can tell. */
  #holderOf(job: NamedRecord, latest: NamedJob | undefined, withStreams: boolean): number | 'unread' | undefined {
    if (latest?.isTaken === true) return latest.offset;
    if (!withStreams || job.options.isNameKey !== true || !this.#hasStream(job.name)) return undefined;
    if (latest !== undefined && this.#isInStream(job.name, latest)) return latest.offset;
    if (!this.#inStreams.has(job)) return 'unread';
    const inStream = this.#inStreams.get(job);
    return inStream === undefined ? undefined : (latest?.offset ?? inStream);
  }

  /** Holds names that are being appended. @returns the function that releases them. */
  hold(names: Names): (isAdmitted: boolean) => void {
    let resolve = (): void => undefined;
    const promise = new Promise<void>((settle) => {
      resolve = settle;
    });
    const holds = [...new Set(names.flatMap((job) => job?.id ?? []))].map((id) => {
      // An earlier call may succeed although this one fails.
      const hold = this.#held.get(id)?.then(() => promise) ?? promise;
      this.#held.set(id, hold);
      return { id, hold };
    });
    return (isAdmitted) => {
      if (!isAdmitted) this.#knownBelow = 0;
      for (const { id, hold } of holds) {
        const remove = (): void => void (this.#held.get(id) === hold && this.#held.delete(id));
        if (hold === promise) remove();
        else void hold.then(remove);
      }
      resolve();
    };
  }

  /** Records were committed whose names are held. */
  appended(offset: number, count: number): void {
    if (offset > Math.max(this.#knownBelow, this.#leader.admission.below)) return;
    this.#knownBelow = Math.max(this.#knownBelow, offset + count);
  }

  /**
   * Deleting a stream frees its name at once, although the queues drop its job only later. A job that the deletion does
   * not end must count, or the scanner would let a released call replace it.
   */
  #latestOf({ key, name, options }: NamedRecord): NamedJob | undefined {
    const { admission, machine } = this.#leader;
    const latest = admission.findName(key, name);
    if (latest?.isNameKey !== true || options.isNameKey !== true) return latest;
    if (isRedriven(machine, latest.offset)) return latest;
    const row = indexedReads(this.#context, this.#leader.groupId).streamRow(Buffer.from(name));
    return row?.isDeleted === true && row.last > latest.offset ? undefined : latest;
  }

  #hasStream(name: string): boolean {
    return indexedReads(this.#context, this.#leader.groupId).streamRow(Buffer.from(name))?.isDeleted === false;
  }

  #isInStream(name: string, { offset, isNameKey }: NamedJob): boolean {
    const reads = indexedReads(this.#context, this.#leader.groupId);
    return isNameKey === true && offset >= reads.earliestOf(Buffer.from(name));
  }

  async #readStreams(jobs: readonly NamedRecord[]): Promise<void> {
    const { admission, groupId } = this.#leader;
    for (const job of jobs) {
      // The last record of the stream may not be committed yet.
      const last = indexedReads(this.#context, groupId).streamRow(Buffer.from(job.name))?.last ?? -1;
      await admission.reach(last + 1);
      this.#inStreams.set(job, await findHolderInStream(this.#context, this.#leader, job.name));
    }
  }

  /** The successor of a deposed leader may have accepted an earlier attempt of the request. */
  async #refuse(error: LogError): Promise<never> {
    await expectLeading(this.#leader.log);
    throw error;
  }
}
