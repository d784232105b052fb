/** Keeps a request away from a topic that has replaced the intended one. */

import { isUnknownField } from '../../protocol/refusals.ts';
import { isRefusal } from './refusal.ts';

/** @param send Adds its argument to the fields of a request. Nodes before 0.5.0 get the request without it. */
export async function ifSameTopic<Result>(
  topicId: number,
  send: (fields: { readonly topicId?: number }) => Promise<Result>,
): Promise<Result> {
  try {
    return await send({ topicId });
  } catch (error) {
    const refusal = isRefusal(error, 'UNSUPPORTED') ? (error.cause ?? error) : error;
    if (!isUnknownField(refusal, 'topicId')) throw error;
    return await send({});
  }
}
