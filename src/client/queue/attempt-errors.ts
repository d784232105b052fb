/** The errors with which an attempt refuses a handler that could take another branch in its next run. */
import { textOf } from './failure.ts';
import { Reject } from './job.ts';

/** An error that a step has thrown in this attempt. */
export interface Failure {
  readonly step: string;
  readonly thrown: unknown;
}

const CATCH_INSIDE =
  'To continue after an error, catch it inside the step and return a value, as in ' +
  'job.step(name, () => work().catch(() => false)).';

/** Nothing interrupts a running step, so the wait could never win while the step runs. */
export function raceOfStep(name: string): Reject {
  return new Reject(
    `Step ${JSON.stringify(name)} cannot race a wait or sleep, so await it by itself. To limit its time, use ` +
      'AbortSignal.timeout() inside the step. To cancel it, cancel the job, and stop the step when job.signal aborts.',
  );
}

/** The next attempt may load the outcome in time. */
export function overtakenWinner(name: string, call: string): Error {
  return new Error(
    `The handler has called ${call} before the stored outcome of step ${JSON.stringify(name)} was loaded, so a race ` +
      'could change its winner. Combine a step only with other steps: move the other work into a step, or replace a ' +
      'timer with AbortSignal.timeout() inside the step.',
  );
}

export function unclearWait(reason: string): Reject {
  return new Reject(
    `The job ${reason}, but its handler has continued. If the wait has lost a race, pass it directly to ` +
      'Promise.race(), or move all other asynchronous work of the handler into steps. If the handler has caught the ' +
      'error of the wait, rethrow that error, and use Promise.all() instead of Promise.allSettled().',
  );
}

/** A retry would run the failed step again, although the handler has chosen to go on without it. */
export function callAfterFailure(call: string, failure: Failure): Reject {
  const message = `${failureText(failure)} The handler has then called ${call}, which was refused. ${CATCH_INSIDE}`;
  return new Reject(message, { cause: failure.thrown });
}

/** The step could catch the error of that call, and store a result that depends on it. */
export function callInsideStep(call: string, step: string): Reject {
  return new Reject(
    `Step ${JSON.stringify(step)} has called ${call}, but steps cannot be nested. Call that function directly from the ` +
      'handler, as in await work() instead of await job.step(name, work). Do not share a pool of callbacks between a ' +
      'step and its handler either.',
  );
}

/** The other call may succeed in the next run, so a result that depends on its error must not be stored. */
export function catchInsideStep(step: string): Reject {
  return new Reject(
    `Step ${JSON.stringify(step)} has caught the error of another step or wait. Await that call in the handler ` +
      `instead. ${CATCH_INSIDE}`,
  );
}

/** A warning, because the job has begun to wait before the call. */
export function strandedStep(name: string, reason: string): string {
  return (
    `Step ${JSON.stringify(name)} does not run while its job ${reason}, because other work has delayed its call. If ` +
    'the wait depends on this step, await the step first, and then call runJob() for the jobs that wait.'
  );
}

export function failureBesideWait(failure: Failure): Reject {
  const rule = 'A step that fails beside a wait fails the attempt, even if the handler ignores the error.';
  return new Reject(`${failureText(failure)} ${rule} ${CATCH_INSIDE}`, { cause: failure.thrown });
}

function failureText({ step, thrown }: Failure): string {
  return `Step ${JSON.stringify(step)} has failed: ${textOf(thrown).replace(/\.?$/, '.')}`;
}
