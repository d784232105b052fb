/**
 * Compares logdrive with other systems. For each installed system, a new logdrive cluster and the other system run at
 * the same time, and get the same work in turn. Ratios are computed per pair of measurements. Systems that are not
 * installed are skipped; if one fails, the others continue.
 */
import { mkdir } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { durabilityOf } from '../bench-cluster.ts';
import { Cleanup, removeDir } from '../cleanup.ts';
import { chosenPeers, PEER_TEXTS } from '../peers/index.ts';
import { startLogdrive } from '../peers/logdrive.ts';
import { LOADS, Pairing, type PairingOptions } from '../peers/pairing.ts';
import type { Peer } from '../peers/peer.ts';
import { PeersDir } from '../peers/peers-dir.ts';
import { type Figure, figureOf, type ProcessUse, type Ratio } from '../result.ts';
import { type BenchContext, defineScenario, type Scenario } from '../scenario.ts';
import { WARM_UP_OPERATIONS } from '../warm-up.ts';

const NOTES = [
  'The name of each figure contains system, version, replicas and durability; logdrive flushes on a majority.',
  'Each client library runs in its own process, on the same processors as the servers.',
  'The resources of processes are totals over all loads, including warm-ups and the time in which they were idle.',
];

export const peers: Scenario = defineScenario({
  name: 'peers',
  description: 'BullMQ, pg-boss, Kafka, NATS and Redis: the same work in the same run, as ratios.',
  options: {
    seconds: { default: 1.5, least: 0.1, description: 'duration of each measurement in seconds' },
    repeats: { default: 3, least: 1, description: 'pairs of measurements' },
    'warm-ups': { default: 1, least: 1, description: 'pairs before those, which are not counted' },
    nodes: { default: 3, least: 1, description: 'nodes of logdrive' },
    connections: { default: 200, least: 1, description: 'number of connections with one record in flight each' },
    kills: { default: 2, least: 0, description: 'number of killed leaders on each side' },
    warm: { default: WARM_UP_OPERATIONS, least: 1, description: 'jobs in the warm-up of each job load' },
    compare: { default: 1, least: 0, description: '0: run the loads on logdrive alone' },
    partitions: {
      default: 0,
      least: 0,
      description: 'measure only one append in flight on each of 100 partitions, then on each of this many',
    },
  },
  texts: {
    ...PEER_TEXTS,
    loads: {
      default: 'all',
      description: `names, separated by commas: ${LOADS.join(',')}`,
      check: (text) => void chosenLoads(text),
    },
    client: { default: '', description: "measures only the other system's clients whose label contains this text" },
  },
  async run(context, options, texts) {
    const tools = new PeersDir(resolve(texts['peers-dir']!));
    const choice = {
      ...options,
      warmUps: options['warm-ups'],
      loads: chosenLoads(texts.loads!),
      client: texts.client!,
    };
    const durability = durabilityOf(options.nodes, context.machine.fileSystem);
    if (options.compare === 0) {
      const alone = await Pairing.open(context, tools, await startLogdrive(context, context.dir, options.nodes));
      await alone.run(choice);
      return { durability, figures: alone.figures(), processes: alone.processes };
    }
    const figures: Figure[] = [];
    const ratios: Ratio[] = [];
    const processes: ProcessUse[] = [];
    const notes = [...NOTES];
    const report = (line: string): void => {
      context.log(line);
      notes.push(`${line}.`);
    };
    for (const peer of chosenPeers(texts.only!)) {
      const missing = await peer.missing(tools);
      if (missing.length > 0) {
        report(`${peer.name} is skipped; missing: ${missing.join('; ')}`);
        continue;
      }
      try {
        const pairing = await compareWith(context, tools, peer, choice);
        figures.push(...pairing.figures(), ...memoryFigures(peer, pairing));
        ratios.push(...pairing.ratios());
        processes.push(...pairing.processes.map((use) => ({ ...use, name: `${peer.name}: ${use.name}` })));
        notes.push(...pairing.failures.map((failure) => `${failure}.`));
      } catch (error) {
        // After an interruption the failures are caused by the cleanup, and the result would be incomplete.
        if (context.cleanup.hasBegun) throw error;
        report(`${peer.name} FAILED: ${String(error)}`);
      }
    }
    return {
      durability: `as each figure says; logdrive: ${durability}`,
      figures,
      ratios,
      processes,
      notes,
    };
  },
});

function memoryFigures({ name }: Peer, { peakBytes }: Pairing): Figure[] {
  const figure = (side: string, bytes: number): Figure =>
    figureOf({ name: `peak memory of all servers: ${side}`, unit: 'MiB', better: 'lower' }, [bytes / 1024 ** 2]);
  return [figure(`logdrive, beside ${name}`, peakBytes.ours), figure(name, peakBytes.theirs)];
}

/** @throws RangeError for an unknown name. */
function chosenLoads(text: string): readonly string[] {
  if (text === 'all') return LOADS;
  const names = text.split(',').map((name) => name.trim());
  const unknown = names.find((name) => !LOADS.includes(name));
  if (unknown !== undefined)
    throw new RangeError(`--loads: unknown load "${unknown}"; known loads: ${LOADS.join(', ')}`);
  return names;
}

/** Everything that was started is stopped afterwards, so that the next pair has the machine for itself. */
async function compareWith(
  context: BenchContext,
  tools: PeersDir,
  peer: Peer,
  options: PairingOptions & { readonly nodes: number; readonly client: string },
): Promise<Pairing> {
  const cleanup = new Cleanup();
  context.cleanup.defer(peer.name, () => cleanup.run());
  const dir = join(context.dir, peer.name);
  cleanup.defer(dir, () => removeDir(dir));
  const [ourDir, theirDir] = [join(dir, 'logdrive'), join(dir, 'peer')];
  for (const each of [dir, ourDir, theirDir]) await mkdir(each);
  try {
    const own = { ...context, cleanup };
    const ours = await startLogdrive(own, ourDir, options.nodes);
    const theirs = await peer.start(own, tools, theirDir);
    const clients = theirs.clients.filter(({ label }) => label.includes(options.client));
    if (clients.length === 0) {
      throw new RangeError(
        `--client: "${options.client}" is in none of ${theirs.clients.map(({ label }) => label).join('; ')}`,
      );
    }
    const pairing = await Pairing.open(own, tools, ours, { ...theirs, clients });
    await pairing.run(options);
    return pairing;
  } finally {
    await cleanup.run();
  }
}
