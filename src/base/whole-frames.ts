/**
 * Reads small WebSocket messages without the stream and the two events that `ws` needs for each.
 *
 * This reader takes only whole, final, binary frames of less than 64 KiB. At the first other byte, it gives the socket
 * back to `ws` for good. So `ws` begins at the start of a frame, and handles all control frames and errors.
 */
type OnData = (chunk: Uint8Array) => void;

/** The methods of a Node.js socket that the reader uses. */
export interface DataSource {
  listeners(event: 'data'): readonly unknown[];
  prependListener(event: 'data', listener: OnData): unknown;
  removeListener(event: 'data', listener: OnData): unknown;
}

const FINAL_BINARY = 0x82;
const MASKED = 0x80;
const MASK_BYTES = 4;
/** This length announces one of 16 bits. */
const LONGER = 126;

/**
 * @param socket The socket of a WebSocket that has just opened. Runtimes with a `ws` of their own do not listen to it,
 *   and are left alone.
 * @param sender The other side. Only a client masks its frames.
 */
export function readWholeFrames(socket: DataSource, sender: 'client' | 'server', onMessage: OnData): void {
  const [ofLibrary, ...others] = socket.listeners('data') as readonly OnData[];
  if (ofLibrary === undefined || others.length > 0) return;
  const onData: OnData = (chunk) => {
    const end = deliverFrames(chunk, sender === 'client', onMessage);
    if (end === chunk.length) return;
    socket.prependListener('data', ofLibrary);
    socket.removeListener('data', onData);
    ofLibrary.call(socket, chunk.subarray(end));
  };
  socket.prependListener('data', onData);
  socket.removeListener('data', ofLibrary);
}

/** Returns the number of bytes that were read. */
function deliverFrames(chunk: Uint8Array, isMasked: boolean, onMessage: OnData): number {
  let at = 0;
  while (at + 4 <= chunk.length && chunk[at] === FINAL_BINARY) {
    // A wrong mask bit gives a length above LONGER.
    const length = chunk[at + 1]! ^ (isMasked ? MASKED : 0);
    const start = at + (length === LONGER ? 4 : 2) + (isMasked ? MASK_BYTES : 0);
    const end = start + (length === LONGER ? (chunk[at + 2]! << 8) | chunk[at + 3]! : length);
    if (length > LONGER || end > chunk.length) break;
    if (isMasked) unmask(chunk, start, end);
    onMessage(new Uint8Array(chunk.buffer, chunk.byteOffset + start, end - start));
    at = end;
  }
  return at;
}

function unmask(chunk: Uint8Array, start: number, end: number): void {
  const mask = start - MASK_BYTES;
  if ((chunk[mask]! | chunk[mask + 1]! | chunk[mask + 2]! | chunk[mask + 3]!) === 0) return;
  for (let at = start; at < end; at++) chunk[at]! ^= chunk[mask + ((at - start) & 3)]!;
}
