/**
 * Replaces TCP with connections within the process. No real port is opened, and a connection to any address but a
 * listener's is refused. UNIX sockets stay real, because the lock of a data directory is one.
 */
import dns, { setDefaultResultOrder } from 'node:dns';
import {
  type AddressInfo,
  isIP,
  isIPv6,
  type LookupFunction,
  Server,
  Socket,
  type SocketConstructorOpts,
} from 'node:net';
import { getSystemErrorMap } from 'node:util';
import { Endpoint, systemError } from './endpoint.ts';

/** The number that libuv has for this error, which is not the system's on Windows. */
const [ECONNREFUSED] = [...getSystemErrorMap()].find(([, [name]]) => name === 'ECONNREFUSED')!;

const FIRST_PORT = 40_000;

/** The undocumented members of `net.Server` that are used here. */
interface Listener extends Server {
  _handle: object;
  _connections: number;
  readonly allowHalfOpen: boolean;
  /** Binds the resolved address. The port of a UNIX socket is -1. */
  _listen2(address: string | null, port: number, ...rest: unknown[]): void;
}

interface ConnectRequest {
  oncomplete(status: number, handle: Endpoint, request: ConnectRequest, readable: true, writable: true): void;
}

const isWildcard = (address: string): boolean => address === '::' || address === '0.0.0.0';
const isLoopback = (address: string): boolean => address === '::1' || address.startsWith('127.');
const addressOf = (address: string, port: number): AddressInfo => ({
  address,
  family: isIPv6(address) ? 'IPv6' : 'IPv4',
  port,
});

const lookUpLocalhost: LookupFunction = (host, _options, done) => {
  const error = host === 'localhost' ? null : systemError('getaddrinfo', 'ENOTFOUND');
  setImmediate(() => done(error, [{ address: '127.0.0.1', family: 4 }]));
};

function firstAddress(lookup: LookupFunction): LookupFunction {
  return (host, options, done) =>
    lookup(host, options, (error, found, family) =>
      Array.isArray(found) ? done(error, found[0]!.address, found[0]!.family) : done(error, found, family),
    );
}

export class VirtualNetwork {
  readonly #listeners = new Map<number, { readonly server: Listener; readonly address: string }>();
  readonly #sockets = new Set<Socket>();
  #nextPort = FIRST_PORT;

  /** @param refuseTls Throws. TLS needs a native handle, and checks certificates against the real clock. */
  install(refuseTls: () => never): void {
    const network = this;
    const { _listen2: listen } = Server.prototype as Listener;
    (Server.prototype as Listener)._listen2 = function (address, port, ...rest) {
      if (port === -1) listen.call(this, address, port, ...rest);
      else network.#listen(this, address ?? '::', port || network.#nextPort++);
    };
    const { connect } = Socket.prototype;
    Socket.prototype.connect = function (this: Socket, ...args: unknown[]): Socket {
      if ('encrypted' in this) refuseTls();
      // net.connect() passes its arguments as one array.
      const [options, ...rest] = args.flat() as [{ path?: string; lookup?: LookupFunction }, ...unknown[]];
      if (options.path) return Reflect.apply(connect, this, args);
      network.#prepare(this);
      // With autoSelectFamily, Node.js would create a native handle for each address of a host.
      return Reflect.apply(connect, this, [
        { ...options, autoSelectFamily: false, lookup: firstAddress(options.lookup ?? lookUpLocalhost) },
        ...rest,
      ]);
    };
    // Clients resolve names themselves. Listeners look up only addresses and localhost, which needs no resolver.
    const { lookup } = dns;
    Reflect.set(dns, 'lookup', (...args: Parameters<LookupFunction>) =>
      Reflect.apply(isIP(args[0]) || !args[1].all ? lookup : lookUpLocalhost, dns, args),
    );
    setDefaultResultOrder('ipv4first');
  }

  /** Closes all connections and frees all ports. */
  reset(): void {
    for (const socket of this.#sockets) socket.destroy();
    this.#listeners.clear();
    this.#nextPort = FIRST_PORT;
  }

  #listen(server: Listener, address: string, port: number): void {
    const isLocal = isWildcard(address) || isLoopback(address);
    if (!isLocal || this.#listeners.has(port)) {
      process.nextTick(() => server.emit('error', systemError('listen', isLocal ? 'EADDRINUSE' : 'EADDRNOTAVAIL')));
      return;
    }
    this.#listeners.set(port, { server, address });
    server._handle = {
      close: () => this.#listeners.delete(port),
      getsockname: (into: object) => void Object.assign(into, addressOf(address, port)),
      ref: () => undefined,
      unref: () => undefined,
    };
    process.nextTick(() => server.emit('listening'));
  }

  /** Gives a client socket its handle. Node.js then resolves the host, calls the handle, and reports the result. */
  #prepare(socket: Socket): void {
    const endpoint = new Endpoint();
    const connect = (request: ConnectRequest, address: string, port: number): void => {
      setImmediate(() => {
        if (socket.destroyed) return;
        const status = this.#accept(endpoint, address, port) ? 0 : ECONNREFUSED;
        request.oncomplete(status, endpoint, request, true, true);
      });
    };
    // Only the constructor registers a socket as the owner of a handle, so its marks are copied from a temporary one.
    const temporary = new Socket({ handle: endpoint as never, manualStart: true } as SocketConstructorOpts);
    for (const key of Object.getOwnPropertySymbols(endpoint)) Reflect.set(endpoint, key, socket);
    const asyncId = Object.getOwnPropertySymbols(temporary).find(
      ({ description }) => description === 'async_id_symbol',
    )!;
    Object.assign(endpoint, { connect, connect6: connect });
    Object.assign(socket, { _handle: endpoint, [asyncId]: Reflect.get(temporary, asyncId) });
    this.#attach(endpoint, socket);
  }

  /** @returns false if nothing listens there. */
  #accept(client: Endpoint, address: string, port: number): boolean {
    const listener = this.#listeners.get(port);
    if (listener === undefined) return false;
    if (listener.address !== address && !(isWildcard(listener.address) && isLoopback(address))) return false;
    const { server } = listener;
    const endpoint = new Endpoint();
    endpoint.link(addressOf(address, port), client);
    client.link(addressOf(isIPv6(address) ? '::1' : '127.0.0.1', this.#nextPort++), endpoint);
    const socket = new Socket({ handle: endpoint as never, allowHalfOpen: server.allowHalfOpen });
    this.#attach(endpoint, socket);
    server._connections++;
    server.emit('connection', Object.assign(socket, { server, _server: server }));
    return true;
  }

  #attach(endpoint: Endpoint, socket: Socket): void {
    endpoint.attach(socket);
    this.#sockets.add(socket);
    socket.once('close', () => this.#sockets.delete(socket));
  }
}
