/** The errors that end a projection, because a retry would harm its tables or fail forever. */
import { LogError } from '../../protocol/index.ts';

export function fatalError(message: string): LogError {
  return Object.assign(new LogError('INVALID', message), { endsProjection: true });
}

export function isFatal(error: unknown): error is LogError {
  return LogError.is(error) && 'endsProjection' in error;
}
