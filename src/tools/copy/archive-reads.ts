/** Reads of an archived topic wait out a short outage of its store, which would otherwise end hours of copying. */
import { isArchiveUnavailable } from '../../protocol/refusals.ts';
import { readFrom } from './read-batches.ts';
import { isRefusal } from './refusal.ts';

/** So many request timeouts are five minutes with the default of the commands. */
const TIMEOUTS_MAX = 30;

/**
 * Returns a readFrom() that repeats after NOT_YET, and after a TIMEOUT that ends a request before that error.
 * Its calls share the limit, so an outage is waited out only once.
 * @param signal Ends the waiting.
 */
export function patientReads(warn: (line: string) => void, signal?: AbortSignal): typeof readFrom {
  let timeouts = 0;
  return async (source, partition, ...rest) => {
    for (;;) {
      const before = timeouts;
      try {
        const read = await readFrom(source, partition, ...rest);
        timeouts = 0;
        return read;
      } catch (error) {
        if (!isRefusal(error, 'NOT_YET', 'TIMEOUT')) throw error;
        const isFirst = before === 0 && timeouts === 0;
        // After any other failure, readFrom() has tried a second time. Concurrent reads have waited together.
        timeouts = Math.max(timeouts, before + (isArchiveUnavailable(error) ? 1 : 2));
        if (timeouts >= TIMEOUTS_MAX) throw error;
        signal?.throwIfAborted();
        if (isFirst) warn(`${source.name}/${partition} is read again. ${error.message}`);
      }
    }
  };
}
