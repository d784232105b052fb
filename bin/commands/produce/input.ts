/**
 * The standard input of `logdrive produce`. A pipe or a terminal is read as its data arrives. A file is read in large
 * parts into one buffer, because a stream would take a system call, a thread and a new buffer for every 64 KiB.
 */
import { fstatSync, read } from 'node:fs';
import { promisify } from 'node:util';
import { UsageError } from '../../../src/base/usage-error.ts';
import type { CommandProcess } from '../../cli/command-process.ts';

export const FILE_READ_BYTES: number = 1024 * 1024;
/** The producer must accept all records of a chunk before it can slow the input down, so chunks stay small. */
const CHUNK_BYTES = 64 * 1024;

export interface Input {
  /** A chunk is only valid until the next one is requested. */
  readonly chunks: AsyncIterable<Buffer>;
  /** Size of a file; undefined for a pipe or a terminal. */
  readonly sizeBytes: number | undefined;
  /** Makes the iteration of the chunks throw. */
  abort(error?: Error): void;
}

/** @throws UsageError if the input is a directory. */
export function openInput(stdin: CommandProcess['stdin']): Input {
  const stat = stdin.fd === undefined ? undefined : fstatSync(stdin.fd);
  // Node.js reads a directory like an empty file.
  if (stat?.isDirectory()) throw new UsageError('standard input is a directory; use a file or a pipe');
  if (stat === undefined || !stat.isFile() || stat.size === 0) {
    return { chunks: stdin, sizeBytes: undefined, abort: (error) => void stdin.destroy(error) };
  }
  const aborted = new AbortController();
  return { chunks: chunksOf(stdin.fd!, aborted.signal), sizeBytes: stat.size, abort: (error) => aborted.abort(error) };
}

/** Reads from the current position of the file, which an earlier program may have moved. */
async function* chunksOf(fd: number, signal: AbortSignal): AsyncGenerator<Buffer> {
  const buffer = Buffer.allocUnsafeSlow(FILE_READ_BYTES);
  for (;;) {
    const { bytesRead } = await promisify(read)(fd, buffer, 0, buffer.length, null);
    if (bytesRead === 0) return;
    for (let at = 0; at < bytesRead; at += CHUNK_BYTES) {
      signal.throwIfAborted();
      yield buffer.subarray(at, Math.min(at + CHUNK_BYTES, bytesRead));
    }
  }
}
