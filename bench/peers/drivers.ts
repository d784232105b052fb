/** Opens a driver by name. Each module is only loaded when it is used, so that a process contains one library. */
import type { Driver, DriverName } from './peer.ts';
import type { PeersDir } from './peers-dir.ts';

type Open = (settings: never, tools: PeersDir) => Promise<Driver>;

const OPENERS: { readonly [K in DriverName]: () => Promise<Open> } = {
  logdrive: async () => (await import('./logdrive.ts')).openLogdrive,
  nats: async () => (await import('./nats-client.ts')).openNats,
  kafkajs: async () => (await import('./kafkajs.ts')).openKafkajs,
  platformatic: async () => (await import('./platformatic.ts')).openPlatformatic,
  redis: async () => (await import('./redis.ts')).openRedis,
  bullmq: async () => (await import('./bullmq.ts')).openBullmq,
  'pg-boss': async () => (await import('./pg-boss.ts')).openPgBoss,
};

export async function openDriver(name: DriverName, settings: unknown, tools: PeersDir): Promise<Driver> {
  const open = await OPENERS[name]();
  return open(settings as never, tools);
}
