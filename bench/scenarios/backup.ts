/**
 * Measures a full backup and an increment with 1% new data, at two sizes of the log. Each is a run of
 * `logdrive snapshot save` into a folder, so its memory is that of a process of its own.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { BenchCluster, durabilityOf } from '../bench-cluster.ts';
import { builtEntry } from '../bench-node.ts';
import { connectTo, openProducer, produceAll, VALUES } from '../load.ts';
import { makeValues } from '../payload.ts';
import { type Figure, figureOf } from '../result.ts';
import { type BenchContext, defineScenario, type Scenario } from '../scenario.ts';

const GB = 1e9;
const TOPIC = 'backup';
const RECORD_BYTES = 1_000;
const NEW_SHARE = 0.01;
/** Makes a process print its peak resident memory in KiB at its exit. */
const REPORT_PEAK = `data:text/javascript,process.on('exit', () => console.error('peak', process.resourceUsage().maxRSS))`;

interface Run {
  readonly bytes: number;
  readonly seconds: number;
  readonly peakBytes: number;
}

export const backup: Scenario = defineScenario({
  name: 'backup',
  description: 'A full backup and an increment with 1% new data: bytes, time and peak memory.',
  options: {
    gigabytes: { default: 2, least: 0.004, description: 'size of the log, in GB; a quarter of it is measured first' },
    repeats: { default: 3, least: 1, description: 'pairs of backups for each size' },
  },
  async run(context, { gigabytes, repeats }) {
    const cluster = await BenchCluster.start(context, { nodes: 1 });
    await cluster.createTopic(TOPIC);
    const values = makeValues(VALUES, RECORD_BYTES);
    const producer = await openProducer(await connectTo(context, cluster), { topic: TOPIC, values });
    const folder = join(context.dir, 'repository/');
    const save = (): Promise<Run> => saveTo(context, folder, cluster.nodes[0]!.address);
    const figures: Figure[] = [];
    let records = 0;
    const append = async (count: number): Promise<void> => {
      await produceAll(producer, values, count);
      records += count;
    };
    for (const size of [gigabytes / 4, gigabytes]) {
      await append(Math.max(1, Math.ceil((size * GB) / RECORD_BYTES) - records));
      const pairs: (readonly [full: Run, increment: Run])[] = [];
      for (let repeat = 1; repeat <= repeats; repeat++) {
        const full = await save();
        await append(Math.ceil(records * NEW_SHARE));
        const increment = await save();
        pairs.push([full, increment]);
        await rm(folder, { recursive: true });
        context.log(
          `${size} GB, repeat ${repeat}: ${full.seconds.toFixed(2)} s, then ${increment.seconds.toFixed(2)} s`,
        );
      }
      const add = (name: string, unit: string, of: (full: Run, increment: Run) => number, target?: number): void => {
        const spec = { name: `${size} GB, ${name}`, unit, better: 'lower' } as const;
        const samples = pairs.map((pair) => of(...pair));
        figures.push(figureOf({ ...spec, ...(target !== undefined && size === gigabytes && { target }) }, samples));
      };
      add('full backup', 's', (full) => full.seconds);
      add('increment', 's', (_, increment) => increment.seconds);
      add('time of the increment', '%', (full, increment) => (100 * increment.seconds) / full.seconds, 10);
      add('bytes of the increment', '%', (full, increment) => (100 * increment.bytes) / full.bytes, 2);
      add('peak memory of the full backup', 'MB', (full) => full.peakBytes / 1e6);
      add('peak memory of the increment', 'MB', (_, increment) => increment.peakBytes / 1e6);
    }
    return {
      durability: durabilityOf(1, context.machine.fileSystem),
      figures,
      notes: [
        'The times include the start of the command, which `--every` saves. The folder is on the disk of the node.',
      ],
    };
  },
});

async function saveTo({ cleanup }: BenchContext, folder: string, address: string): Promise<Run> {
  const words = ['snapshot', 'save', folder, '-s', address, '--output', 'json'];
  const startMs = performance.now();
  const child = spawn(process.execPath, ['--import', REPORT_PEAK, builtEntry(), ...words]);
  cleanup.defer('the backup', () => void child.kill('SIGKILL'));
  const [stdout, stderr, [code]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'exit')]);
  if (code !== 0) throw new Error(`the backup failed: ${stderr}`);
  const { bytes } = JSON.parse(stdout) as { readonly bytes: number };
  const peakBytes = 1024 * Number(/^peak (\d+)$/m.exec(stderr)![1]);
  return { bytes, seconds: (performance.now() - startMs) / 1_000, peakBytes };
}
