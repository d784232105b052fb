/** Refuses a stream that reads a group with automatic saves, because a failure would then skip records. */
import { LogError } from '../../protocol/index.ts';

/** The functions of Node.js that take records from an iterator before their sink has handled the earlier ones. */
const STREAM_FRAME = /node:internal\/(streams\/(pipeline|from|duplexify)|webstreams\/readablestream)\b/;

/** Only the stack trace tells a stream from a loop, because both use the same methods of the iterator. */
export function isCalledByStream(): boolean {
  return STREAM_FRAME.test(new Error().stack ?? '');
}

export function readAheadError(group: string): LogError {
  const what = `A stream cannot read group "${group}", which saves its positions automatically`;
  const why = 'streams read ahead of their sink, so a failure would skip records';
  const remedy = 'Use run() or a loop, or subscribe with saveMs: false, and call save() in the sink.';
  return new LogError('INVALID', `${what}: ${why}. ${remedy}`);
}
