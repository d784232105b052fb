/** Lets a change of a topic's settings depend on the settings from which it was computed. */
import { crc32cPortable } from './crc32c.ts';
import { RETENTION_NAMES, type TopicInfo } from './topics.ts';

export function settingsVersionOf(topic: Pick<TopicInfo, 'id' | 'retention' | 'compactionEpoch' | 'kafka'>): string {
  const { id, retention, compactionEpoch = 0, kafka } = topic;
  const limits = RETENTION_NAMES.map((name) => retention[name]);
  return `${id}/${compactionEpoch}/${crc32cPortable(new TextEncoder().encode(JSON.stringify([limits, kafka])))}`;
}
