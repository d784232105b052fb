/**
 * Compares what thousands of WebSocket readers at the tail cost one server. Records are published one at a time, so
 * that no system can batch them. All systems run at the same time, and take turns.
 */
import { resolve } from 'node:path';
import { durabilityOf } from '../bench-cluster.ts';
import { PEER_TEXTS } from '../peers/index.ts';
import { natsPeer } from '../peers/nats.ts';
import { PeersDir } from '../peers/peers-dir.ts';
import { ratioOf } from '../peers/ratios.ts';
import { type Publish, type Server, startBroadcast, startLogdrive, startNats, startReaders } from '../readers/sides.ts';
import { type Figure, figureOf, type Ratio } from '../result.ts';
import { defineScenario, nameOfRepeat, type Scenario } from '../scenario.ts';
import { median } from '../statistics.ts';
import { turns } from '../turns.ts';

const TARGET_RATIO = 1.5;

interface Side {
  readonly server: Server;
  readonly publish: Publish;
  /** The resident memory of the server before the first reader. */
  readonly idleBytes: number;
  /** The CPU time per delivery in each repeat. */
  readonly cpuMicros: number[];
  /** The median time to the last reader in each repeat. */
  readonly lastReaderMs: number[];
}

export const readers: Scenario = defineScenario({
  name: 'readers',
  description: 'Single records to many WebSocket readers, beside a bare broadcast and NATS.',
  options: {
    readers: { default: 5_000, least: 1, description: 'readers of each system, each with its own connection' },
    size: { default: 200, least: 4, description: 'bytes of a record' },
    records: { default: 10, least: 1, description: 'minimum number of records in a repeat' },
    seconds: { default: 0, least: 0, description: 'minimum duration of a repeat' },
    repeats: { default: 4, least: 1, description: 'repeats, after one that is not counted' },
  },
  texts: { 'peers-dir': PEER_TEXTS['peers-dir'] },
  async run(context, { readers, size, records, seconds, repeats }, texts) {
    const tools = new PeersDir(resolve(texts['peers-dir']!));
    const missing = await natsPeer('nats', 'default').missing(tools);
    const notes = missing.map((each) => `NATS is skipped; missing: ${each}.`);
    const servers = [await startLogdrive(context, readers), await startBroadcast(context)];
    if (missing.length === 0) {
      servers.push(await startNats(context, tools, 'nats'), await startNats(context, tools, 'jetstream'));
    }
    const sides: Side[] = [];
    for (const server of servers) {
      const idleBytes = (await server.sample()).rssBytes;
      const publish = await startReaders(context, server, { peersDir: tools.path, readers, size });
      context.log(`${readers} readers of ${server.label} are at the tail`);
      sides.push({ server, publish, idleBytes, cpuMicros: [], lastReaderMs: [] });
    }
    for (const { side, repeat, isCounted } of turns(sides, repeats)) {
      const { server, publish, cpuMicros, lastReaderMs } = side;
      const before = await server.sample();
      const times = await publish({ records, seconds });
      const micros = (1e6 * ((await server.sample()).cpuSeconds - before.cpuSeconds)) / (times.length * readers);
      context.log(
        `${nameOfRepeat(repeat)}, ${server.label}: ${times.length} records, ${micros.toFixed(1)} µs per delivery`,
      );
      if (!isCounted) continue;
      cpuMicros.push(micros);
      lastReaderMs.push(median(times));
    }
    const figures = (await Promise.all(sides.map((side) => figuresOf(side, readers)))).flat();
    const ratios = sides.slice(1).flatMap((other) => ratiosOf(sides[0]!, other));
    notes.push('The readers of a system share one process, whose client library adds to the time to the last reader.');
    return { durability: durabilityOf(1, context.machine.fileSystem), figures, ratios, notes };
  },
});

function ratiosOf(own: Side, { server, cpuMicros, lastReaderMs }: Side): Ratio[] {
  const { label, system, peer, client } = server;
  const time = { name: `time to the last reader, beside ${label}`, unit: 'ms', better: 'lower' } as const;
  const cpu = {
    name: `CPU time per delivery, beside ${label}`,
    unit: 'µs',
    better: 'lower',
    ...(system === 'ws' && { target: TARGET_RATIO }),
  } as const;
  const ratios = [ratioOf({ spec: time, peer, client, logdrive: own.lastReaderMs, theirs: lastReaderMs })];
  // A small load can take less CPU time than the kernel reports.
  if (cpuMicros.includes(0)) return ratios;
  return [...ratios, ratioOf({ spec: cpu, peer, client, logdrive: own.cpuMicros, theirs: cpuMicros })];
}

async function figuresOf({ server, idleBytes, cpuMicros, lastReaderMs }: Side, readers: number): Promise<Figure[]> {
  const kilobytes = ((await server.sample()).rssBytesPeak - idleBytes) / readers / 1_000;
  return [
    figureOf({ name: `${server.label}: CPU time per delivery`, unit: 'µs', better: 'lower' }, cpuMicros),
    figureOf({ name: `${server.label}: time to the last reader`, unit: 'ms', better: 'lower' }, lastReaderMs),
    figureOf({ name: `${server.label}: peak memory per reader`, unit: 'KB', better: 'lower' }, [kilobytes]),
  ];
}
