/** Warnings about valid records that may not do what their sender expects. Each comes once per client and topic. */
import { isBytes } from '../../protocol/index.ts';
import type { Platform } from '../connection/platform.ts';
import type { TopicDirectory } from '../connection/topic-directory.ts';
import type { NewRecord } from './record.ts';

export interface WarningHost {
  readonly platform: Pick<Platform, 'warn'>;
  readonly directory: TopicDirectory;
}

/** The lines that were written, by the directory of their client. */
const WARNED = new WeakMap<TopicDirectory, Set<string>>();

const UNMARKED_COPY =
  'deletes its key, because its value is empty and isNull is undefined. To keep such values, pass isNull ?? false.';

/** @param encoded The bytes of `given.value`. */
export function warnIfAstray(
  host: WarningHost,
  topic: string,
  given: Pick<NewRecord<unknown>, 'value' | 'isNull' | 'partition'> & { readonly topic?: unknown },
  encoded: Uint8Array,
): void {
  if (typeof given.partition === 'number' && typeof given.topic === 'string' && given.topic !== topic) {
    warnOnce(host, topic, 'keeps the partition that it had in another topic. Pass only its key, value and headers.');
  }
  if (given.isNull === true && encoded.length > 0) {
    warnOnce(host, topic, 'has isNull: true, but also a value, which is stored. To store null, omit the value.');
  }
  if (encoded.length > 0 || given.isNull !== undefined) return;
  const isBlank = (given.value ?? '') === '' || isBytes(given.value);
  // A copy passes on the field `isNull` of a record that was read, or all its fields.
  if (isBlank && !('isNull' in given || 'appendTime' in given)) return;
  host.directory.lookup(topic).then(
    ({ compaction, compactionOptions }) => {
      if (!isBlank && compaction) warnOnce(host, topic, 'deletes its key, because its codec has returned no bytes.');
      if (isBlank && compactionOptions?.keepsEmpty) warnOnce(host, topic, UNMARKED_COPY);
    },
    // The append itself reports a topic that cannot be reached.
    () => undefined,
  );
}

function warnOnce({ platform, directory }: WarningHost, topic: string, what: string): void {
  const line = `logdrive: A record for topic "${topic}" ${what}`;
  const warned = WARNED.get(directory) ?? new Set();
  if (!warned.has(line)) platform.warn(line);
  WARNED.set(directory, warned.add(line));
}
