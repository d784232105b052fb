/** A refusal over HTTP with a status or headers that the table of errors does not have. */
import { LogError } from '../../protocol/index.ts';

export class Refusal extends Error {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly error: LogError;

  constructor(status: number, error: LogError, headers: Readonly<Record<string, string>> = {}) {
    super(error.message);
    this.status = status;
    this.error = error;
    this.headers = headers;
  }
}

/** The stream is not what the request takes it for. */
export function conflict(what: string): Refusal {
  return new Refusal(409, new LogError('INVALID', what));
}
