import { LogError } from '../../protocol/index.ts';

/** Gives every failure of a read the outcome 'none', because a read changes nothing. */
export async function withoutEffect<T>(read: Promise<T>): Promise<T> {
  try {
    return await read;
  } catch (error) {
    if (!LogError.is(error) || error.outcome === 'none') throw error;
    throw new LogError(error.code, error.message, { outcome: 'none', details: error.details, cause: error });
  }
}
