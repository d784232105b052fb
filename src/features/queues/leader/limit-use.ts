/** Reports how close the queues that this node leads are to the limits that their keys share. */
import { largestOf, reportLimit } from '../../../base/shares.ts';
import { QUEUES_PER_TOPIC_MAX } from '../../../protocol/index.ts';
import type { QueueContext } from '../context.ts';
import type { Dispatcher } from './dispatch/dispatcher.ts';
import { SHARED_LIMITS } from './limits.ts';
import type { PartitionLeader } from './partition-leader.ts';

/** The threshold of the alert LogdriveLimitNear. Its gauge names no queue, so the log does. */
const NEAR = 0.8;
/** A queue is logged again after its use has been below this fraction. */
const RELIEVED = 0.5;

export class LimitUse {
  readonly #context: QueueContext;
  /** The queues that were logged, for each limit. */
  readonly #logged = new Map(SHARED_LIMITS.map((limit) => [limit, new WeakSet<Dispatcher>()]));

  constructor(context: QueueContext) {
    this.#context = context;
  }

  tick(leaders: readonly PartitionLeader[]): void {
    const { env, host, metrics } = this.#context;
    const queuesMax = leaders.reduce((max, { queues }) => Math.max(max, queues.size), 0);
    reportLimit(metrics, 'QUEUES_PER_TOPIC_MAX', queuesMax / QUEUES_PER_TOPIC_MAX);
    const named = leaders.filter(({ machine }) => machine.admitted.taken > 0);
    const namesUsed = named.map(({ machine, admission }) => machine.admitted.taken / admission.namesMax);
    reportLimit(metrics, 'JOB_NAMES_MAX', largestOf(namesUsed));
    for (const [limit, logged] of this.#logged) {
      let largest = 0;
      for (const { groupId, queues } of leaders) {
        for (const [queue, { dispatcher }] of queues) {
          const used = dispatcher.usedOf(limit);
          largest = Math.max(largest, used);
          if (used < RELIEVED) logged.delete(dispatcher);
          if (used <= NEAR || logged.has(dispatcher)) continue;
          logged.add(dispatcher);
          const topic = host.catalog.topicOfGroup(groupId)?.name;
          env.logger.warn({ topic, queue, limit }, 'a queue is near a limit that its keys share');
        }
      }
      reportLimit(metrics, limit, largest);
    }
  }
}
