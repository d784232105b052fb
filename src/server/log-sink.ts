/**
 * Writes log lines to stderr. Lines may be lost there, and nothing else: a full disk, a closed pipe, or a reader
 * that does not read neither ends the process nor makes it wait. Each line is written at once. What stderr does not
 * take is kept up to a limit and tried again; above the limit the oldest lines are dropped and counted, so that the
 * last words of a process are among those that arrive.
 */
import { constants, openSync, writeSync } from 'node:fs';
import type { TimerHandle, Timers } from '../base/env.ts';

const WAITING_BYTES_MAX = 1024 * 1024;
const RETRY_MS = 100;
/** At the end of the process, a reader that is only slow gets this long: 50 pauses of 20 ms. */
const LAST_PAUSES = 50;
const LAST_PAUSE_MS = 20;

/** Works like fs.writeSync(): returns how many bytes were written, or throws. It must not block. */
export type WriteSome = (bytes: Uint8Array) => number;

export interface LogSinkOptions {
  readonly waitingBytesMax?: number;
  /** Stops the thread for that long. */
  readonly sleep?: (ms: number) => void;
}

export class LogSink {
  /** Called when lines leave again after `dropped` of them were lost. */
  onRecovered: ((dropped: number) => void) | undefined;
  readonly #write: WriteSome;
  readonly #timers: Pick<Timers, 'after'>;
  readonly #waitingBytesMax: number;
  readonly #sleep: (ms: number) => void;
  /** The lines that wait to be written. The first may be the rest of a partly written line. */
  #waiting: Uint8Array[] = [];
  #waitingBytes = 0;
  /** Part of the first line has left: the rest must follow, or two lines become one. */
  #isCut = false;
  #retry: TimerHandle | undefined;
  #droppedLines = 0;
  #reportedLines = 0;

  constructor(write: WriteSome, timers: Pick<Timers, 'after'>, options: LogSinkOptions = {}) {
    this.#write = write;
    this.#timers = timers;
    this.#waitingBytesMax = options.waitingBytesMax ?? WAITING_BYTES_MAX;
    this.#sleep = options.sleep ?? sleep;
  }

  /** The number of lines dropped since the process started. */
  get droppedLines(): number {
    return this.#droppedLines;
  }

  /** Takes one line, its end included. */
  write(line: string): void {
    const bytes = Buffer.from(line);
    this.#waiting.push(bytes);
    this.#waitingBytes += bytes.byteLength;
    this.#flush();
    this.#dropOldest();
  }

  /** Called before the process ends. Writes as many waiting lines as stderr accepts within a second. */
  finish(): void {
    for (let pause = 0; this.#writeWaiting() === 'EAGAIN' && pause < LAST_PAUSES; pause++) this.#sleep(LAST_PAUSE_MS);
  }

  #flush(): void {
    if (this.#writeWaiting() !== undefined) {
      this.#retry ??= this.#timers.after(RETRY_MS, () => {
        this.#retry = undefined;
        this.#flush();
      });
      return;
    }
    const dropped = this.#droppedLines - this.#reportedLines;
    this.#reportedLines = this.#droppedLines;
    if (dropped > 0) this.onRecovered?.(dropped);
  }

  /** @returns the code of the error that stopped it; undefined when nothing waits any more. */
  #writeWaiting(): string | undefined {
    for (let line = this.#waiting[0]; line !== undefined; line = this.#waiting[0]) {
      let taken: number;
      try {
        taken = this.#write(line);
      } catch (error) {
        return (error as NodeJS.ErrnoException).code ?? 'UNKNOWN';
      }
      this.#waitingBytes -= taken;
      this.#isCut = taken < line.byteLength;
      if (this.#isCut) this.#waiting[0] = line.subarray(taken);
      else this.#waiting.shift();
    }
    return undefined;
  }

  #dropOldest(): void {
    const first = this.#isCut ? 1 : 0;
    // The newest line stays, however long it is.
    while (this.#waitingBytes > this.#waitingBytesMax && this.#waiting.length > first + 1) {
      const [line] = this.#waiting.splice(first, 1);
      this.#waitingBytes -= line!.byteLength;
      this.#droppedLines++;
    }
  }
}

function sleep(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}

let shared: LogSink | undefined;

/** The sink that all nodes of this process share. Two sinks would interleave their partial lines. */
export function stderrSink(timers: Pick<Timers, 'after'>): LogSink {
  if (shared === undefined) {
    const fd = unblockedStderr();
    const sink = new LogSink((bytes) => writeSync(fd, bytes), timers);
    process.once('exit', () => sink.finish());
    shared = sink;
  }
  return shared;
}

/** Log lines of this process that were lost. */
export function droppedLogLines(): number {
  return shared?.droppedLines ?? 0;
}

/** A descriptor of stderr that refuses what it cannot take at once, instead of stopping the thread. */
function unblockedStderr(): number {
  // Node makes pipes and sockets non-blocking when it opens process.stderr. A terminal stays blocking, so that one
  // paused by Ctrl-S would stop the node; opened again, it has a mode of its own. A file takes everything or fails.
  if (process.stderr.isTTY !== true) return 2;
  try {
    return openSync('/dev/fd/2', constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY);
  } catch {
    // The terminal belongs to another user, as after su: it is used as it is.
    return 2;
  }
}
