/**
 * An answer that leaves while its request still arrives: a refusal, as a rule. Node would close the connection after
 * it, what still arrives would reset it, and the client, which is still writing, would lose the answer. So only the
 * sending side is closed, and the rest is read and thrown away (RFC 9112, 9.6), up to a limit of time and amount.
 */
import type { IncomingMessage } from 'node:http';
import { Socket } from 'node:net';

const READ_ON_BYTES_MAX = 64 * 1024 * 1024;
/** How long to wait for the next byte. The usual time limit for a whole request also applies. */
const READ_ON_IDLE_MS = 5_000;

const closing = new WeakSet<Socket>();

/** Notes that a response on this connection says `connection: close`. */
export function markClosing(socket: Socket): void {
  closing.add(socket);
}

/** Later requests of such a connection get no response, so they must not be processed (RFC 9112, 9.6). */
export function isClosing(socket: Socket): boolean {
  return closing.has(socket);
}

/** Call it before the answer, which has to say `connection: close`. */
export function drainAfterResponse(request: IncomingMessage): void {
  const { socket } = request;
  markClosing(socket);
  const end = (): void => void socket.destroy();
  const bytesMax = socket.bytesRead + READ_ON_BYTES_MAX;
  request.on('data', () => {
    if (socket.bytesRead > bytesMax) end();
  });
  request.resume();
  // Node calls this when the answer has left.
  socket.destroySoon = () => {
    if (request.complete) {
      Socket.prototype.destroySoon.call(socket);
      return;
    }
    socket.setTimeout(READ_ON_IDLE_MS, end);
    request.once('end', end).once('close', end);
    socket.end();
  };
}
