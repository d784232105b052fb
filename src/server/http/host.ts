/** The Host header. A proxy in front of the node might read a repeated or malformed one differently (RFC 9112, 3.2). */
import type { IncomingMessage } from 'node:http';

/** An IP literal or a registered name, and an optional port (RFC 3986, 3.2.2). */
const HOST = /^(?:\[[\w.:%~-]+\]|[\w.~%!$&'()*+,;=-]*)(?::\d*)?$/;

/** Why the request is refused with 400; undefined if its Host is valid. */
export function hostHeaderProblem({ headers: { host }, rawHeaders, httpVersion }: IncomingMessage): string | undefined {
  if (host === undefined) return httpVersion === '1.1' ? 'there is no Host header' : undefined;
  let count = 0;
  for (let at = 0; at < rawHeaders.length; at += 2) {
    const name = rawHeaders[at]!;
    if (name.length === 4 && name.toLowerCase() === 'host') count++;
  }
  if (count > 1) return 'there is more than one Host header';
  return HOST.test(host) ? undefined : 'the Host header is not a host with an optional port';
}
