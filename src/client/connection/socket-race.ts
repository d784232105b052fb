/**
 * A socket to a host name with several addresses, in Node.js. The runtime turns to the next address only if TCP cannot
 * connect, but the kernel of a hung process still accepts connections. So the next address is tried as well whenever an
 * attempt fails or is slow, and the first WebSocket that opens wins.
 */
import type { LookupAddress } from 'node:dns';
import type { LookupFunction } from 'node:net';
import type { TimerHandle, Timers } from '../../base/env.ts';
import { CLOSE_CODES } from '../../protocol/index.ts';
import type { SocketLike } from './socket.ts';

const NEXT_ADDRESS_MS = 1_000;

export class SocketRace implements SocketLike {
  onOpen: SocketLike['onOpen'];
  onMessage: SocketLike['onMessage'];
  onClose: SocketLike['onClose'];
  onError: SocketLike['onError'];
  readonly #timers: Timers;
  readonly #open: (lookup: LookupFunction) => SocketLike;
  readonly #attempts = new Set<SocketLike>();
  #untried: LookupAddress[][] = [];
  #timer: TimerHandle | undefined;
  #winner: SocketLike | undefined;
  #isOver = false;

  /** @param turn See Platform.openSocket(). */
  constructor(timers: Timers, turn: number, open: (lookup: LookupFunction) => SocketLike) {
    this.#timers = timers;
    this.#open = open;
    this.#attempt((host, options, done) =>
      // An import would load all resolvers, also for a node that is given by its address.
      process.getBuiltinModule('node:dns').lookup(host, { ...options, all: true }, (error, found) => {
        if (error !== null) return done(error, '');
        this.#untried = attemptsFor(found, turn);
        this.#attemptLater();
        resolvingTo(this.#untried.shift()!)(host, options, done);
      }),
    );
  }

  get bufferedBytes(): number {
    return this.#winner?.bufferedBytes ?? 0;
  }

  get receivedBytes(): number | undefined {
    return this.#winner?.receivedBytes;
  }

  send(chunks: readonly Uint8Array[]): void {
    this.#winner?.send(chunks);
  }

  close(code: number, reason: string): void {
    this.#endRace();
    for (const socket of this.#attempts) socket.close(code, reason);
  }

  #attempt(lookup: LookupFunction): void {
    const socket = this.#open(lookup);
    this.#attempts.add(socket);
    let cause: Error | undefined;
    socket.onOpen = () => this.#onOpen(socket);
    socket.onMessage = (bytes) => this.onMessage?.(bytes);
    socket.onError = (error) => {
      cause = error;
    };
    socket.onClose = (code, reason) => {
      if (!this.#attempts.delete(socket)) return;
      this.#attemptNext();
      if (this.#attempts.size > 0) return;
      this.#endRace();
      if (cause !== undefined) this.onError?.(cause);
      this.onClose?.(code, reason);
    };
  }

  #attemptNext(): void {
    if (this.#isOver || this.#untried.length === 0) return;
    this.#attempt(resolvingTo(this.#untried.shift()!));
    this.#attemptLater();
  }

  #attemptLater(): void {
    this.#timer?.cancel();
    if (!this.#isOver) this.#timer = this.#timers.after(NEXT_ADDRESS_MS, () => this.#attemptNext());
  }

  #onOpen(winner: SocketLike): void {
    this.#winner = winner;
    this.#endRace();
    for (const socket of this.#attempts) {
      if (socket !== winner && this.#attempts.delete(socket)) socket.close(CLOSE_CODES.normal, '');
    }
    this.onOpen?.();
  }

  #endRace(): void {
    this.#isOver = true;
    this.#timer?.cancel();
  }
}

/** The addresses of each attempt. The runtime falls back from one IP version to the other, so each rotates alone. */
export function attemptsFor(found: readonly LookupAddress[], turn: number): LookupAddress[][] {
  const families = [...Map.groupBy(found, ({ family }) => family).values()];
  // Later turns rotate a sorted list, because the resolver may rotate its own.
  if (turn > 0) for (const family of families) family.sort((a, b) => (a.address < b.address ? -1 : 1));
  return Array.from({ length: Math.max(...families.map(({ length }) => length)) }, (_, attempt) =>
    families.flatMap((family) => family.map((_, at) => family[(turn + attempt + at) % family.length]!)),
  );
}

function resolvingTo(addresses: LookupAddress[]): LookupFunction {
  const { address, family } = addresses[0]!;
  // A socket gets its error handlers only after the lookup has returned.
  return (_host, { all }, done) =>
    void Promise.resolve().then(() => (all ? done(null, addresses) : done(null, address, family)));
}
