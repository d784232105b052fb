/** A broker on virtual time, and clients that reach it over a network with a delay. */
import { onTestFinished } from 'vitest';
import { createClient } from '../../../src/client/client.ts';
import type { SocketLike } from '../../../src/client/connection/socket.ts';
import { type Client, type ConnectOptions, nodePlatform } from '../../../src/client/index.ts';
import { decodeFrame, type Message } from '../../../src/protocol/index.ts';
import { type TestBroker, testBroker } from '../../../src/testing/index.ts';

/** The round trips before the first message of a connection: TCP, TLS and the WebSocket upgrade. */
export const OPENING_ROUND_TRIPS = 3;

export interface Sent {
  readonly url: string;
  readonly message: Message;
  readonly timeMs: number;
}

export interface Distant {
  readonly client: Client;
  /** What the client has sent. */
  readonly sent: readonly Sent[];
  /** Loses all further messages, as if the process had died. */
  vanish(): void;
}

export interface DistantOptions extends ConnectOptions {
  /** Default: all nodes. */
  readonly servers?: readonly string[];
  /** The round trip to one node, if it differs from the others. */
  readonly roundTripTo?: (url: string) => number | undefined;
}

export async function listeningBroker(nodes: 1 | 3 = 1): Promise<TestBroker> {
  const broker = await testBroker({ nodes, listen: true });
  onTestFinished(() => broker.stop());
  return broker;
}

/** @param roundTripMs An even number, because timers have whole milliseconds. */
export function distantClient(broker: TestBroker, roundTripMs: number, options: DistantOptions = {}): Distant {
  const { servers = broker.url!, roundTripTo, ...connectOptions } = options;
  const sent: Sent[] = [];
  let isGone = false;
  const openSocket = (url: string): SocketLike => {
    const oneWayMs = (roundTripTo?.(url) ?? roundTripMs) / 2;
    const later = (run: () => void, ms = oneWayMs): void => void setTimeout(() => isGone || run(), ms);
    const far = nodePlatform.openSocket(url);
    const near: SocketLike = {
      onOpen: undefined,
      onMessage: undefined,
      onClose: undefined,
      onError: undefined,
      bufferedBytes: 0,
      receivedBytes: undefined,
      send: (chunks) => {
        const bytes = Buffer.concat(chunks);
        sent.push({ url, message: decodeFrame(bytes, 'client')!.message, timeMs: performance.now() });
        later(() => far.send([bytes]));
      },
      close: (code, reason) => later(() => far.close(code, reason)),
    };
    far.onOpen = () => later(() => near.onOpen?.(), OPENING_ROUND_TRIPS * 2 * oneWayMs);
    far.onMessage = (bytes) => {
      const copy = Uint8Array.from(bytes);
      later(() => near.onMessage?.(copy));
    };
    far.onError = (error) => later(() => near.onError?.(error));
    far.onClose = (code, reason) => later(() => near.onClose?.(code, reason));
    return near;
  };
  const client = createClient({ ...nodePlatform, openSocket, warn: () => undefined }, servers, connectOptions);
  onTestFinished(() => client.close());
  const vanish = (): void => {
    isGone = true;
    void client.close();
  };
  return { client, sent, vanish };
}
