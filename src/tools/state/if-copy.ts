/**
 * Makes a change conditional on its topic still being a copy. A request that the network has delayed then cannot undo
 * the work of a later mirror, or of the applications after a promotion.
 */
import { isUnknownField } from '../../protocol/refusals.ts';

/** The value of the field `ifCopy` for each topic. Changes of other topics are unconditional. */
export type CopyConditions = ReadonlyMap<string, string>;

/** @param epoch The epoch of the mirror that must be copying the topic. A promotion passes none. */
export function copyCondition({ id }: { readonly id: number }, epoch?: number): string {
  return epoch === undefined ? `${id}` : `${id}@${epoch}`;
}

/** @param send Adds its argument to the fields of a request. Nodes before 0.4.0 get the request without it. */
export async function ifCopy<Result>(
  condition: string | undefined,
  send: (fields: { readonly ifCopy?: string }) => Promise<Result>,
): Promise<Result> {
  try {
    if (condition !== undefined) return await send({ ifCopy: condition });
  } catch (error) {
    if (!isUnknownField(error, 'ifCopy')) throw error;
  }
  return await send({});
}
