/** The state of work queues. queue-items.ts describes the items. */
import type { Client } from '../../src/client/index.ts';
import { boundsOf, settingsOf } from '../backup/topic-settings.ts';
import { concurrently, groupedBy } from './concurrently.ts';
import type { FeatureState } from './feature-state.ts';
import { ifCopy } from './if-copy.ts';
import { exportQueues } from './queue-export.ts';
import { deleteQueue, importQueue } from './queue-import.ts';
import { type QueueValue, queuesIn, SETTLED_KEY } from './queue-items.ts';

export const queuesState: FeatureState<QueueValue> = {
  stages: ['prepare'],

  exportState: exportQueues,

  importState: (context, items) =>
    concurrently(
      groupedBy(items, ({ topic }) => topic),
      async ([topic, ofTopic]) => {
        const removesSettled = ofTopic.some(({ key }) => key === SETTLED_KEY);
        let isWhole = true;
        for (const queue of queuesIn(ofTopic)) {
          if (!(await importQueue(context, { topic, removesSettled }, queue))) isWhole = false;
        }
        // This rule is set last, because retention could otherwise remove records that one of the queues still needs.
        if (removesSettled) await setSettled(context.client, topic, isWhole, context.conditions.get(topic));
      },
    ),

  removeState: (client, ids, conditions) =>
    concurrently(ids, async ({ topic, key }) => {
      if (key === SETTLED_KEY) await setSettled(client, topic, false, conditions.get(topic));
      else if (!key.includes('/')) await deleteQueue(client, topic, decodeURIComponent(key), conditions.get(topic));
    }),
};

async function setSettled(
  { admin }: Client,
  topic: string,
  settled: boolean,
  condition: string | undefined,
): Promise<void> {
  const info = await admin.describeTopic(topic);
  if ((info.retention.settled === true) === settled) return;
  const retention = { ...boundsOf(settingsOf(info)), ...(settled && { settled }) };
  await ifCopy(condition, (fields) => admin.run('setRetention', { topic, ...retention, ...fields }));
}
