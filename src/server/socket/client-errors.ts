/**
 * The error that a client receives, over any protocol. LogErrors pass unchanged. A broken invariant is thrown again in
 * a microtask, so that it ends the process. Everything else is a defect: the log gets all of it, the client only the
 * code, without stack, path or payload.
 */
import { AssertionError } from 'node:assert';
import { callerFields, type Identity } from '../../api/index.ts';
import type { Logger } from '../../base/env.ts';
import { LogError } from '../../protocol/index.ts';

export function toLogError(error: unknown, logger: Logger, caller: Identity): LogError {
  if (LogError.is(error)) return error;
  if (error instanceof AssertionError) {
    queueMicrotask(() => {
      throw error;
    });
  }
  logger.error({ error, ...callerFields(caller) }, 'an internal error was returned to a client');
  return new LogError('INTERNAL', undefined, { cause: error });
}
