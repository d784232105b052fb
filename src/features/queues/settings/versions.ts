/** A `set-queue` entry replaces all settings of a queue, so it is conditional on the version that its builder read. */
import { type CatalogTopic, queueInOrder } from '../../../machines/index.ts';
import { queueIn } from './settings.ts';

/** Identifies the topic and the settings of its queue, or that it has none of this name. */
export function queueVersionOf(topic: CatalogTopic, name: string): string {
  const queue = queueIn(topic, name);
  return JSON.stringify([topic.id, queue && queueInOrder(queue)]);
}
