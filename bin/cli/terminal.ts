/**
 * Output of a command: data goes to stdout with backpressure, messages go to stderr. Colour and progress appear only on
 * a terminal; NO_COLOR (https://no-color.org) and --no-color switch colour off. Messages may contain strings from nodes
 * and records, so stderr gets no control characters but those of this file, even if it is a file or a pipe.
 */
import type { Writable } from 'node:stream';
import { escapeControls, escapeMessage } from '../../src/base/control-characters.ts';
import type { ByteSink } from './byte-sink.ts';

export interface MessageStream extends Writable {
  readonly isTTY?: boolean;
  readonly columns?: number;
}

export interface TerminalOptions {
  readonly isColoured: boolean;
  readonly isQuiet: boolean;
  readonly isVerbose: boolean;
  /** Errors are written as JSON. */
  readonly isJson?: boolean;
}

export class Terminal {
  readonly out: ByteSink;
  /** Called when nothing reads the output any more. The process exits when the result has resolved. */
  onOutputClosed: () => Promise<void> = () => Promise.resolve();
  /** The lines of caution() that wait for the end of the command. */
  readonly heldWarnings: string[] = [];
  readonly #messages: MessageStream;
  readonly #options: TerminalOptions;
  /** True while the last line of the terminal is a progress line, which the next output overwrites. */
  #hasProgress = false;

  constructor(out: ByteSink, messages: MessageStream, options: TerminalOptions) {
    this.out = out;
    this.#messages = messages;
    this.#options = options;
    // The command continues when stderr is closed.
    messages.on('error', () => undefined);
  }

  get showsProgress(): boolean {
    return this.#messages.isTTY === true && !this.#options.isQuiet;
  }

  get isVerbose(): boolean {
    return this.#options.isVerbose;
  }

  /** Writes a line to stderr, unless --quiet is set. */
  info(line: string): void {
    if (!this.#options.isQuiet) this.warn(line);
  }

  /** Writes a line to stderr if --verbose is set. */
  debug(line: string): void {
    if (this.#options.isVerbose) this.warn(line);
  }

  /** Writes a line to stderr, also with --quiet. */
  warn(line: string): void {
    this.clearProgress();
    this.#messages.write(`${escapeMessage(line)}\n`);
  }

  /** Like warn(), but with JSON errors the line is held, because scripts parse all of stderr as one document. */
  caution(line: string): void {
    if (this.#options.isJson === true) this.heldWarnings.push(line);
    else this.warn(line);
  }

  printHeldWarnings(): void {
    for (const line of this.heldWarnings.splice(0)) this.warn(line);
  }

  /** Replaces the progress line. */
  progress(line: string): void {
    if (!this.showsProgress) return;
    const shown = escapeControls(line).slice(0, (this.#messages.columns ?? 80) - 1);
    this.#messages.write(`\r\u001b[2K${shown}`);
    this.#hasProgress = true;
  }

  clearProgress(): void {
    if (this.#hasProgress) this.#messages.write('\r\u001b[2K');
    this.#hasProgress = false;
  }

  /** Formats bold text for a prompt. info() and the other message methods would escape the color codes. */
  bold(text: string): string {
    const shown = escapeControls(text);
    return this.#messages.isTTY === true && this.#options.isColoured ? `\u001b[1m${shown}\u001b[22m` : shown;
  }
}
