/**
 * Compares what thousands of WebSocket readers at the tail cost one server. Records are published one at a time, so
 * that no system can batch them. All systems run at the same time, and take turns.
 */
import { resolve } from 'node:path';
import { durabilityOf } from '../bench-cluster.ts';
import { PEER_TEXTS } from '../peers/index.ts';
import { natsPeer } from '../peers/nats.ts';
import { PeersDir } from '../peers/peers-dir.ts';
import { versionOf } from '../peers/servers.ts';
import { type Publish, type Server, startBroadcast, startLogdrive, startNats, startReaders } from '../readers/sides.ts';
import { type Figure, figureOf } from '../result.ts';
import { defineScenario, nameOfRepeat, type Scenario } from '../scenario.ts';

const TARGET_RATIO = 1.5;

interface Side {
  readonly server: Server;
  readonly publish: Publish;
  /** The resident memory of the server before the first reader. */
  readonly idleBytes: number;
  /** The CPU time per delivery in each repeat. */
  readonly cpuMicros: number[];
  readonly lastReaderMs: number[];
}

export const readers: Scenario = defineScenario({
  name: 'readers',
  description: 'Single records to many WebSocket readers, beside a bare broadcast and NATS.',
  options: {
    readers: { default: 5_000, least: 1, description: 'readers of each system, each with its own connection' },
    size: { default: 200, least: 4, description: 'bytes of a record' },
    records: { default: 10, least: 1, description: 'records a repeat' },
    repeats: { default: 4, least: 1, description: 'repeats, after one that is not counted' },
  },
  texts: { 'peers-dir': PEER_TEXTS['peers-dir'] },
  async run(context, { readers, size, records, repeats }, texts) {
    const tools = new PeersDir(resolve(texts['peers-dir']!));
    const missing = await natsPeer('nats', 'default').missing(tools);
    const notes = missing.map((each) => `NATS is skipped; missing: ${each}.`);
    const servers = [await startLogdrive(context, readers), await startBroadcast(context)];
    if (missing.length === 0) {
      servers.push(await startNats(context, tools, 'nats'), await startNats(context, tools, 'jetstream'));
      const version = await versionOf(context, tools.program('nats-server'));
      notes.push(`NATS ${version} with nats.js ${tools.packageVersion('@nats-io/jetstream')}. It does not flush.`);
    }
    const sides: Side[] = [];
    for (const server of servers) {
      const idleBytes = (await server.sample()).rssBytes;
      const publish = await startReaders(context, server, { peersDir: tools.path, readers, size });
      context.log(`${readers} readers of ${server.label} are at the tail`);
      sides.push({ server, publish, idleBytes, cpuMicros: [], lastReaderMs: [] });
    }
    for (let repeat = 0; repeat <= repeats; repeat++) {
      for (const { server, publish, cpuMicros, lastReaderMs } of sides) {
        const before = await server.sample();
        const times = await publish(records);
        const micros = (1e6 * ((await server.sample()).cpuSeconds - before.cpuSeconds)) / (records * readers);
        context.log(`${nameOfRepeat(repeat)}, ${server.label}: ${micros.toFixed(1)} µs per delivery`);
        if (repeat === 0) continue;
        cpuMicros.push(micros);
        lastReaderMs.push(...times);
      }
    }
    const figures = (await Promise.all(sides.map((side) => figuresOf(side, readers)))).flat();
    const [own, bare] = sides as [Side, Side];
    // A small load can take less CPU time than the kernel reports.
    if (bare.cpuMicros.every((micros) => micros > 0)) {
      const ratios = own.cpuMicros.map((micros, at) => micros / bare.cpuMicros[at]!);
      figures.push(figureOf({ name: 'CPU time ÷ ws', unit: '', better: 'lower', target: TARGET_RATIO }, ratios));
    }
    notes.push('The readers of a system share one process, whose client library adds to the time to the last reader.');
    return { durability: durabilityOf(1, context.machine.fileSystem), figures, notes };
  },
});

async function figuresOf({ server, idleBytes, cpuMicros, lastReaderMs }: Side, readers: number): Promise<Figure[]> {
  const kilobytes = ((await server.sample()).rssBytesPeak - idleBytes) / readers / 1_000;
  return [
    figureOf({ name: `${server.label}: CPU time per delivery`, unit: 'µs', better: 'lower' }, cpuMicros),
    figureOf({ name: `${server.label}: time to the last reader`, unit: 'ms', better: 'lower' }, lastReaderMs),
    figureOf({ name: `${server.label}: peak memory per reader`, unit: 'KB', better: 'lower' }, [kilobytes]),
  ];
}
