/** The signals that ask a command to end, and their handlers. */
import { constants } from 'node:os';
import type { CommandProcess } from './command-process.ts';
import { EXIT_INTERRUPTED } from './exit.ts';

/** Signals that ask a process to end. SIGHUP arrives when its terminal or ssh session is gone. */
export const STOP_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGQUIT', 'SIGHUP'] as const;

/** The exit code of a program that a signal ended is this plus the signal's number, as in shells. */
export const EXIT_SIGNALLED = 128;

/**
 * Calls `stop` at the first of these signals, with the exit code of a program that it ends. The second one ends the
 * process at once, except SIGHUP: when a terminal closes, both the shell and the kernel may send it.
 * @returns a function that removes the listeners.
 */
export function onStopSignal(
  process: Pick<CommandProcess, 'once' | 'off'>,
  stop: (exitCode: number) => void,
): () => void {
  const listeners = STOP_SIGNALS.map((signal) => [signal, () => onSignal(signal)] as const);
  const off = (): void => {
    for (const [signal, listener] of listeners) process.off(signal, listener);
  };
  const onSignal = (signal: NodeJS.Signals): void => {
    off();
    // This listener outlasts off(), because the command may still flush or save.
    process.once('SIGHUP', () => undefined);
    stop(EXIT_SIGNALLED + constants.signals[signal]);
  };
  for (const [signal, listener] of listeners) process.once(signal, listener);
  return off;
}

/** Time for the reader of the output to take the rest of the last record. */
const OUTPUT_MS = 2_000;

/**
 * Like onStopSignal(), for a command that only prints. Its output may be a pipe that nobody reads, and `timeout` and
 * `kill` send no second signal. After Ctrl-C it waits, since its reader may be a pager.
 */
export function onStopPrinting(process: CommandProcess, stop: (exitCode: number) => void): () => void {
  return onStopSignal(process, (exitCode) => {
    if (exitCode !== EXIT_INTERRUPTED) setTimeout(() => process.exit(exitCode), OUTPUT_MS).unref();
    stop(exitCode);
  });
}
