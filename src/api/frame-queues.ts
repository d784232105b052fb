import { type Context, type Feature, handlersOf } from '../broker/feature.ts';
import { COORDINATOR_TOPIC, Groups } from '../features/groups/groups.ts';
import { Relays } from '../features/queues/dead-letters/relays.ts';
import { Queues as QueueMachine } from '../features/queues/machine/index.ts';
import { Queues } from '../features/queues/queues.ts';
import { isQueueChange, QueueChanges } from '../features/queues/versions.ts';
import type { Streams } from '../features/streams/streams.ts';
import { GROUP_OPERATIONS, QUEUE_OPERATIONS } from '../protocol/index.ts';

export type { GroupLag } from '../features/groups/groups.ts';
export type { TakeResult } from '../features/queues/queue-leader.ts';
export type { Groups, Queues };

export function createQueues(context: Context, streams: Streams): Queues & Feature {
  const relays = new Relays({ ...context, batchBytesMax: context.options.batchBytesMax });
  const queues = new Queues({ ...context, relays, streams });
  const changes = new QueueChanges();
  streams.addHolder(queues.jobStreams);
  return Object.assign(queues, {
    operations: handlersOf(QUEUE_OPERATIONS, queues),
    calls: {
      take: { answer: (_, body) => queues.onRequest(body) },
      relay: { answer: (_, body) => relays.onRequest(body) },
    },
    topicMachine: { createMachine: () => new QueueMachine(), lead: (...led) => queues.lead(...led) },
    proposeChange: ({ partition, command, ifVersion, append }) =>
      isQueueChange(command)
        ? changes.inOrder({ partition, catalog: context.host.catalog }, command, ifVersion, append)
        : undefined,
  } satisfies Omit<Feature, 'tick'>);
}

export function createGroups(context: Context): Groups & Feature {
  const groups = new Groups(context);
  return Object.assign(groups, {
    operations: handlersOf(GROUP_OPERATIONS, groups),
    calls: { coordinator: { answer: (_, body) => groups.onRequest(body), isAbandonedOnDrain: true } },
    internalTopic: { ...COORDINATOR_TOPIC, lead: (...led) => groups.lead(...led) },
  } satisfies Omit<Feature, 'tick'>);
}
