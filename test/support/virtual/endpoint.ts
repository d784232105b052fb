/**
 * One end of an in-process TCP connection. It takes the place of the libuv handle of a `net.Socket`, so HTTP, `fetch`
 * and WebSockets work unchanged. Bytes arrive in the next tick of the virtual event loop.
 */
import { AsyncResource } from 'node:async_hooks';
import type { AddressInfo, Socket } from 'node:net';

/** Unread bytes above which the sender's write does not complete, like the kernel's buffers. */
const BUFFER_BYTES = 2 * 1024 * 1024;
/** The size of libuv's reads. */
const READ_BYTES = 64 * 1024;

export class Endpoint {
  bytesRead = 0;
  bytesWritten = 0;
  /** Whether the socket wants data. `net.Socket` sets it too. */
  reading = false;
  readonly #asyncId = new AsyncResource('VirtualSocket').asyncId();
  #socket!: Socket;
  #address: AddressInfo | undefined;
  #peer!: Endpoint;
  #unread: Buffer[] = [];
  /** What follows the unread bytes. */
  #ending: 'end' | 'reset' | undefined;
  /** Completes the peer's blocked write. */
  #onRoom: (() => void) | undefined;
  #idleTimer: NodeJS.Timeout | undefined;
  #isScheduled = false;
  #isClosed = false;

  /** Replaces those methods of the socket that need a native handle or use a real timer. */
  attach(socket: Socket): void {
    this.#socket = socket;
    socket._write = (chunk, encoding, done) => this.#write(Buffer.from(chunk, encoding), done);
    socket._writev = (chunks, done) =>
      this.#write(Buffer.concat(chunks.map(({ chunk, encoding }) => Buffer.from(chunk, encoding))), done);
    socket.resetAndDestroy = () => {
      if (this.#address !== undefined) this.#peer.#end('reset');
      return socket.destroy();
    };
    const { timeout = 0 } = socket;
    socket.setTimeout(0);
    socket.setTimeout = (ms, onTimeout) => {
      clearTimeout(this.#idleTimer);
      this.#idleTimer = ms > 0 && !this.#isClosed ? setTimeout(() => socket.emit('timeout'), ms) : undefined;
      if (onTimeout !== undefined) socket[ms > 0 ? 'once' : 'off']('timeout', onTimeout);
      return Object.assign(socket, { timeout: ms });
    };
    socket.setTimeout(timeout);
  }

  link(address: AddressInfo, peer: Endpoint): void {
    this.#address = address;
    this.#peer = peer;
  }

  #write(bytes: Buffer, done: (error?: Error) => void): void {
    if (this.#socket.connecting) {
      this.#socket.once('connect', () => this.#write(bytes, done));
      return;
    }
    if (this.#ending === 'reset') {
      done(systemError('write', 'EPIPE'));
      return;
    }
    const peer = this.#peer;
    this.#idleTimer?.refresh();
    this.bytesWritten += bytes.length;
    if (peer.#isClosed) {
      setImmediate(() => this.#end('reset'));
      done();
      return;
    }
    peer.#unread.push(bytes);
    peer.#schedule();
    if (peer.#unreadBytes > BUFFER_BYTES) peer.#onRoom = done;
    else done();
  }

  get #unreadBytes(): number {
    return this.#peer.bytesWritten - this.bytesRead;
  }

  #end(ending: 'end' | 'reset'): void {
    if (this.#ending !== 'reset') this.#ending = ending;
    this.#schedule();
  }

  #schedule(): void {
    if (this.#isScheduled || (this.#unread.length === 0 && this.#ending === undefined)) return;
    this.#isScheduled = true;
    setImmediate(() => {
      this.#isScheduled = false;
      if (this.reading && !this.#isClosed) this.#deliver();
    });
  }

  #deliver(): void {
    if (this.#unread.length === 0) {
      if (this.#socket.readableEnded) return;
      if (this.#ending === 'reset') this.#socket.destroy(systemError('read', 'ECONNRESET'));
      else {
        this.#socket.push(null);
        this.#socket.read(0);
      }
      return;
    }
    const chunk = this.#take();
    this.bytesRead += chunk.length;
    this.#idleTimer?.refresh();
    if (chunk.length > 0 && !this.#socket.push(chunk)) this.reading = false;
    if (this.#unreadBytes <= BUFFER_BYTES) this.#unblockPeer();
    this.#schedule();
  }

  /** Removes the bytes of one read, regardless of how they were split into writes. */
  #take(): Buffer {
    const parts: Buffer[] = [];
    for (let room = READ_BYTES; room > 0 && this.#unread.length > 0;) {
      const first = this.#unread.shift()!;
      if (first.length > room) this.#unread.unshift(first.subarray(room));
      parts.push(first.subarray(0, room));
      room -= first.length;
    }
    return Buffer.concat(parts);
  }

  #unblockPeer(): void {
    if (this.#onRoom !== undefined) setImmediate(this.#onRoom);
    this.#onRoom = undefined;
  }

  /** The HTTP agent calls this when it reuses a connection. */
  getAsyncId(): number {
    return this.#asyncId;
  }

  // `net.Socket` calls the methods below. They return 0 for success, as libuv does.

  readStart(): number {
    this.#schedule();
    return 0;
  }

  readStop(): number {
    return 0;
  }

  shutdown(request: { oncomplete(status: number): void }): number {
    this.#peer.#end('end');
    setImmediate(() => request.oncomplete(0));
    return 0;
  }

  close(onClosed: () => void): void {
    this.#isClosed = true;
    clearTimeout(this.#idleTimer);
    if (this.#address !== undefined) {
      this.#peer.#end(this.#unreadBytes > 0 ? 'reset' : 'end');
      this.#unblockPeer();
      this.#peer.#unblockPeer();
    }
    setImmediate(onClosed);
  }

  getsockname(into: object): number {
    Object.assign(into, this.#address);
    return 0;
  }

  getpeername(into: object): number {
    return this.#peer.getsockname(into);
  }
}

export function systemError(syscall: string, code: string): Error {
  return Object.assign(new Error(`${syscall} ${code}`), { syscall, code });
}
