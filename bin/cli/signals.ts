/** The signals that ask a command to end, and their handlers. */
import { constants } from 'node:os';
import type { CommandProcess } from './command-process.ts';
import { EXIT_INTERRUPTED } from './exit.ts';

/** Signals that ask a process to end. SIGHUP arrives when its terminal or ssh session is gone. */
export const STOP_SIGNALS = ['SIGINT', 'SIGTERM', 'SIGQUIT', 'SIGHUP'] as const;

/** The exit code of a program that a signal ended is this plus the signal's number, as in shells. */
export const EXIT_SIGNALLED = 128;

/**
 * Signals within this time of the first are copies of it: a terminal or supervisor signals the whole process group, and
 * a wrapper such as `npm run` forwards the signal as well.
 */
const COPY_MS = 500;

/**
 * Wraps a signal listener, so that it gets one call for each request to stop. SIGHUP is never a second request: when a
 * terminal closes, both the shell and the kernel may send it.
 */
export function withoutCopies(listener: (signal: NodeJS.Signals) => void): (signal: NodeJS.Signals) => void {
  let firstMs: number | undefined;
  return (signal) => {
    if (firstMs !== undefined && (signal === 'SIGHUP' || performance.now() - firstMs < COPY_MS)) return;
    firstMs ??= performance.now();
    listener(signal);
  };
}

/**
 * Calls `stop` at the first of these signals, with the exit code of a program that it ends. A second request to stop,
 * as withoutCopies() counts them, finds no listener and so ends the process at once.
 * @returns a function that removes the listeners.
 */
export function onStopSignal(
  process: Pick<CommandProcess, 'on' | 'off'>,
  stop: (exitCode: number) => void,
): () => void {
  const listeners = STOP_SIGNALS.map((signal) => [signal, () => onSignal(signal)] as const);
  const off = (): void => {
    for (const [signal, listener] of listeners) process.off(signal, listener);
  };
  const onSignal = (signal: NodeJS.Signals): void => {
    // These listeners outlast off(), because the command may still flush or save.
    const ignore = (): void => undefined;
    for (const copy of STOP_SIGNALS) {
      process.on(copy, ignore);
      if (copy !== 'SIGHUP') setTimeout(() => process.off(copy, ignore), COPY_MS).unref();
    }
    off();
    stop(EXIT_SIGNALLED + constants.signals[signal]);
  };
  for (const [signal, listener] of listeners) process.on(signal, listener);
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
