/** One feed of records on each system, through its own client library. Every reader has its own WebSocket. */
import { once } from 'node:events';
import { WebSocket } from 'ws';
import { connect } from '../../src/client/index.ts';
import { PeersDir } from '../peers/peers-dir.ts';

export const FEED = 'feed';
const REQUEST_MS_MAX = 60_000;

export interface FeedSettings {
  readonly system: 'logdrive' | 'ws' | 'nats' | 'jetstream';
  readonly url: string;
  readonly peersDir: string;
  readonly readers: number;
}

export interface Feed {
  publish(value: Uint8Array): Promise<unknown>;
  /** Resolves when a new reader gets every later record. A reader that fails ends the process. */
  follow(onRecord: (value: Uint8Array) => void): Promise<void>;
}

export function openFeed(settings: FeedSettings): Promise<Feed> {
  return { logdrive: openLogdrive, ws: openWs, nats: openNats, jetstream: openJetStream }[settings.system](settings);
}

async function openLogdrive({ url }: FeedSettings): Promise<Feed> {
  const options = { connectTimeoutMs: REQUEST_MS_MAX, requestTimeoutMs: REQUEST_MS_MAX };
  const topic = (await connect(url, options)).topic(FEED);
  return {
    publish: (value) => topic.append({ value }),
    async follow(onRecord) {
      const subscription = (await connect(url, options)).topic(FEED).subscribe({ from: 'latest' });
      void forEach(subscription, ({ value }) => onRecord(value));
      await subscription.started();
    },
  };
}

async function openWs({ url }: FeedSettings): Promise<Feed> {
  const publisher = new WebSocket(`${url}/publish`);
  await once(publisher, 'open');
  return {
    publish: async (value) => publisher.send(value),
    async follow(onRecord) {
      await once(new WebSocket(url).on('message', onRecord), 'open');
    },
  };
}

// The types of the libraries that are used here.
interface Message {
  readonly data: Uint8Array;
}
interface Connection {
  publish(subject: string, value: Uint8Array): void;
  subscribe(subject: string): AsyncIterable<Message>;
  flush(): Promise<void>;
}
interface CoreModule {
  wsconnect(options: object): Promise<Connection>;
}
interface JetStream {
  publish(subject: string, value: Uint8Array): Promise<unknown>;
  readonly consumers: { get(stream: string, options: object): Promise<{ consume(): Promise<AsyncIterable<Message>> }> };
}
interface JetStreamModule {
  jetstream(connection: Connection, options: object): JetStream;
  jetstreamManager(connection: Connection): Promise<{ readonly streams: { add(config: object): Promise<unknown> } }>;
}

/** The sockets come from `ws`, as those of the other systems do. */
async function natsConnector({ url, peersDir }: FeedSettings): Promise<() => Promise<Connection>> {
  const { wsconnect } = await new PeersDir(peersDir).load<CoreModule>('@nats-io/transport-node');
  const wsFactory = async (server: string): Promise<object> => ({ socket: new WebSocket(server), encrypted: false });
  return () => wsconnect({ servers: url, wsFactory, timeout: REQUEST_MS_MAX });
}

async function openNats(settings: FeedSettings): Promise<Feed> {
  const open = await natsConnector(settings);
  const publisher = await open();
  return {
    publish: async (value) => publisher.publish(FEED, value),
    async follow(onRecord) {
      const connection = await open();
      void forEach(connection.subscribe(FEED), ({ data }) => onRecord(data));
      await connection.flush();
    },
  };
}

/** Each reader has an ordered consumer, which needs no acknowledgments and resumes after a gap. */
async function openJetStream(settings: FeedSettings): Promise<Feed> {
  const open = await natsConnector(settings);
  const { jetstream, jetstreamManager } = await new PeersDir(settings.peersDir).load<JetStreamModule>(
    '@nats-io/jetstream',
  );
  const own = await open();
  const { streams } = await jetstreamManager(own);
  await streams.add({ name: FEED, subjects: [FEED], storage: 'file', max_consumers: 2 * settings.readers });
  const publisher = jetstream(own, { timeout: REQUEST_MS_MAX });
  return {
    publish: (value) => publisher.publish(FEED, value),
    async follow(onRecord) {
      const { consumers } = jetstream(await open(), { timeout: REQUEST_MS_MAX });
      // The stream is still empty. A start at 'new' would miss a record that precedes the consumer's creation.
      const consumer = await consumers.get(FEED, { deliver_policy: 'all' });
      void forEach(await consumer.consume(), ({ data }) => onRecord(data));
    },
  };
}

async function forEach<T>(items: AsyncIterable<T>, onItem: (item: T) => void): Promise<void> {
  for await (const item of items) onItem(item);
}
