/**
 * Requests that offer to go on in another protocol. Only WebSocket is taken. Java's HttpClient and `curl --http2` offer
 * HTTP/2 with their first request, which is then answered as any other (RFC 9110, 7.8).
 */
import type { IncomingMessage } from 'node:http';
import type { Socket } from 'node:net';

export function isWebSocketOffer(request: IncomingMessage): boolean {
  return request.headers.upgrade?.toLowerCase() === 'websocket';
}

/** Options for http.createServer(), which the types lack. Where Node lacks them too, ignoreOffer() does the same. */
export const UPGRADE_OPTIONS: object = { shouldUpgradeCallback: isWebSocketOffer };

/**
 * A Node without shouldUpgradeCallback has let go of the socket by now: `serve` gets the request once more, without the
 * offer, when `answered` says that answers to those before it have left.
 */
export async function ignoreOffer(
  request: IncomingMessage,
  head: Buffer,
  answered: Promise<void>,
  serve: (socket: Socket) => void,
): Promise<void> {
  const socket: Socket = request.socket;
  const onError = (): void => undefined;
  socket.on('error', onError);
  await answered;
  socket.off('error', onError);
  if (socket.destroyed) return;
  const { method, url, httpVersion, rawHeaders } = request;
  const lines = [`${method} ${url} HTTP/${httpVersion}`];
  for (let at = 0; at < rawHeaders.length; at += 2) {
    const name = rawHeaders[at] as string;
    if (name.toLowerCase() !== 'upgrade') lines.push(`${name}: ${rawHeaders[at + 1]}`);
  }
  socket.unshift(Buffer.concat([Buffer.from(`${lines.join('\r\n')}\r\n\r\n`, 'latin1'), head]));
  serve(socket);
}
