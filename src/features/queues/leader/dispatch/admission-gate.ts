/**
 * What one queue knows of the options in its records. The partition's scanner admits them, and MarkedJobs applies those
 * of the released form. Until both have passed a record, it may turn out to be postponed, replaced or a duplicate.
 */
import { readBatchHeader } from '../../../../protocol/index.ts';
import type { MarkedJobs } from '../../earlier/stream-names/index.ts';
import type { QueueLog, QueuePartition } from '../queue-log.ts';

/** How long a request waits for the scanner, which continues afterward. */
const WAIT_MS = 500;

export class AdmissionGate {
  readonly #queue: QueuePartition;
  readonly #log: QueueLog;
  readonly #marked: MarkedJobs;

  constructor(queue: QueuePartition, log: QueueLog, marked: MarkedJobs) {
    this.#queue = queue;
    this.#log = log;
    this.#marked = marked;
  }

  /** Whether records may have options in either form. */
  get isActive(): boolean {
    return this.#queue.admission.isOn || this.#marked.isActive;
  }

  /** The end of the committed records that may be leased as new jobs. */
  get tail(): number {
    const { admission, name, log } = this.#queue;
    return Math.min(log.reads.tail, admission.belowFor(name));
  }

  /** Whether imported jobs may still lack their options, so that none may be leased. See imported-jobs.ts. */
  get isClosed(): boolean {
    return this.#queue.machine.admitted.isImported;
  }

  /** The first undispatched record whose options may not be applied, so that its state is uncertain. */
  get appliedBelow(): number {
    const { state } = this.#log;
    const admittedBelow = state?.ahead.nextOutside(Math.max(this.tail, state.next)) ?? this.tail;
    return Math.min(admittedBelow, this.#marked.appliedBelow);
  }

  /** Applies the options of records that are read ahead. @returns false if they must be read again. */
  async screen(batches: readonly Uint8Array[]): Promise<boolean> {
    const last = batches.at(-1);
    const { baseOffset = 0, lastOffsetDelta = -1 } = last === undefined ? {} : readBatchHeader(last);
    const end = baseOffset + lastOffsetDelta + 1;
    if (this.tail < end && !(await this.#reach(end, false))) return false;
    return !this.#marked.isActive || (await this.#marked.screen(batches));
  }

  /**
   * Applies the options of all records that exist now, as far as that is possible in a short time.
   * @param isForced Whether to do so even if the queue may be importing, because an operator is about to change jobs.
   */
  catchUp(isForced = false): Promise<void> | undefined {
    const { tail } = this.#queue.log.reads;
    if (this.tail >= tail && !this.isClosed) return this.#marked.catchUp(isForced);
    return this.#reach(tail, isForced).then(() => this.#marked.catchUp(isForced));
  }

  /** Like catchUp(), for one job. @returns false if it may have options that are not applied. */
  async examine(offset: number, isForced = false): Promise<boolean> {
    const isUnknown = this.tail <= offset && offset < this.#queue.log.reads.tail;
    const mustWait = isUnknown && this.#log.state?.isDispatched(offset) === false;
    if (this.isClosed && !mustWait) await this.#reach(0, isForced);
    const isAdmitted = !mustWait || (await this.#reach(offset + 1, isForced));
    return (await this.#marked.examine(offset, isForced)) && isAdmitted;
  }

  async #reach(end: number, isForced: boolean): Promise<boolean> {
    const { admission, name } = this.#queue;
    const isReached = (): boolean => this.tail >= end && !this.isClosed;
    return admission.serves(name, isForced) && (await admission.until(isReached, WAIT_MS));
  }
}
