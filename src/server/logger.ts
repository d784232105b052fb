/**
 * pino behind env.Logger. JSON lines by default; lines for people on a terminal. Both are written in this process, at
 * once and without a worker, so the last words of a process that ends reach the file (log-sink.ts).
 *
 * What never gets here: payload bytes, tokens, credentials (callers pass names, offsets and sizes). What cannot hurt:
 * text from outside, because control characters are escaped before a line is written, whatever the format, so that a
 * topic name or an error text can neither forge a line nor drive a terminal.
 */
import { type Logger as Pino, pino } from 'pino';
import { prettyFactory } from 'pino-pretty';
import { escapeControls } from '../base/control-characters.ts';
import type { LogFields, Logger } from '../base/env.ts';
import { stderrSink } from './log-sink.ts';
import { NodeTimers } from './node-env.ts';

interface DestinationStream {
  write(line: string): void;
}

export interface LoggerOptions {
  readonly level: 'debug' | 'info' | 'warn' | 'error' | 'silent';
  readonly isPretty: boolean;
  /** Where lines go; stderr when absent, because stdout belongs to data. */
  readonly stream?: DestinationStream;
}

export function createLogger(options: LoggerOptions): Logger {
  const sink = options.stream === undefined ? stderrSink(new NodeTimers()) : undefined;
  const stream = options.stream ?? sink!;
  const out = options.isPretty ? prettyStream(stream, sink !== undefined) : stream;
  const logger = new PinoLogger(pino({ level: options.level, base: null }, out));
  if (sink !== undefined) {
    sink.onRecovered = (lines) => logger.warn({ lines }, 'log lines were lost: stderr was too slow');
  }
  return logger;
}

function prettyStream(stream: DestinationStream, isStderr: boolean): DestinationStream {
  const colorize = isStderr && process.stderr.isTTY === true && process.stderr.hasColors();
  // The factory, not pino-pretty's own stream: that one is a pipe, and a process that ends at once loses what is in it.
  const format = prettyFactory({ colorize, singleLine: true, ignore: 'pid,hostname', translateTime: 'HH:MM:ss.l' });
  return { write: (line: string) => void stream.write(format(line)) };
}

class PinoLogger implements Logger {
  readonly #pino: Pino;

  constructor(logger: Pino) {
    this.#pino = logger;
  }

  debug(fields: LogFields, message: string): void {
    // The check is here because escaping costs more than the line that is not written.
    if (this.#pino.isLevelEnabled('debug')) this.#pino.debug(sanitize(fields), escapeControls(message));
  }

  info(fields: LogFields, message: string): void {
    this.#pino.info(sanitize(fields), escapeControls(message));
  }

  warn(fields: LogFields, message: string): void {
    this.#pino.warn(sanitize(fields), escapeControls(message));
  }

  error(fields: LogFields, message: string): void {
    this.#pino.error(sanitize(fields), escapeControls(message));
  }

  fatal(fields: LogFields, message: string): void {
    this.#pino.fatal(sanitize(fields), escapeControls(message));
  }

  child(fields: LogFields): Logger {
    return new PinoLogger(this.#pino.child(sanitize(fields)));
  }
}

/** Makes fields safe to log: strings and keys are escaped, errors become plain objects, and bytes their count. */
function sanitize(fields: LogFields): Record<string, unknown> {
  const result: Record<string, unknown> = {};
  for (const [name, value] of Object.entries(fields)) result[escapeControls(name)] = sanitizeValue(value, 0);
  return result;
}

const DEPTH_MAX = 4;

function sanitizeValue(value: unknown, depth: number): unknown {
  if (typeof value === 'string') return escapeControls(value);
  if (typeof value === 'bigint') return String(value);
  if (typeof value !== 'object' || value === null) return value;
  if (ArrayBuffer.isView(value)) return `${value.byteLength} bytes`;
  if (depth === DEPTH_MAX) return '...';
  if (value instanceof Error) return sanitizeError(value, depth);
  if (Array.isArray(value)) return value.map((item) => sanitizeValue(item, depth + 1));
  return Object.fromEntries(
    Object.entries(value).map(([name, item]) => [escapeControls(name), sanitizeValue(item, depth + 1)]),
  );
}

function sanitizeError(error: Error & { readonly code?: unknown }, depth: number): Record<string, unknown> {
  return {
    name: sanitizeValue(error.name, depth + 1),
    message: escapeControls(error.message),
    ...(error.code === undefined ? {} : { code: sanitizeValue(error.code, depth + 1) }),
    ...(error.stack === undefined
      ? {}
      : {
          stack: error.stack
            .split('\n')
            .slice(1)
            .map((at) => escapeControls(at.trim())),
        }),
    ...(error.cause === undefined ? {} : { cause: sanitizeValue(error.cause, depth + 1) }),
  };
}
