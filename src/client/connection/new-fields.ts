/** Requests with fields that older nodes do not know. */
import { LogError, type WelcomeMessage } from '../../protocol/index.ts';
import { isUnknownField } from '../../protocol/refusals.ts';
import { resentAfter } from './operation.ts';

/**
 * Sends a request with fields that a node of 0.2.0 does not know. Such a node refuses them, and gets the request
 * without them. Only for fields whose absence does no harm.
 */
export async function withNewFields<Added extends object, Result>(
  added: Added,
  send: (added: Partial<Added>) => Promise<Result>,
): Promise<Result> {
  try {
    return await send(added);
  } catch (error) {
    if (!Object.keys(added).some((name) => isUnknownField(error, name))) throw error;
    return await resentAfter(error as LogError, send({}));
  }
}

/** Like withNewFields(), for fields of different releases: it omits only those that the node refuses. */
export function withEachNewField<Result>(added: object, send: (added: object) => Promise<Result>): Promise<Result> {
  const [first, ...others] = Object.entries(added).filter(([, value]) => value !== undefined);
  if (first === undefined) return send({});
  return withNewFields(Object.fromEntries([first]), (one) =>
    withEachNewField(Object.fromEntries(others), (rest) => send({ ...one, ...rest })),
  );
}

/** Turns an older node's refusal of one of these fields into UNSUPPORTED. For fields that cannot be left out. */
export async function requiringNewFields<Result>(names: readonly string[], request: Promise<Result>): Promise<Result> {
  try {
    return await request;
  } catch (error) {
    const unknown = names.find((name) => isUnknownField(error, name));
    if (unknown === undefined) throw error;
    const what = `The node is too old for "${unknown}": upgrade it first.`;
    throw new LogError('UNSUPPORTED', what, { outcome: (error as LogError).outcome, cause: error });
  }
}

/** Turns an older node's refusal of a rate that is not a whole number into UNSUPPORTED. */
export function requiringFractions<Result>(request: Promise<Result>): Promise<Result> {
  return request.catch((error: unknown) => {
    if (!LogError.is(error) || !/^ratePer\w+ must be a whole/.test(error.message)) throw error;
    throw new LogError('UNSUPPORTED', 'The node is too old for a fractional rate: upgrade it first.', { cause: error });
  });
}

export const JOB_OPTIONS_FEATURE = 'these job options, or a list of jobs';

/** The error for a request that the node must not get, because it would ignore a part of it. */
export function tooOldError({ nodeId, serverVersion }: WelcomeMessage, feature: string): LogError {
  return new LogError(
    'UNSUPPORTED',
    `Node ${nodeId} (version ${serverVersion}) is too old for ${feature}: upgrade it.`,
  );
}
