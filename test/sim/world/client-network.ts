/**
 * Connections between simulated clients and the sessions of nodes. They carry whole messages in order, as a WebSocket
 * over TCP does. A cut delays messages until it ends, unless the connection was closed before. Messages that a process
 * sent before it ended may still arrive.
 */
import type { SocketLike } from '../../../src/client/connection/socket.ts';
import type { ClientSocket, ClientSocketEvents } from '../../../src/server/socket/client-socket.ts';
import type { SimProcess } from './process.ts';

/** onDrain is called when the queue is empty again after it was longer than this. */
const DRAIN_MARK_BYTES = 64 * 1024;
const ABNORMAL = 1006;

export interface Accepting {
  readonly process: SimProcess;
  /** A session takes the server's end. */
  accept(socket: ClientSocket): void;
  acceptKafka(socket: ClientSocket, isShared: boolean): void;
}

export interface ClientNetworkOptions {
  latencyMs(): number;
  /** The node with that name, if it accepts connections. */
  find(node: string): Accepting | undefined;
  /** Until when no message gets through; a time in the past means no delay. */
  blockedUntilMs(from: string, to: string): number;
}

export class ClientNetwork {
  readonly options: ClientNetworkOptions;
  readonly #links = new Set<Link>();

  constructor(options: ClientNetworkOptions) {
    this.options = options;
  }

  open(client: SimProcess, url: string): SocketLike {
    const { hostname: node, protocol } = new URL(url);
    const link = new Link(this, client, node, protocol, () => this.#links.delete(link));
    this.#links.add(link);
    return link.client;
  }

  /** Breaks the connections between the two; both ends notice. */
  reset(client: string, node: string): number {
    let count = 0;
    for (const link of [...this.#links]) {
      if (link.clientName !== client || link.nodeName !== node) continue;
      link.break('reset');
      count += 1;
    }
    return count;
  }

  /** Closes the connections of a process that has ended; the other ends notice after the latency. */
  processOver(process: SimProcess): void {
    for (const link of [...this.#links]) if (link.involves(process)) link.break('gone');
  }
}

class Link {
  readonly client: ClientEnd;
  readonly server: ServerEnd;
  readonly nodeName: string;
  readonly #network: ClientNetwork;
  readonly #clientProcess: SimProcess;
  readonly #onOver: () => void;
  #serverProcess: SimProcess | undefined;
  #isOver = false;
  readonly up: Direction;
  readonly down: Direction;

  constructor(network: ClientNetwork, client: SimProcess, node: string, protocol: string, onOver: () => void) {
    const isKafka = protocol.startsWith('kafka');
    this.#network = network;
    this.#clientProcess = client;
    this.nodeName = node;
    this.#onOver = onOver;
    this.up = new Direction(network, client.name, node, isKafka);
    this.down = new Direction(network, node, client.name, isKafka);
    this.client = new ClientEnd(this);
    this.server = new ServerEnd(this);
    this.up.arrive(client, 0, () => this.#arrived(protocol));
  }

  get clientName(): string {
    return this.#clientProcess.name;
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  involves(process: SimProcess): boolean {
    return process === this.#clientProcess || process === this.#serverProcess;
  }

  #arrived(protocol: string): void {
    if (this.#isOver) return;
    const found = this.#network.options.find(this.nodeName);
    if (found === undefined) {
      this.#end(ABNORMAL, 'refused', 'client');
      return;
    }
    this.#serverProcess = found.process;
    found.process.in(0, 'message', () => {
      if (this.#isOver) return;
      if (protocol.startsWith('kafka')) found.acceptKafka(this.server, protocol === 'kafka-shared:');
      else found.accept(this.server);
      this.down.arrive(this.#clientProcess, 0, () => {
        if (!this.#isOver) this.client.onOpen?.();
      });
    });
  }

  toServer(chunks: readonly Uint8Array[]): void {
    const process = this.#serverProcess;
    if (this.#isOver || process === undefined) return;
    this.up.send(process, chunks, (bytes) => {
      if (!this.#isOver) this.server.events?.onMessage(bytes);
    });
  }

  toClient(chunks: readonly Uint8Array[]): void {
    if (this.#isOver) return;
    this.down.send(this.#clientProcess, chunks, (bytes) => {
      if (!this.#isOver) this.client.onMessage?.(bytes);
    });
  }

  /** The server closes; messages that it sent before arrive first. */
  closeFromServer(code: number, reason: string): void {
    this.down.arrive(this.#clientProcess, 0, () => this.#end(code, reason, 'client'));
  }

  closeFromClient(code: number, reason: string): void {
    const process = this.#serverProcess;
    if (process === undefined) this.#end(code, reason, 'none');
    else this.up.arrive(process, 0, () => this.#end(code, reason, 'both'));
  }

  break(how: 'reset' | 'gone'): void {
    const notify = (process: SimProcess | undefined, act: () => void): void => {
      const delayMs = how === 'reset' ? 0 : this.#network.options.latencyMs();
      if (process !== undefined && !process.isOver) process.in(delayMs, 'message', act);
    };
    if (this.#isOver) return;
    this.#isOver = true;
    this.#onOver();
    notify(this.#clientProcess, () => this.client.onClose?.(ABNORMAL, how));
    notify(this.#serverProcess, () => this.server.events?.onClose());
  }

  #end(code: number, reason: string, notified: 'client' | 'both' | 'none'): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#onOver();
    const client = this.#clientProcess;
    if (notified !== 'none' && !client.isOver) client.in(0, 'message', () => this.client.onClose?.(code, reason));
    const server = this.#serverProcess;
    if (server !== undefined && !server.isOver) server.in(0, 'message', () => this.server.events?.onClose());
  }
}

/** One direction of a connection. Messages arrive in the order of sending. */
class Direction {
  readonly #network: ClientNetwork;
  readonly #from: string;
  readonly #to: string;
  #freeMs = 0;
  #isPaused = false;
  readonly #waiting: (() => void)[] = [];
  queuedBytes = 0;
  deliveredBytes = 0;
  onDrain: () => void = () => undefined;
  #isAboveMark = false;
  /** The messages under way, if even those that a cut has held up must keep their order. */
  readonly #inOrder: (() => void)[] | undefined;

  constructor(network: ClientNetwork, from: string, to: string, isStream: boolean) {
    this.#inOrder = isStream ? [] : undefined;
    this.#network = network;
    this.#from = from;
    this.#to = to;
  }

  send(receiver: SimProcess, chunks: readonly Uint8Array[], deliver: (bytes: Uint8Array) => void): void {
    // Copied, because processes do not share memory.
    const { buffer, byteOffset, length } = Buffer.concat(chunks);
    const bytes = new Uint8Array(buffer, byteOffset, length);
    this.queuedBytes += bytes.length;
    this.#isAboveMark ||= this.queuedBytes > DRAIN_MARK_BYTES;
    const receive = (): void => {
      this.queuedBytes -= bytes.length;
      this.deliveredBytes += bytes.length;
      deliver(bytes);
      if (this.queuedBytes > 0 || !this.#isAboveMark) return;
      this.#isAboveMark = false;
      this.onDrain();
    };
    this.#inOrder?.push(receive);
    this.arrive(receiver, bytes.length, () => (this.#inOrder?.shift() ?? receive)());
  }

  arrive(receiver: SimProcess, detail: number, act: () => void): void {
    const { latencyMs, blockedUntilMs } = this.#network.options;
    const { scheduler } = receiver;
    const atMs = Math.max(scheduler.nowMs + latencyMs(), this.#freeMs, blockedUntilMs(this.#from, this.#to));
    this.#freeMs = atMs;
    receiver.in(atMs - scheduler.nowMs, 'message', () => {
      const blockedMs = blockedUntilMs(this.#from, this.#to) - scheduler.nowMs;
      // The direction was cut meanwhile: the message arrives when the cut ends.
      if (blockedMs > 0) receiver.in(blockedMs, 'message', () => this.#deliver(act));
      else this.#deliver(act);
      scheduler.fold(detail);
    });
  }

  #deliver(act: () => void): void {
    if (this.#isPaused || this.#waiting.length > 0) this.#waiting.push(act);
    else act();
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    while (!this.#isPaused && this.#waiting.length > 0) this.#waiting.shift()!();
  }
}

class ClientEnd implements SocketLike {
  onOpen: (() => void) | undefined;
  onMessage: ((bytes: Uint8Array) => void) | undefined;
  onClose: ((code: number, reason: string) => void) | undefined;
  onError: ((error: Error) => void) | undefined;
  readonly receivedBytes = 0;
  readonly #link: Link;

  constructor(link: Link) {
    this.#link = link;
  }

  get bufferedBytes(): number {
    return this.#link.up.queuedBytes;
  }

  send(chunks: readonly Uint8Array[]): void {
    this.#link.toServer(chunks);
  }

  close(code: number, reason: string): void {
    this.#link.closeFromClient(code, reason);
  }
}

class ServerEnd implements ClientSocket {
  readonly #link: Link;
  events: ClientSocketEvents | undefined;

  constructor(link: Link) {
    this.#link = link;
    link.down.onDrain = () => this.events?.onDrain();
  }

  get queuedBytes(): number {
    return this.#link.down.queuedBytes;
  }

  get deliveredBytes(): number {
    return this.#link.down.deliveredBytes;
  }

  send(chunks: readonly Uint8Array[]): void {
    this.#link.toClient(chunks);
  }

  pause(): void {
    this.#link.up.pause();
  }

  resume(): void {
    this.#link.up.resume();
  }

  close(code: number, reason: string): void {
    this.#link.closeFromServer(code, reason);
  }
}
