/** Lets a change of a topic's settings depend on the settings from which it was computed. */
import { crc32cPortable } from './crc32c.ts';
import { RETENTION_NAMES, type TopicInfo } from './topics.ts';

type Versioned = Pick<TopicInfo, 'id' | 'retention' | 'compactionEpoch' | 'kafka' | 'archive'>;

export function settingsVersionOf({ id, retention, compactionEpoch = 0, kafka, archive }: Versioned): string {
  const limits = RETENTION_NAMES.map((name) => retention[name]);
  const settings = JSON.stringify(archive === undefined ? [limits, kafka] : [limits, kafka, archive]);
  return `${id}/${compactionEpoch}/${crc32cPortable(new TextEncoder().encode(settings))}`;
}
