/** An HTTP response as the budget for readers sees it. */
import type { Outlet } from '../../api/index.ts';
import type { HttpReply } from './exchange.ts';
import { LocalSocket } from './local-socket.ts';

export function outletOf({ request, raw }: HttpReply): Outlet {
  const { socket } = request.raw;
  // Over HTTP/2, the body of a finished response still waits in its stream.
  if (socket instanceof LocalSocket) {
    const { stream } = socket;
    return { isClosed: () => stream.destroyed, abort: () => stream.destroy(new Error('the reader is too slow')) };
  }
  return { isClosed: () => raw.writableFinished || socket.destroyed, abort: () => socket.destroy() };
}
