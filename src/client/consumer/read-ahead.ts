/** Warns of a stream that reads a group with automatic saves, because a failure then skips records. */
import type { Platform } from '../connection/platform.ts';

/** The functions of Node.js that take records from an iterator before their sink has handled the earlier ones. */
const STREAM_FRAME = /node:internal\/streams\/(pipeline|from|duplexify)\b/;

/** A guess from the stack trace, so it may cause a warning and nothing else. */
export function isCalledByStream(): boolean {
  return STREAM_FRAME.test(new Error().stack ?? '');
}

export function warnOfReadAhead(platform: Pick<Platform, 'warn'>, group: string): void {
  platform.warn(
    `logdrive: A stream reads group "${group}", which saves its positions automatically. Streams read ahead of their ` +
      'sink, so a failure can skip records. Subscribe with saveMs: false, and call save() in the sink.',
  );
}
