/**
 * Redis with one process and one stream per topic. With `appendfsync always` it flushes on one disk before it responds.
 * It is not replicated, so its guarantees are weaker than those of the others.
 */
import { freePorts } from '../../src/tools/crash-lab/free-ports.ts';
import { listens, ProcessGroup } from '../process-group.ts';
import type { BenchContext } from '../scenario.ts';
import { inLanes, timed } from './pace.ts';
import type { Driver, Environment, Peer, PortSettings, StartedServer } from './peer.ts';
import { missingOnPath, onPath, type PeersDir } from './peers-dir.ts';
import { startServers, versionOf } from './servers.ts';

const READY_MS_MAX = 20_000;
/** Commands in flight on one connection. The library sends those of one event-loop tick together. */
const COMMANDS_IN_FLIGHT = 1_000;
const READ_RECORDS = 5_000;
const DURABILITY = { always: 'flushed', everysec: 'flushed once a second' } as const;

export const redis: Peer = {
  name: 'redis',
  missing: async (tools) => [...missingRedis(), ...tools.missingPackages(['redis'])],
  async start(context, tools, dir) {
    const { settings, ...server } = await startRedis(context, dir, 'always');
    return {
      ...server,
      clients: [{ label: `node-redis ${tools.packageVersion('redis')}`, driver: 'redis', settings }],
    };
  },
};

export function missingRedis(): string[] {
  return missingOnPath('redis-server', 'a package of the system, such as Debian redis-server');
}

export async function startRedis(
  context: BenchContext,
  dir: string,
  appendfsync: keyof typeof DURABILITY,
  env: Environment = {},
): Promise<StartedServer> {
  const [port] = (await freePorts(1)) as [number];
  const program = onPath('redis-server')!;
  const server = new ProcessGroup(context.cleanup, {
    name: 'redis',
    program,
    cwd: dir,
    env,
    args: [
      ...['--port', String(port), '--bind', '127.0.0.1', '--dir', dir, '--save', '', '--daemonize', 'no'],
      ...['--appendonly', 'yes', '--appendfsync', appendfsync],
    ],
  });
  const { look } = await startServers(context, [server], {
    isReady: () => () => listens(port),
    timeoutMs: READY_MS_MAX,
  });
  const version = await versionOf(context, program);
  return {
    label: `Redis ${version}, one process, appendfsync ${appendfsync}: ${DURABILITY[appendfsync]}, not replicated`,
    settings: { port },
    look,
  };
}

// The types of the library that are used here.
interface Client {
  on(event: 'error', listener: (error: Error) => void): void;
  connect(): Promise<unknown>;
  destroy(): void;
  sendCommand<T>(args: readonly (string | Buffer)[]): Promise<T>;
}
interface Library {
  createClient(options: object): Client;
}

/** An id and its fields, in the format of XRANGE. */
type Entry = readonly [string, readonly string[]];

export async function openRedis({ port }: PortSettings, tools: PeersDir): Promise<Driver> {
  const { createClient } = await tools.load<Library>('redis');
  const open = async (): Promise<Client> => {
    const client = createClient({ socket: { host: '127.0.0.1', port } });
    // Each failed command reports its own error.
    client.on('error', () => undefined);
    await client.connect();
    return client;
  };
  const own = await open();
  const append = (client: Client, topic: string, value: Buffer): Promise<unknown> =>
    client.sendCommand(['XADD', topic, '*', 'v', value]);
  return {
    // A stream is created by its first entry.
    createTopic: async () => undefined,
    async deleteTopic(topic) {
      await own.sendCommand(['UNLINK', topic]);
    },
    async sender(topic) {
      const client = await open();
      return { send: (value) => append(client, topic, Buffer.from(value)), close: async () => client.destroy() };
    },
    produce(topic, { values, seconds }) {
      const buffers = values.map((value) => Buffer.from(value));
      return inLanes(COMMANDS_IN_FLIGHT, seconds, async (n) => {
        await append(own, topic, buffers[n % buffers.length]!);
        return 1;
      });
    },
    consume: (topic, records) =>
      timed(async () => {
        let read = 0;
        let after = '-';
        while (read < records) {
          const args = ['XRANGE', topic, after, '+', 'COUNT', String(READ_RECORDS)];
          const entries = await own.sendCommand<readonly Entry[]>(args);
          if (entries.length === 0) throw new Error(`${topic} gave ${read} of ${records} records`);
          read += entries.length;
          // '(' excludes the given id.
          after = `(${entries.at(-1)![0]}`;
        }
        return read;
      }),
    close: async () => own.destroy(),
  };
}
