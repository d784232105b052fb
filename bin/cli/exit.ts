/**
 * Exit codes and error messages of all commands. The codes come from the error table of the protocol: 0 success, 1
 * other error, 2 invalid arguments or input, 3 no connection, 4-6 retry later, 7 not found, 8 conflict, 9 not allowed,
 * 130 interrupted.
 */

import { UsageError } from '../../src/base/usage-error.ts';
import { ERROR_TABLE, LogError } from '../../src/protocol/index.ts';
import { isArchiveUnavailable } from '../../src/protocol/refusals.ts';

export const EXIT_OK = 0;
export const EXIT_OTHER = 1;
export const EXIT_USAGE = 2;
/** 128 + SIGINT, as shells report it. */
export const EXIT_INTERRUPTED = 130;

/** Ends the command with this exit code. The command has already printed the reason. */
export class ExitError extends Error {
  override readonly name = 'ExitError';
  readonly exitCode: number;

  constructor(exitCode: number) {
    super(`exit code ${exitCode}`);
    this.exitCode = exitCode;
  }
}

export function exitCodeOf(error: unknown): number {
  if (error instanceof ExitError) return error.exitCode;
  if (error instanceof UsageError) return EXIT_USAGE;
  if (LogError.is(error)) return ERROR_TABLE[error.code].exitCode;
  return EXIT_OTHER;
}

/** The error as one JSON document, with the same `code` as in the client library and in HTTP. */
export function errorDocument(error: unknown): Record<string, unknown> {
  if (LogError.is(error)) {
    return {
      code: error.code,
      message: error.message,
      outcome: error.outcome,
      retriable: error.retriable,
      ...(Object.keys(error.details).length > 0 && { details: error.details }),
    };
  }
  const message = error instanceof Error ? error.message : String(error);
  if (exitCodeOf(error) === EXIT_USAGE) return { code: 'INVALID', message, outcome: 'none', retriable: false };
  return { code: 'INTERNAL', message, outcome: 'unknown', retriable: false };
}

function adviceOf(error: LogError, command: string): string {
  const { code, outcome, details } = error;
  if (isArchiveUnavailable(error) || details.archive !== undefined) {
    return "Check the archive's store: see logdrive cluster info, and the logs of the nodes.";
  }
  // The name is usually correct, but the transaction is in another state.
  if (code === 'NOT_FOUND' && command.startsWith('logdrive transaction ')) return 'See logdrive transaction ls.';
  // A commit holds the group's positions, and no replica lags.
  if (code === 'NOT_YET' && details.group !== undefined) return 'Try again, and see logdrive transaction ls.';
  // The group is a projection, so another name would not help.
  if (code === 'WRONG_KIND' && details.topic !== undefined) return 'See docs/databases.md#rebuilding-in-place.';
  // The advice in the table assumes that the operation may have taken effect.
  const isHarmless = outcome === 'none' && (code === 'TIMEOUT' || code === 'ABORTED');
  return isHarmless ? 'Nothing was changed. Try again.' : ERROR_TABLE[code].advice;
}

/** The error as text: what happened, then what to do. @param command The command as typed: `logdrive topic create`. */
export function errorLines(error: unknown, command = 'logdrive'): string[] {
  if (LogError.is(error)) {
    const unknown = error.outcome === 'unknown' ? '; it may have happened' : '';
    return [`logdrive: ${error.message} (${error.code}${unknown})`, `  ${adviceOf(error, command)}`];
  }
  const message = error instanceof Error ? error.message : String(error);
  if (exitCodeOf(error) === EXIT_USAGE) return [`logdrive: ${message}`, `  See ${command} --help.`];
  return [`logdrive: ${message}`];
}
