import type { Readable, Writable } from 'node:stream';
import type { MessageStream } from './terminal.ts';

/**
 * What a command uses of its process. Tests run many commands in one process, and give each a process of its own.
 * Commands that start programs or nodes use the real one: their children inherit its streams.
 */
export interface CommandProcess {
  readonly env: Readonly<Record<string, string | undefined>>;
  /** `fd` is undefined in tests. */
  readonly stdin: Readable & { readonly isTTY?: boolean; readonly fd?: number };
  readonly stdout: Writable & { readonly isTTY?: boolean };
  readonly stderr: MessageStream;
  on(signal: NodeJS.Signals, listener: () => void): unknown;
  off(signal: NodeJS.Signals, listener: () => void): unknown;
  exit(code: number): never;
}
