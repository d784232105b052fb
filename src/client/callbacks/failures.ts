/**
 * Reports failures that no call of the application receives: those of jobs, batches, commits, schedules, outbox checks,
 * workers and skipped records. They are client events. If nobody listens, they are written to stderr or to the
 * browser's console, so that no failure goes unnoticed.
 */
import { escapeControls, escapeForTerminal } from '../../base/control-characters.ts';
import { captureError, formatError, summarizeError } from '../../base/error-info.ts';
import type { ErrorInfo } from '../../protocol/index.ts';
import type { ClientEvent, EventHub } from '../connection/events.ts';
import type { Platform } from '../connection/platform.ts';

export type Failure = Extract<
  ClientEvent,
  {
    readonly kind:
      | 'job-failed'
      | 'worker-ended'
      | 'schedule-failed'
      | 'check-failed'
      | 'undecodable'
      | 'batch-failed'
      | 'projection-failed'
      | 'unsaved';
  }
>;

/** An identical line is written at most once in this period. */
const REPEAT_MS = 60_000;
/** The maximum number of different lines in that period. */
const LINES_MAX = 50;

export class Failures {
  readonly #platform: Pick<Platform, 'clock' | 'warn'>;
  readonly #hub: EventHub;
  /** When each line was written, the oldest first. */
  readonly #written = new Map<string, number>();

  constructor(platform: Pick<Platform, 'clock' | 'warn'>, hub: EventHub) {
    this.#platform = platform;
    this.#hub = hub;
  }

  /** @param isSeen Whether the application also receives the failure in another way. */
  report(failure: Failure, isSeen = false): void {
    if (!isSeen && !this.#hub.hasListeners) this.#write(failure);
    this.#hub.emit(failure);
  }

  /** Writes a warning that may apply to many jobs at once. */
  warn(what: string): void {
    const line = escapeControls(`logdrive: ${what}`);
    if (this.#admit(line)) this.#platform.warn(line);
  }

  #write(failure: Failure): void {
    const error = captureError(failure.error);
    // The summary joins a message and its cause with a colon, which replaces the message's period.
    const summary = summarizeError(error).replaceAll('.: ', ': ');
    const line = escapeControls(`logdrive: ${whatFailed(failure)}: ${summary}`);
    if (!this.#admit(line)) return;
    // The indentation keeps a message with line breaks from passing for a log line of its own.
    const stack = escapeForTerminal(formatError(error)).replaceAll(/^/gm, '  ');
    this.#platform.warn(`${line}${whereOf(failure)}\n${stack}`);
  }

  /** Counts the line against the limits. Returns false if it must be suppressed. */
  #admit(line: string): boolean {
    const nowMs = this.#platform.clock.monotonicMs();
    for (const [written, atMs] of this.#written) {
      if (nowMs - atMs < REPEAT_MS) break;
      this.#written.delete(written);
    }
    if (this.#written.has(line) || this.#written.size >= LINES_MAX) return false;
    this.#written.set(line, nowMs);
    return true;
  }
}

function whereOf(failure: Failure): string {
  if (failure.kind === 'job-failed') return ` (job ${failure.job}, delivery ${failure.deliveries})`;
  if (failure.kind !== 'batch-failed') return '';
  return ` (partition ${failure.partition}, offset ${failure.offset}, attempt ${failure.attempt})`;
}

function whatFailed(failure: Failure): string {
  if (failure.kind === 'batch-failed') return `A batch of topic "${failure.topic}" failed in group "${failure.group}"`;
  if (failure.kind === 'projection-failed') return `Projection "${failure.group}" cannot set up or check its tables`;
  if (failure.kind === 'unsaved') return `A commit of group "${failure.group}" for topic "${failure.topic}" is stalled`;
  if (failure.kind === 'schedule-failed') return `A run of schedule "${failure.schedule}" failed`;
  if (failure.kind === 'check-failed') return `A check of outbox "${failure.outbox}" failed`;
  if (failure.kind === 'undecodable') {
    if (failure.isReference) return `A record is too large for "${failure.parkedIn}", so only its offset was parked`;
    return failure.parkedIn === undefined ? 'A record was skipped' : `A record was parked in "${failure.parkedIn}"`;
  }
  const of = `of queue "${failure.queue}" of topic "${failure.topic}"`;
  return failure.kind === 'job-failed' ? `A job ${of} failed` : `A worker ${of} has ended`;
}

/** The JSON in which a captured error is sent to the cluster. */
export function errorJsonOf(error: ErrorInfo, { omitsStacks }: Pick<Platform, 'omitsStacks'>): string {
  if (omitsStacks !== true) return JSON.stringify(error);
  return JSON.stringify(error, (name, value) => (name === 'stack' ? undefined : value));
}
