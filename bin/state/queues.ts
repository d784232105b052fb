/** The state of work queues. queue-items.ts describes the items. */
import type { Client } from '../../src/client/index.ts';
import { ignoring } from '../backup/refusal.ts';
import { boundsOf, settingsOf } from '../backup/topic-settings.ts';
import { concurrently, groupedBy } from './concurrently.ts';
import type { FeatureState } from './feature-state.ts';
import { exportQueues } from './queue-export.ts';
import { importQueue } from './queue-import.ts';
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
        // Any earlier, retention could remove records that one of the queues still needs.
        if (removesSettled) await setSettled(context.client, topic, isWhole);
      },
    ),

  removeState: (client, ids) =>
    concurrently(ids, async ({ topic, key }) => {
      if (key === SETTLED_KEY) await setSettled(client, topic, false);
      else if (!key.includes('/'))
        await client.admin.deleteQueue(topic, decodeURIComponent(key)).catch(ignoring('QUEUE_NOT_FOUND'));
    }),
};

async function setSettled({ admin }: Client, topic: string, settled: boolean): Promise<void> {
  const info = await admin.describeTopic(topic);
  if ((info.retention.settled === true) === settled) return;
  await admin.setRetention(topic, { ...boundsOf(settingsOf(info)), ...(settled && { settled }) });
}
