/** The errors of the back end. Applications match the codes and messages of refusals, so those equal BullMQ's. */
import { type ErrorCode, LogError } from '../client/index.ts';

export function unsupported(what: string): LogError {
  return new LogError('UNSUPPORTED', `The logdrive back end for BullMQ does not support ${what}.`);
}

export function hasCode(error: unknown, ...codes: readonly ErrorCode[]): error is LogError {
  return LogError.is(error) && codes.includes(error.code);
}

/** Resolves with undefined if the call fails with one of the codes. */
export function unless<T>(call: Promise<T>, ...codes: readonly ErrorCode[]): Promise<T | undefined> {
  return call.catch((error) => (hasCode(error, ...codes) ? undefined : Promise.reject(error)));
}

export function connectionClosed(): Error {
  return new Error('Connection is closed.');
}

export function missingJob(id: string, command: string): Error {
  return refusal(-1, `Missing key for job ${id}. ${command}`);
}

export function missingLock(id: string, command: string): Error {
  return refusal(-2, `Missing lock for job ${id}. ${command}`);
}

export function wrongState(id: string, state: string, command: string): Error {
  return refusal(-3, `Job ${id} is not in the ${state} state. ${command}`);
}

export function wrongToken(id: string, command: string): Error {
  return refusal(-6, `Lock mismatch for job ${id}. Cmd ${command} from active`);
}

export function ownedByScheduler(id: string): Error {
  return refusal(-8, `Job ${id} belongs to a job scheduler and cannot be removed directly. removeJob`);
}

export function runExists(): Error {
  return refusal(-10, 'Cannot create job scheduler iteration - job ID already exists. addJobScheduler');
}

function refusal(code: number, message: string): Error {
  return Object.assign(new Error(message), { code });
}
