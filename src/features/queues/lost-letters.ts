/** A job stays dead as long as its dead letter is there: the retention of that topic, and its deletion, end both. */
import type { Env } from '../../base/env.ts';
import { expectAppended } from '../../broker/leader-requests.ts';
import type { Topics } from '../../broker/topics.ts';
import type { Host, TopicLog } from '../../node/index.ts';
import { LogError, NUMBER_MAX } from '../../protocol/index.ts';
import { type DeadLetterRef, encodeQueueCommand, type Queues as QueueMachine, rangesOf } from './machine/index.ts';

export interface LostLettersParts {
  readonly env: Env;
  readonly host: Host;
  readonly topics: Pick<Topics, 'requestStatus'>;
  nextTurn(): Promise<void>;
}

/** The jobs of a partition that this node leads. */
interface Jobs {
  readonly machine: QueueMachine;
  readonly log: TopicLog;
}

const PAUSE_MS = 60_000;
/** Of one entry. */
const LETTERS_AT_ONCE = 2_000;

export class LostLetters {
  readonly #parts: LostLettersParts;
  #nextMs = 0;
  #isBusy = false;

  constructor(parts: LostLettersParts) {
    this.#parts = parts;
  }

  /** To be called every TICK_MS, with feature level 7. */
  tick(led: Iterable<Jobs>): void {
    const { clock, logger } = this.#parts.env;
    const nowMs = clock.monotonicMs();
    if (this.#isBusy || nowMs < this.#nextMs) return;
    this.#isBusy = true;
    this.#forgetAll([...led])
      .catch((error: unknown) => {
        // The next round finds them again. Any other error is a broken invariant.
        if (!LogError.is(error)) throw error;
        logger.debug({ err: error }, 'jobs whose dead letters are gone cannot be forgotten; retrying');
      })
      .finally(() => {
        this.#isBusy = false;
        this.#nextMs = clock.monotonicMs() + PAUSE_MS;
      });
  }

  async #forgetAll(led: readonly Jobs[]): Promise<void> {
    const earliest = new Map<number, Promise<number>>();
    const earliestIn = (group: number): Promise<number> => {
      const asked = earliest.get(group) ?? this.#earliestIn(group);
      earliest.set(group, asked);
      return asked;
    };
    for (const { machine, log } of led) {
      for (const { name, dead } of [...machine.all()]) {
        if (dead.size > 0) await this.#forget({ machine, log }, name, earliestIn);
      }
    }
  }

  async #forget({ machine, log }: Jobs, queue: string, earliestIn: (group: number) => Promise<number>): Promise<void> {
    for (let from = 0; ; ) {
      // Also before the first ones: hundreds of partitions may have a few each.
      await this.#parts.nextTurn();
      const letters: { readonly offset: number; readonly copy: DeadLetterRef | undefined }[] = [];
      for (const row of machine.get(queue)?.dead.from(from) ?? []) {
        if (letters.push(row) === LETTERS_AT_ONCE) break;
      }
      for (const group of new Set(letters.flatMap(({ copy }) => copy?.group ?? []))) {
        const before = await earliestIn(group);
        const lost = letters.filter(({ copy }) => copy?.group === group && copy.offset < before);
        if (lost.length === 0) continue;
        const ranges = rangesOf(lost.map(({ offset }) => offset));
        expectAppended(await log.propose(encodeQueueCommand({ kind: 'forget', queue, group, before, ranges })));
      }
      if (letters.length < LETTERS_AT_ONCE) return;
      from = letters.at(-1)!.offset + 1;
    }
  }

  /** The first letter that a partition still has; 0 if its leader does not answer. */
  async #earliestIn(group: number): Promise<number> {
    const { host, topics } = this.#parts;
    const { catalog } = host;
    if (catalog.isDeleted(group)) return NUMBER_MAX;
    const placed = catalog.topicOfGroup(group)?.partitions.find(({ groupId }) => groupId === group);
    return placed === undefined ? 0 : ((await topics.requestStatus([placed])).get(group)?.earliest ?? 0);
  }
}
