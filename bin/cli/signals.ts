/** The signals that ask a command to end, and how one follows them. */
import { constants } from 'node:os';
import type { CommandProcess } from './command-process.ts';

/** Signals that ask a process to end. SIGHUP comes when its terminal is gone, also by ssh. */
export const STOP_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGQUIT', 'SIGHUP'] as const;

/** Added to the number of the signal that ended a program, as shells do. */
export const EXIT_SIGNALLED = 128;

/**
 * Calls `stop` at the first of these signals, with the exit code of a program that it ends. The second one ends the
 * process at once, except SIGHUP: when a terminal closes, both the shell and the kernel may send it.
 * @returns a function that ends the listening.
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
    // It outlasts off(): the command may still flush or save.
    process.once('SIGHUP', () => undefined);
    stop(EXIT_SIGNALLED + constants.signals[signal]);
  };
  for (const [signal, listener] of listeners) process.once(signal, listener);
  return off;
}
