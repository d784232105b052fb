/** A problem as the response to a request. */
import { drainAfterResponse } from './early-response.ts';
import type { HttpReply } from './exchange.ts';
import type { Problem } from './problem.ts';

export function sendProblem(reply: HttpReply, problem: Problem): HttpReply {
  const request = reply.request.raw;
  // Node calls a request without a body complete only after its listeners have returned.
  if (reply.request.hasBody && !request.complete && !request.destroyed) {
    reply.header('connection', 'close');
    drainAfterResponse(request);
  }
  return reply.code(problem.status).headers(problem.headers).send(problem.body);
}
