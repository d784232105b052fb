/** Removes dead jobs whose dead letters are gone, through retention or the deletion of the dead-letter topic. */
import { Background } from '../../../base/background.ts';
import { expectAppended, expectLeading } from '../../../broker/leaders/leader-requests.ts';
import type { AnswerOf, CallOf } from '../../../cluster/index.ts';
import type { TopicLog } from '../../../node/index.ts';
import { NUMBER_MAX } from '../../../protocol/index.ts';
import type { QueueCalls } from '../calls.ts';
import type { QueueContext } from '../context.ts';
import { type DeadLetterRef, encodeQueueCommand, type Queues as QueueMachine, rangesOf } from '../machine/index.ts';

type PrunerContext = Pick<QueueContext, 'env' | 'host' | 'topics' | 'nextTick'>;

/** The jobs of a partition that this node leads. */
interface Jobs {
  readonly machine: QueueMachine;
  readonly log: TopicLog;
}

/** The pause between two rounds. */
const PAUSE_MS = 60_000;
/** How many dead jobs are checked for one entry. */
const LETTERS_AT_ONCE = 2_000;

export class DeadJobPruner {
  readonly #context: PrunerContext;
  readonly #background: Background;
  #nextMs = 0;

  constructor(context: PrunerContext) {
    this.#context = context;
    const message = 'jobs whose dead letters are gone cannot be forgotten; retrying';
    this.#background = new Background(context.env.logger, message);
  }

  /** To be called every TICK_MS. */
  tick(led: Iterable<Jobs>): void {
    const { clock } = this.#context.env;
    if (clock.monotonicMs() < this.#nextMs) return;
    this.#background.run(() =>
      this.#forgetAll([...led]).finally(() => {
        this.#nextMs = clock.monotonicMs() + PAUSE_MS;
      }),
    );
  }

  /** Gives up dead letters that are about to expire, except those of redriven jobs. See LetterRetention. */
  async release(
    jobs: Jobs,
    { letterGroup, from, before }: CallOf<'release-letters', QueueCalls>,
  ): Promise<AnswerOf<'release-letters', QueueCalls>> {
    const { machine, log } = jobs;
    for (const { name } of before > from ? [...machine.all()] : []) {
      await this.#forget(jobs, name, async (group) => (group === letterGroup ? before : 0));
    }
    // A deposed leader may not know of a redrive.
    await expectLeading(log);
    const first = Math.min(...[...machine.all()].map((queue) => queue.firstLetter(letterGroup, from)));
    return Number.isFinite(first) ? { firstNeeded: first } : {};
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
    for (let from = 0; ;) {
      // Yields before the first page too, because hundreds of partitions may have a few dead jobs each.
      await this.#context.nextTick();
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

  /** The earliest offset of a dead-letter partition, or 0 if its leader does not answer. */
  async #earliestIn(group: number): Promise<number> {
    const { host, topics } = this.#context;
    const { catalog } = host;
    if (catalog.isDeleted(group)) return NUMBER_MAX;
    const partition = catalog.topicOfGroup(group)?.partitions.find(({ groupId }) => groupId === group);
    return partition === undefined ? 0 : ((await topics.requestStatus([partition])).get(group)?.earliest ?? 0);
  }
}
