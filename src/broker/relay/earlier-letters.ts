/**
 * The dead letters of earlier queues of the same name, which a redrive still finds.
 *
 * When a queue is deleted, its dead jobs move to an archive: a queue in the same state machine that has no workers and
 * holds back no retention. The first redrive or drop of dead jobs moves them into the new queue. Every step is an entry
 * of feature level 7, and can be repeated by the next leader.
 *
 * An archive with `hasAdopted` is complete: letters that it lacks were redriven or dropped. A queue that starts past
 * the first record and finds no archive gets an incomplete one. That is filled from the dead-letter topic, which does
 * not tell what became of its letters. A leader of 0.3.0 deletes archives.
 */
import type { Env } from '../../env.ts';
import {
  type Adopted,
  ARCHIVE_PREFIX,
  encodeQueueCommand,
  type Queue,
  type QueueCommand,
  type Queues as QueueMachine,
} from '../../machines/index.ts';
import type { TopicLog } from '../../node/index.ts';
import { QUEUES_PER_TOPIC_MAX } from '../../protocol/index.ts';
import { expectAppended } from '../leader-requests.ts';

export interface EarlierLettersParts {
  readonly env: Env;
  readonly machine: QueueMachine;
  readonly log: TopicLog;
  /** Adopts the letters of `queue` in its dead-letter topic as dead jobs of `archive`, and completes that. */
  scan(queue: string, archive: string): Promise<void>;
}

/** Dead jobs per entry. */
const JOBS_AT_ONCE = 1_000;
/** Archives of deleted queues per partition. Beyond that, the oldest one is deleted. */
const ARCHIVES_MAX = QUEUES_PER_TOPIC_MAX;

/** For one partition, while this node leads it. */
export class EarlierLetters {
  readonly #parts: EarlierLettersParts;
  readonly #restoring = new Map<string, Promise<void>>();

  constructor(parts: EarlierLettersParts) {
    this.#parts = parts;
  }

  /** The commands that precede the opening of a queue whose first job is at `start`. */
  beforeOpen(name: string, start: number): readonly QueueCommand[] {
    const queue = ARCHIVE_PREFIX + name;
    const archive = this.#parts.machine.get(queue);
    if (archive === undefined) return start === 0 ? [] : [{ kind: 'open', queue, next: start }];
    // The new queue delivers these jobs anyway. A redrive would run them again after they have succeeded.
    return start >= archive.next ? [] : [{ kind: 'skip', queue, ranges: [{ first: start, last: archive.next - 1 }] }];
  }

  /** Archives the dead jobs of a deleted queue, before it is closed. */
  async archive({ name, dead, routes, hasAdopted }: Queue): Promise<void> {
    const { machine } = this.#parts;
    const queue = ARCHIVE_PREFIX + name;
    await this.#restoring.get(name);
    const known = machine.get(queue);
    if (dead.size + routes.size === 0 || !hasAdopted) {
      if (known?.hasAdopted === false && known.dead.size === 0) await this.#propose({ kind: 'close', queue });
      return;
    }
    if (known === undefined) {
      await Promise.all([
        this.#propose({ kind: 'open', queue, next: 0 }),
        this.#propose({ kind: 'adopt', queue, isLast: true, dead: [] }),
      ]);
    }
    await this.#copy(name, queue, async (last) => {
      // A queue adopts only jobs that it has settled.
      const first = machine.get(queue)?.next ?? 0;
      if (last >= first) await this.#propose({ kind: 'skip', queue, ranges: [{ first, last }] });
    });
    const orphans = [...machine.all()].filter(
      (other) => other.name.startsWith(ARCHIVE_PREFIX) && !machine.get(other.name.slice(ARCHIVE_PREFIX.length)),
    );
    const oldest = orphans.sort((a, b) => b.id - a.id).slice(ARCHIVES_MAX - 1);
    for (const other of oldest) await this.#propose({ kind: 'close', queue: other.name });
  }

  /**
   * Makes the archived letters dead jobs of the queue. No dead job may be redriven or dropped before this has
   * resolved: after an interruption it copies the same jobs again.
   */
  restore(name: string): Promise<void> {
    const running = this.#restoring.get(name) ?? this.#restore(name).finally(() => this.#restoring.delete(name));
    this.#restoring.set(name, running);
    return running;
  }

  async #restore(name: string): Promise<void> {
    const { env, machine, scan } = this.#parts;
    const queue = ARCHIVE_PREFIX + name;
    const archive = machine.get(queue);
    if (archive === undefined) return;
    if (!archive.hasAdopted) {
      await scan(name, queue);
      const letters = [...archive.dead.from(0)].filter(({ offset }) => !machine.get(name)?.dead.has(offset)).length;
      const text = 'found dead letters of an earlier queue of this name; it may have redriven or dropped them already';
      if (letters > 0) env.logger.warn({ queue: name, letters }, text);
    }
    if (archive.dead.size === 0) return;
    await this.#copy(queue, name);
    await this.#propose({ kind: 'skip', queue, ranges: [{ first: 0, last: archive.next - 1 }] });
  }

  /** @param prepare Called before each entry, with the offset of its last job. */
  async #copy(source: string, target: string, prepare?: (last: number) => Promise<void>): Promise<void> {
    for (let from = 0; ; ) {
      const dead = deadJobsOf(this.#parts.machine.get(source), from);
      const last = dead.at(-1)?.offset;
      if (last === undefined) return;
      await prepare?.(last);
      await this.#propose({ kind: 'adopt', queue: target, isLast: false, dead });
      from = last + 1;
    }
  }

  async #propose(command: QueueCommand): Promise<void> {
    expectAppended(await this.#parts.log.propose(encodeQueueCommand(command)));
  }
}

/** The next dead jobs that have a dead letter. */
function deadJobsOf(queue: Queue | undefined, from: number): readonly Adopted[] {
  const jobs: Adopted[] = [];
  for (const { offset, timeMs, deliveries, share, copy } of queue?.dead.from(from) ?? []) {
    if (copy === undefined) continue;
    const reason = queue?.notes.get(offset)?.error ?? '';
    if (jobs.push({ offset, timeMs, deliveries, share, copy, reason }) === JOBS_AT_ONCE) break;
  }
  return jobs;
}
