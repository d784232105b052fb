/**
 * Compares how fast consumer groups react: a consumer joins, and is then killed with SIGKILL. logdrive and Kafka with
 * its JavaScript libraries run at the same time, with equal sessions, and are measured in turn.
 */
import { mkdir } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { ClientProcess } from '../peers/client-process.ts';
import { PEER_TEXTS } from '../peers/index.ts';
import { kafka, KAFKA_SESSION_MS as SESSION_MS } from '../peers/kafka.ts';
import { startLogdrive } from '../peers/logdrive.ts';
import type { ClientSpec, RunningPeer } from '../peers/peer.ts';
import { PeersDir } from '../peers/peers-dir.ts';
import { ratioOf } from '../peers/ratios.ts';
import { type Takeover, TakeoverGroup } from '../peers/takeover.ts';
import { type Figure, figureOf } from '../result.ts';
import { type BenchContext, defineScenario, nameOfRepeat, type Scenario } from '../scenario.ts';

const FIGURES: readonly { readonly name: string; readonly of: keyof Takeover }[] = [
  { name: 'a consumer is killed: until its partitions are read', of: 'killedMs' },
  { name: 'a consumer joins: until its partitions are read', of: 'joinedMs' },
  { name: 'a consumer joins: longest pause of a partition', of: 'pausedMs' },
];
/** The target is that logdrive is faster. */
const TARGET_RATIO = 1;

interface Side {
  readonly system: RunningPeer;
  readonly spec: ClientSpec;
  readonly group: TakeoverGroup;
  readonly samples: Takeover[];
}

export const takeover: Scenario = defineScenario({
  name: 'takeover',
  description: 'Consumer groups of logdrive and Kafka: a consumer joins, and is killed.',
  options: {
    repeats: { default: 5, least: 1, description: 'repeats, after one that is not counted' },
  },
  texts: { 'peers-dir': PEER_TEXTS['peers-dir'] },
  async run(context, { repeats }, texts) {
    const tools = new PeersDir(resolve(texts['peers-dir']!));
    const missing = await kafka.missing(tools);
    const notes = missing.map((each) => `Kafka is skipped; missing: ${each}.`);
    const dirs = ['logdrive', 'kafka'].map((name) => join(context.dir, name));
    for (const dir of dirs) await mkdir(dir);
    const systems = [await startLogdrive(context, dirs[0]!)];
    if (missing.length === 0) systems.push(await kafka.start(context, tools, dirs[1]!));
    const sides: Side[] = [];
    for (const system of systems) sides.push(...(await sidesOf(context, tools, system)));
    for (let repeat = 0; repeat <= repeats; repeat++) {
      for (const { spec, group, samples } of sides) {
        const taken = await group.measure();
        const times = FIGURES.map(({ name, of }) => `${name} ${taken[of]} ms`);
        context.log(`${nameOfRepeat(repeat)}, ${spec.label}: ${times.join('; ')}`);
        if (repeat > 0) samples.push(taken);
      }
    }
    const [ours, ...theirs] = sides;
    return {
      durability: 'as each system says',
      figures: sides.flatMap(figuresOf),
      ...(theirs.length > 0 && { ratios: theirs.flatMap((side) => ratiosOf(ours!, side)) }),
      notes: [
        ...notes,
        `Sessions last ${SESSION_MS / 1_000} s, the least that Kafka allows by default, and consumers save their positions once a second.`,
        'Four consumers read 12 partitions, and each is a process.',
      ],
    };
  },
});

async function sidesOf({ cleanup }: BenchContext, tools: PeersDir, system: RunningPeer): Promise<readonly Side[]> {
  const clients = system.groupClients!;
  const producer = new ClientProcess(cleanup, `producer of ${system.label}`);
  const { driver, settings } = clients[0]!;
  await producer.call('open', { driver, settings, peersDir: tools.path });
  const sides: Side[] = [];
  for (const [at, spec] of clients.entries()) {
    const group = new TakeoverGroup({ cleanup, tools, spec, producer, topic: `takeover-${at}`, sessionMs: SESSION_MS });
    await group.open();
    sides.push({ system, spec, group, samples: [] });
  }
  return sides;
}

function figuresOf({ system, spec, samples }: Side): readonly Figure[] {
  return FIGURES.map(({ name, of }) =>
    figureOf(
      { name: `${name}: ${system.label}; ${spec.label}`, unit: 'ms', better: 'lower' },
      samples.map((taken) => taken[of]),
    ),
  );
}

function ratiosOf(ours: Side, { system, spec, samples }: Side): readonly ReturnType<typeof ratioOf>[] {
  return FIGURES.map(({ name, of }) =>
    ratioOf({
      spec: { name, unit: 'ms', better: 'lower', target: TARGET_RATIO },
      peer: system.label,
      client: spec.label,
      logdrive: ours.samples.map((taken) => taken[of]),
      theirs: samples.map((taken) => taken[of]),
    }),
  );
}
