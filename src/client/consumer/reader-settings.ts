/** Checks the options that every subscription passes on to its readers. */
import { LogError } from '../../protocol/index.ts';
import { integer } from '../connection/options.ts';
import { checkedMarkers } from '../records/decode.ts';
import type { ReaderOptions } from './partition-reader.ts';
import { type ReadingOptions, SUBSCRIBE_DEFAULTS } from './subscription.ts';

const BUFFERED_BYTES_MIN = 64 * 1024;
const BUFFERED_BYTES_MAX = 64 * 1024 * 1024;

export type ReaderSettings = Pick<ReaderOptions, 'windowBytes' | 'onTrimmed' | 'missedDeletions' | 'markers'>;

/** @param readers The number of readers that share the buffer now. @throws LogError INVALID */
export function readerSettings(options: ReadingOptions, readers: () => number, group?: string): ReaderSettings {
  const { onTrimmed = SUBSCRIBE_DEFAULTS.onTrimmed, markers = SUBSCRIBE_DEFAULTS.markers } = options;
  if (onTrimmed !== 'error' && onTrimmed !== 'earliest') {
    throw new LogError('INVALID', "onTrimmed is 'error' or 'earliest'.");
  }
  const { onMissedDeletions = SUBSCRIBE_DEFAULTS.onMissedDeletions } = options;
  if (onMissedDeletions !== 'warn' && onMissedDeletions !== 'error') {
    throw new LogError('INVALID', "onMissedDeletions is 'warn' or 'error'.");
  }
  const bytes = options.maxBufferedBytes ?? SUBSCRIBE_DEFAULTS.maxBufferedBytes;
  integer('maxBufferedBytes', bytes, BUFFERED_BYTES_MIN, BUFFERED_BYTES_MAX);
  const windowBytes = (): number => Math.max(BUFFERED_BYTES_MIN, Math.floor(bytes / Math.max(1, readers())));
  return {
    windowBytes,
    onTrimmed,
    missedDeletions: { isError: onMissedDeletions === 'error', group, hasWarned: false },
    markers: checkedMarkers(markers),
  };
}
