/**
 * The state machine of a topic partition: its work queues. The leader chooses which worker gets which record, but
 * applying a command leases only records that are free, so a record never has two workers.
 */
import type { Chunked } from '../../../base/chunks.ts';
import type { AppliedAt, FrozenState, StateMachine } from '../../../machines/index.ts';
import { Carried } from './carried.ts';
import { applyCarry, firstActiveOf, uncarriedOf } from './carrying.ts';
import { decodeQueueCommand } from './commands.ts';
import { Queue } from './queue.ts';
import { decodeState, encodeState } from './state.ts';
import type { CarryCommand, QueueCommand, QueueOutcome } from './types.ts';

/** The feature level of postponed and dead jobs, and of their commands. */
export const JOBS_LEVEL = 7;
/** The feature level at which the state knows the names that a job waits for. */
export const WAITS_LEVEL = 10;
/** The feature level of the command `import`. */
export const IMPORT_LEVEL = 10;
/** The feature level at which order barriers and cuts are stored. */
export const BARRIER_LEVEL = 11;
/** The feature level of the commands `lease`, `expire`, `listed` and `stopped`. */
export const LEASES_LEVEL = 11;
/** The feature level of the command `narrow`. */
export const NARROW_LEVEL = 11;
/** The feature level of the command `letter-topic`. */
export const LETTER_TOPIC_LEVEL = 11;

/** Prefix of an archive: a queue that only keeps the dead jobs of deleted queues, and does not hold back retention. */
export const ARCHIVE_PREFIX = '.archive.';

const DONE: QueueOutcome = { kind: 'done' };

export class Queues implements StateMachine {
  #queues = new Map<string, Queue>();
  #carried = new Carried();

  get(name: string): Queue | undefined {
    return this.#queues.get(name);
  }

  all(): Iterable<Queue> {
    return this.#queues.values();
  }

  get carried(): Pick<Carried, 'parcels' | 'has' | 'parcelOf' | 'offsetsOfKey'> {
    return this.#carried;
  }

  /** The first offset that any queue still needs, or undefined. The log start passes no parcel. */
  get keepFrom(): number | undefined {
    const first = this.firstUncarried;
    return Number.isFinite(first) ? Math.min(first, this.#carried.parcels[0]?.position ?? first) : undefined;
  }

  get keepIndex(): number | undefined {
    return this.#carried.parcels[0]?.id;
  }

  /** The first unsettled job of any queue that needs its record in the log, or Infinity. */
  get firstUncarried(): number {
    return Math.min(...this.#working.map((queue) => queue.keepFrom(this.#carriedIfAny)));
  }

  /** Like `firstUncarried`, but without the postponed jobs. */
  get firstActive(): number {
    return Math.min(...this.#working.map((queue) => firstActiveOf(queue, this.#carried)));
  }

  /** The first `max` postponed jobs in [from, before) that need their records in the log. */
  uncarried(from: number, before: number, max: number): readonly number[] {
    return uncarriedOf(this.#working, this.#carried, { from, before, max });
  }

  /** Whether the job is open or postponed in any queue. */
  isUnsettled(offset: number): boolean {
    for (const { open, postponed } of this.#queues.values()) if (open.has(offset) || postponed.has(offset)) return true;
    return false;
  }

  /** Whether the delay of the job has ended in any queue. */
  isDue(offset: number, nowMs: number): boolean {
    return this.#working.some(({ postponed }) => (postponed.get(offset)?.timeMs ?? Infinity) <= nowMs);
  }

  get #working(): readonly Queue[] {
    return [...this.#queues.values()].filter(({ name }) => !name.startsWith(ARCHIVE_PREFIX));
  }

  get #carriedIfAny(): Carried | undefined {
    return this.#carried.parcels.length === 0 ? undefined : this.#carried;
  }

  apply(command: unknown, at: AppliedAt): QueueOutcome {
    const decoded = decodeQueueCommand(command as Uint8Array);
    if (decoded.kind === 'open') {
      // A new leader may open the queue again. It keeps its position.
      const { queue: name, next } = decoded;
      if (!this.#queues.has(name)) this.#queues.set(name, new Queue(name, at.index, next));
      return DONE;
    }
    if (decoded.kind === 'carry' || decoded.kind === 'uncarry') {
      applyCarry(this.#carried, this.#working, decoded, at);
      return DONE;
    }
    const queue = this.#queues.get(decoded.queue);
    return queue === undefined ? { kind: 'not-found' } : this.#perform(queue, decoded, at);
  }

  #perform(
    queue: Queue,
    command: Exclude<QueueCommand, { kind: 'open' } | CarryCommand>,
    { index, appendTimeMs }: AppliedAt,
  ): QueueOutcome {
    switch (command.kind) {
      case 'close':
        this.#queues.delete(queue.name);
        return DONE;
      case 'take': {
        const { worker, ranges, perKey } = command;
        return { kind: 'dispatched', ranges: queue.take(worker, ranges, perKey, index) };
      }
      case 'settle': {
        const { ranges, grant, settlement } = command;
        return { kind: 'settled', notHeld: queue.settle(ranges, grant, settlement, appendTimeMs) };
      }
      case 'skip':
      case 'drop':
        queue.skip(command.ranges, appendTimeMs, command.kind === 'drop');
        return DONE;
      case 'lose':
        queue.lose(command.worker);
        return DONE;
      case 'begin-batch':
        return queue.beginBatch(command, command.ranges, appendTimeMs, index) ? DONE : { kind: 'refused' };
      case 'delivered':
        queue.delivered(command, appendTimeMs);
        return DONE;
      case 'abort':
        queue.abort(command.target, command.epoch, appendTimeMs);
        return DONE;
      case 'lost':
        queue.lose(command.worker, command.ahead);
        return DONE;
      case 'dead-lettered':
        queue.delivered(command, appendTimeMs, command.copies);
        return DONE;
      case 'reopen': {
        const to = command.to === '' ? queue : this.#queues.get(command.to);
        return to === undefined
          ? { kind: 'not-found' }
          : { kind: 'changed', jobs: queue.reopen(command.ranges, to, index, appendTimeMs) };
      }
      case 'adopt':
        queue.adopt(command.dead, command.isLast);
        return DONE;
      case 'forget':
        queue.forget(command, appendTimeMs);
        return DONE;
      case 'import':
        queue.import(command, index, appendTimeMs);
        return DONE;
      case 'defer':
        queue.defer(command.jobs);
        return DONE;
      case 'replace':
        queue.replace(command.ranges);
        return DONE;
      case 'adjust':
        queue.adjust(command.ranges, command.grant, command);
        return DONE;
      case 'import-standings':
        queue.importStandings(command.jobs);
        return DONE;
      case 'lease':
        queue.leaseMs = command.leaseMs;
        return DONE;
      case 'expire':
        queue.expire(command.worker, command.ranges);
        return DONE;
      case 'listed':
        queue.removed.markListed(command.jobs, command.sequence);
        return DONE;
      case 'stopped':
        queue.removed.delete(command.jobs);
        return DONE;
      case 'barrier': {
        const { tails, isPassed } = queue.barrier ?? command;
        queue.barrier = { tails, isPassed: isPassed || command.isPassed };
        return DONE;
      }
      case 'cut':
        queue.setCut(command);
        return DONE;
      case 'narrow':
        queue.narrow(command.before);
        return DONE;
      case 'letter-topic':
        queue.letterTopic = command.topic;
        return DONE;
      case 'configure':
        queue.outcomes.configure(command.hasHistory, command.catalogIndex);
        // The records before the start of a new queue count as settled, although no worker has completed them.
        if (index === queue.id) queue.outcomes.markUnknown(queue.next);
        return DONE;
      case 'recorded':
        queue.outcomes.markRecorded(command.before);
        return DONE;
      case 'import-outcomes':
        queue.outcomes.markUnknown(command.unknownBelow);
        queue.outcomes.markDropped(command.dropped);
        for (const jobs of command.finished) queue.outcomes.addPending(jobs);
        return DONE;
      case 'level':
        queue.raiseLevel(command.level);
        return DONE;
      case 'used':
        queue.usedAtMs = appendTimeMs;
        return DONE;
      default:
        return command satisfies never;
    }
  }

  trimmed(logStart: number): void {
    for (const queue of this.#queues.values()) queue.trimmed(logStart, this.#carriedIfAny);
    this.#carried.trimmed(logStart);
  }

  freeze(): FrozenState {
    const queues = [...this.#queues.values()].map((queue) => queue.copy());
    const carried = this.#carriedIfAny?.freeze();
    return { encode: () => encodeState(queues, carried) };
  }

  *decode(bytes: Uint8Array): Chunked<() => void> {
    const { queues, carried = new Carried() } = yield* decodeState(bytes);
    return () => {
      this.#carried = carried;
      this.#queues = new Map(queues.map((queue) => [queue.name, queue]));
    };
  }
}
