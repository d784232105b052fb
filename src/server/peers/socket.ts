/**
 * One socket between two nodes: it sends and receives frames. The raft messages of one event-loop tick are sent
 * in one frame, and all frames of a tick in one write.
 *
 * `onClose` is called once, after `destroy` or when the socket closes; no other call follows.
 */
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import type { Clock, Timers } from '../../base/env.ts';
import type { Metrics } from '../../base/metrics.ts';
import type { Lane } from '../../partition/index.ts';
import type { Crc32c } from '../../protocol/index.ts';
import { CoalescingWriter } from '../socket/coalescing-writer.ts';
import { joinSmallChunks } from '../socket/join-chunks.ts';
import type { ShownCertificate } from './certificate-check.ts';
import {
  encodeMessageHead,
  encodePeerHead,
  PEER_FRAME_BYTES_MAX,
  PEER_HEAD_BYTES,
  type PeerFrameKind,
  PeerFrameReader,
} from './frame.ts';

/** The reason of a close when no other is known. */
export const HUNG_UP = 'closed by the other side';
/** A batch frame is closed at this size even within a tick, so that the receiver can begin while the rest is sent. */
const BATCH_FRAME_BYTES = 1024 * 1024;
/** How much of a tick the bulk lane of one peer may use. Node.js would read 2 MiB of a follower's backlog at once. */
const SLICE_MS = 10;

const LABELS = { control: { lane: 'control' }, bulk: { lane: 'bulk' } } as const;
const NO_CRC: Crc32c = () => 0;

export interface PeerSocketHandler {
  /** The handler may keep `body`. */
  onFrame(kind: PeerFrameKind, body: Uint8Array): void;
  onClose(reason: string): void;
}

export interface PeerSocketContext {
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly timers: Timers;
  readonly metrics: Metrics;
  readonly crc32c: Crc32c;
  /** The checksum function for outgoing frames, shared by all connections of this node (shared-checksums.ts). */
  readonly sentCrc32c: Crc32c;
}

export class PeerSocket {
  /** On the accepting side the hello sets it. */
  name: Lane;
  readonly #socket: Socket;
  readonly #context: PeerSocketContext;
  readonly #reader: PeerFrameReader;
  readonly #writer: CoalescingWriter;
  #handler: PeerSocketHandler;
  #nextSequence = 0;
  /** Raft messages of this tick, heads and bodies, not framed yet. */
  #messages: Uint8Array[] = [];
  #messageBytes = 0;
  #isBatchDue = false;
  #isClosed = false;
  /** The time spent on the frames of this tick, if it has had any. */
  #busyMs: number | undefined;
  /** TLS protects the frames, so all but the first are sent without a checksum. */
  #isProtected = false;
  /** Grows whenever bytes arrive; a peer is silent while it does not. */
  receivedChunks = 0;

  constructor(name: Lane, socket: Socket, context: PeerSocketContext, handler: PeerSocketHandler) {
    this.name = name;
    this.#socket = socket;
    this.#context = context;
    this.#handler = handler;
    this.#reader = new PeerFrameReader(context.crc32c);
    this.#writer = new CoalescingWriter(socket, context.timers);
    socket.setNoDelay(true);
    socket.setKeepAlive(true, 10_000);
    socket.on('data', (chunk: Buffer) => this.#onData(chunk));
    // A socket that is closed before everything was read ends with a reset.
    socket.on('error', (error: NodeJS.ErrnoException) =>
      // A name with several addresses, none of which answers, gives an error without a message.
      this.destroy(error.code === 'ECONNRESET' ? HUNG_UP : error.message || String(error.code)),
    );
    socket.on('close', () => this.destroy(HUNG_UP));
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  get queuedBytes(): number {
    return this.#messageBytes + this.#writer.queuedBytes;
  }

  get isTls(): boolean {
    return this.#socket instanceof TLSSocket;
  }

  /** Turns checksums off. Call it only if the other node terminates TLS itself. */
  trustTls(): void {
    this.#isProtected = true;
    this.#reader.checksCrc = false;
  }

  /** The certificate of the other side; undefined without TLS. */
  certificate(): ShownCertificate | undefined {
    const socket = this.#socket;
    if (!(socket instanceof TLSSocket)) return undefined;
    const error = socket.authorized ? undefined : String(socket.authorizationError);
    return { error, certificate: socket.getPeerCertificate() };
  }

  /** The handshake is over: the link takes over the socket. */
  admit(handler: PeerSocketHandler): void {
    this.#handler = handler;
    this.#reader.frameBytesMax = PEER_FRAME_BYTES_MAX;
  }

  /** Sends one frame at the end of this tick. Chunks are frozen. */
  send(kind: PeerFrameKind, ...body: readonly Uint8Array[]): void {
    if (this.#isClosed) return;
    this.#sealBatch();
    this.#writer.push(...this.#frame(kind, body));
  }

  /** Adds one raft message to this tick's batch frame. Chunks are frozen. */
  sendMessage(groupId: number, chunks: readonly Uint8Array[], messageBytes: number): void {
    if (this.#isClosed) return;
    if (this.#messageBytes > 0 && this.#messageBytes + messageBytes > BATCH_FRAME_BYTES) this.#sealBatch();
    this.#messages.push(encodeMessageHead(groupId, messageBytes), ...chunks);
    this.#messageBytes += 8 + messageBytes;
    if (this.#isBatchDue) return;
    this.#isBatchDue = true;
    this.#context.timers.soon(() => {
      this.#isBatchDue = false;
      if (this.#isClosed) return;
      this.#sealBatch();
      this.#writer.flush();
    });
  }

  /** Sends what is queued, then `kind`, then closes gracefully, so that the reason of a refusal arrives. */
  endWith(kind: PeerFrameKind, body: Uint8Array, reason: string): void {
    if (this.#isClosed) return;
    this.send(kind, body);
    this.#writer.flush();
    this.#isClosed = true;
    this.#socket.end();
    this.#handler.onClose(reason);
    // The other side has the reason and should close too. If it does not, this node destroys the socket.
    this.#context.timers.after(1_000, () => this.#socket.destroy());
  }

  destroy(reason: string): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#messages = [];
    this.#messageBytes = 0;
    this.#socket.destroy();
    this.#handler.onClose(reason);
  }

  /** Frames the collected messages. sendMessage() has scheduled the flush. */
  #sealBatch(): void {
    if (this.#messages.length === 0) return;
    const messages = this.#messages;
    this.#messages = [];
    this.#messageBytes = 0;
    this.#writer.collect(this.#frame('batch', joinSmallChunks(messages)));
  }

  #frame(kind: PeerFrameKind, body: readonly Uint8Array[]): Uint8Array[] {
    const crc32c = this.#isProtected && this.#nextSequence > 0 ? NO_CRC : this.#context.sentCrc32c;
    const head = encodePeerHead(kind, this.#nextSequence, body, crc32c);
    this.#nextSequence = (this.#nextSequence + 1) >>> 0;
    const bytes = body.reduce((sum, chunk) => sum + chunk.byteLength, PEER_HEAD_BYTES + 1);
    this.#context.metrics.add('logdrive_peer_bytes_sent_total', bytes, LABELS[this.name]);
    return [head, ...body];
  }

  #onData(chunk: Buffer): void {
    if (this.#isClosed) return;
    this.receivedChunks++;
    const { clock, metrics } = this.#context;
    try {
      const bytes = this.#reader.push(chunk, (kind, body) => {
        const beganMs = clock.monotonicMs();
        this.#handler.onFrame(kind, body);
        if (this.name === 'bulk') this.#charge(clock.monotonicMs() - beganMs);
        return !this.#isClosed && !this.#socket.isPaused();
      });
      metrics.add('logdrive_peer_bytes_received_total', bytes, LABELS[this.name]);
      if (bytes < chunk.length && !this.#isClosed) this.#socket.unshift(chunk.subarray(bytes));
    } catch (error) {
      // Only invalid frames close the socket; a failed assertion in a handler must end the process.
      if ((error as Error).name !== 'PeerFrameError') throw error;
      this.destroy((error as Error).message);
    }
  }

  /** Pauses reading until the end of the tick once its slice is used up. */
  #charge(ms: number): void {
    if (this.#busyMs === undefined) {
      this.#context.timers.soon(() => {
        this.#busyMs = undefined;
        this.#socket.resume();
      });
    }
    this.#busyMs = (this.#busyMs ?? 0) + ms;
    if (this.#busyMs >= SLICE_MS) this.#socket.pause();
  }
}
