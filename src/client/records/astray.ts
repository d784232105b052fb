/** Warnings about valid records that may not do what their sender expects. Each comes once per client and topic. */
import { isBytes } from '../../protocol/index.ts';
import { type WarningHost, warnOnce } from '../warn-once.ts';
import { type NewRecord, nullMarkOf } from './record.ts';

const UNMARKED_COPY =
  'deletes its key, because its value is empty and isNull is undefined. To keep such values, pass isNull ?? false.';

/** @param encoded The bytes of `given.value`. */
export function warnIfAstray(
  host: WarningHost,
  topic: string,
  given: Pick<NewRecord<unknown>, 'value' | 'isNull' | 'partition'> & { readonly topic?: unknown },
  encoded: Uint8Array,
): void {
  const warn = (what: string): void => warnOnce(host, `logdrive: A record for topic "${topic}" ${what}`);
  if (given.isNull === true && encoded.length > 0) {
    warn('has isNull: true, but also a value, which is stored. To store null, omit the value.');
  }
  if (encoded.length > 0 || nullMarkOf(given) !== undefined) return;
  const isBlank = (given.value ?? '') === '' || isBytes(given.value);
  // A copy passes on the field `isNull` of a record that was read, or all its fields.
  if (isBlank && !('isNull' in given || 'appendTime' in given)) return;
  host.directory.lookup(topic).then(
    ({ compaction, compactionOptions }) => {
      if (!isBlank && compaction) warn('deletes its key, because its codec has returned no bytes.');
      if (isBlank && compactionOptions?.keepsEmpty) warn(UNMARKED_COPY);
    },
    // The append itself reports a topic that cannot be reached.
    () => undefined,
  );
}
