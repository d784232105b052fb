/**
 * Keeps a FinishedIndex for each replica of a steps topic with history, and answers the calls to its leader. Followers
 * keep theirs current too, so that an election costs no scan.
 */
import { Background } from '../../../base/background.ts';
import { expectLeading } from '../../../broker/leaders/leader-requests.ts';
import type { AnswerOf, CallOf } from '../../../cluster/index.ts';
import type { CatalogTopic } from '../../../machines/index.ts';
import type { TopicLog } from '../../../node/index.ts';
import type { Partition } from '../../../partition/index.ts';
import { LogError, stepsTopicOf } from '../../../protocol/index.ts';
import type { QueueCalls } from '../calls.ts';
import type { QueueContext } from '../context.ts';
import { completedIn } from '../pages/intervals.ts';
import { FinishedIndex } from './finished-index.ts';

interface Indexed {
  readonly index: FinishedIndex;
  readonly task: Background;
  /** When the background task may run again. */
  dueMs: number;
}

const POLL_MS = 500;
/** The pause after a failure, because each read of a damaged entry asks the peers for it. */
const RETRY_MS = 30_000;

export class FinishedIndexes {
  readonly #context: QueueContext;
  #indexes = new Map<Partition, Indexed>();
  #dueMs = 0;

  constructor(context: QueueContext) {
    this.#context = context;
  }

  tick(): void {
    const { env, host } = this.#context;
    const nowMs = env.clock.monotonicMs();
    if (nowMs < this.#dueMs) return;
    this.#dueMs = nowMs + POLL_MS;
    const needed = new Map<Partition, Indexed>();
    for (const topic of host.catalog.topics()) {
      const steps = topic.queues?.some(({ history }) => history) && host.catalog.topic(stepsTopicOf(topic.name));
      for (const partition of steps ? steps.partitions.flatMap(({ groupId }) => host.get(groupId) ?? []) : []) {
        const indexed = this.#indexOf(partition, topic);
        const follow = async (): Promise<void> => {
          indexed.dueMs = nowMs + RETRY_MS;
          await indexed.index.catchUp();
          indexed.dueMs = 0;
        };
        if (nowMs >= indexed.dueMs) indexed.task.run(follow, { topic: topic.name });
        needed.set(partition, indexed);
      }
    }
    this.#indexes = needed;
  }

  async answer(
    log: Pick<TopicLog, 'isLeading'>,
    { groupId, topicId, queue, finished: query }: CallOf<'find-finished', QueueCalls>,
  ): Promise<AnswerOf<'find-finished', QueueCalls>> {
    const index = await this.#currentIndex(log, groupId, topicId);
    const { state, jobKey, place, isNewest = false, skip = 0, max = 0 } = query;
    const table = index.rowsOf(queue, state);
    const total = table.size;
    const below = place === undefined ? (isNewest ? total : 0) : table.countBelow(...place);
    if (jobKey !== undefined) return { total, below, rows: [index.find(queue, state, jobKey) ?? []].flat() };
    const rows = isNewest
      ? table.slice(below - skip - max, below - skip).reverse()
      : table.slice(below + skip, below + skip + max);
    return { total, below, rows: rows.flat() };
  }

  async countCompleted(
    log: Pick<TopicLog, 'isLeading'>,
    { groupId, topicId, queue, completedIn: intervals }: CallOf<'count-completed', QueueCalls>,
  ): Promise<AnswerOf<'count-completed', QueueCalls>> {
    const index = await this.#currentIndex(log, groupId, topicId);
    // This node may lead many partitions, and all are asked at once.
    await this.#context.nextTick();
    return { pairs: completedIn(index.rowsOf(queue, 'completed'), intervals) };
  }

  async #currentIndex(log: Pick<TopicLog, 'isLeading'>, groupId: number, topicId: number): Promise<FinishedIndex> {
    const { host } = this.#context;
    // A deposed leader lacks the latest histories and deletions.
    await expectLeading(log);
    const [partition, topic] = [host.get(groupId), host.catalog.topicById(topicId)];
    if (partition === undefined || topic === undefined) throw new LogError('NOT_LEADER');
    const { index } = this.#indexOf(partition, topic);
    await index.catchUp();
    return index;
  }

  #indexOf(partition: Partition, topic: CatalogTopic): Indexed {
    const known = this.#indexes.get(partition);
    if (known?.index.adopt(topic) === true) return known;
    const { env, nextTick } = this.#context;
    const task = new Background(env.logger, 'the history of jobs cannot be indexed; retrying');
    const indexed = { index: new FinishedIndex(partition.reads, topic, nextTick), task, dueMs: 0 };
    this.#indexes.set(partition, indexed);
    return indexed;
  }
}
