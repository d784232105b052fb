/** Reads of an archived topic wait out a short outage of its store, which would otherwise end hours of copying. */
import { readFrom } from './read-batches.ts';
import { isRefusal } from './refusal.ts';

/** Each failure has taken two request timeouts, so this is five minutes with the default of the commands. */
const FAILURES_MAX = 15;

/**
 * Returns a readFrom() that repeats after NOT_YET, and after a TIMEOUT that ends a request before that error.
 * Its calls share the limit, so an outage is waited out only once.
 * @param signal Ends the waiting.
 */
export function patientReads(warn: (line: string) => void, signal?: AbortSignal): typeof readFrom {
  let failures = 0;
  return async (source, partition, ...rest) => {
    for (;;) {
      try {
        const read = await readFrom(source, partition, ...rest);
        failures = 0;
        return read;
      } catch (error) {
        if (!isRefusal(error, 'NOT_YET', 'TIMEOUT') || ++failures >= FAILURES_MAX) throw error;
        signal?.throwIfAborted();
        if (failures === 1) warn(`${source.name}/${partition} is read again. ${error.message}`);
      }
    }
  };
}
