/**
 * Compares logdrive's Kafka listener with Kafka under the same programs. Each system has three nodes. They start one
 * after the other, and then take turns, so that a slow phase of the machine affects both.
 */
import { writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { durabilityOf } from '../bench-cluster.ts';
import { eventLines } from '../kafka/events.ts';
import { javaLoad } from '../kafka/java-load.ts';
import { compileLoad, type LibrdkafkaLoad, missingLibrdkafka } from '../kafka/librdkafka-load.ts';
import { LOADS, memory, type Sample } from '../kafka/loads.ts';
import { FETCH_CODECS, NODES, type System, startKafka, startLogdrive } from '../kafka/systems.ts';
import { PEER_TEXTS } from '../peers/index.ts';
import { kafka as kafkaPeer } from '../peers/kafka.ts';
import { PeersDir } from '../peers/peers-dir.ts';
import { ratioOf } from '../peers/ratios.ts';
import { type Figure, figureOf, type Ratio } from '../result.ts';
import { defineScenario, type Scenario } from '../scenario.ts';
import { turns } from '../turns.ts';

/** Kafka removes the files of a deleted topic after a second. */
const DELETION_MS = 1_500;
const LOAD_NAMES = Object.keys(LOADS).join(',');

interface Side {
  readonly system: System;
  /** The figures of each counted round. */
  readonly rounds: Sample[][];
}

interface Comparison {
  readonly peer: string;
  readonly client: string;
  /** The ratios divide the first side by the second. */
  readonly sides: readonly Side[];
}

export const kafka: Scenario = defineScenario({
  name: 'kafka',
  description: "Kafka's clients on logdrive and on Kafka: rates, bytes, start and memory.",
  options: {
    seconds: { default: 5, least: 0.1, description: 'minimum duration of producing, and of consuming, per round' },
    warmups: { default: 5, least: 0, description: 'rounds of each load that are not counted' },
    'warm-kafka': { default: 0, least: 0, description: 'seconds for which Kafka alone runs the loads first' },
    repeats: { default: 5, least: 1, description: 'rounds that are counted' },
    compare: { default: 1, least: 0, description: '0: run the loads on logdrive alone' },
  },
  texts: {
    'peers-dir': PEER_TEXTS['peers-dir'],
    loads: { default: LOAD_NAMES, description: 'the loads to run, separated by commas', check: checkLoads },
    'fetch-codecs': { default: FETCH_CODECS, description: "logdrive's kafka.fetchCodecs, or `default`" },
  },
  async run(context, { seconds, warmups, repeats, compare, 'warm-kafka': warmSeconds }, texts) {
    const names = texts.loads!.split(',');
    const needsKafka = compare > 0 && names.some((name) => !LOADS[name]!.comparesPorts);
    const needsJars = needsKafka || names.some((name) => LOADS[name]!.client === 'java');
    const tools = new PeersDir(resolve(texts['peers-dir']!));
    const durability = durabilityOf(NODES, context.machine.fileSystem);
    const missing = [...missingLibrdkafka(), ...(needsJars ? await kafkaPeer.missing(tools) : [])];
    if (missing.length > 0) return { durability, figures: [], notes: [`Skipped; missing: ${missing.join('; ')}.`] };

    const eventsPath = join(context.dir, 'events.tsv');
    await writeFile(eventsPath, eventLines());
    const librdkafka = await compileLoad(context, eventsPath);
    const clients = { librdkafka, java: javaLoad(context, tools, eventsPath) };
    const peer = `Kafka ${tools.jarVersion('kafka_2.13')}, R${NODES}, acks=all, not flushed`;
    const [ordinary, shared] = await startLogdrive(context, texts['fetch-codecs']!);
    const started = [await firstRecord(librdkafka, ordinary)];
    const comparisons: Comparison[] = [];
    if (needsKafka) {
      started.push(await firstRecord(librdkafka, await startKafka(context, tools)));
      comparisons.push({ peer, client: librdkafka.label, sides: started });
    }

    let topics = 0;
    const runRound = async (name: string, system: System, isCounted: boolean): Promise<Sample[]> => {
      const { partitions, run } = LOADS[name]!;
      const target = { ports: system.ports, topic: `${name}-${++topics}` };
      const beganAtMs = Date.now();
      await librdkafka.createTopic(target, partitions);
      const samples = await run({ ...clients, ...target, system, beganAtMs, seconds, isCounted });
      const values = samples.map(([{ unit }, value]) => `${value.toFixed(1)} ${unit}`);
      context.log(`${name}, ${isCounted ? 'counted' : 'warm-up'}, ${system.name}: ${values.join(', ')}`);
      // Otherwise the kernel would write Kafka's records to the disk during a later round.
      await librdkafka.deleteTopic(target);
      await delay(DELETION_MS);
      return samples;
    };

    const warmAtMs = performance.now() + 1_000 * warmSeconds;
    for (let at = 0; needsKafka && performance.now() < warmAtMs; at++) {
      await runRound(names[at % names.length]!, started[1]!.system, false);
    }
    for (const name of names) {
      const { client, comparesPorts } = LOADS[name]!;
      const systems = comparesPorts ? [shared, ordinary] : started.map(({ system }) => system);
      const sides = systems.map((system): Side => ({ system, rounds: [] }));
      for (const { side, isCounted } of turns(sides, repeats, warmups)) {
        const samples = await runRound(name, side.system, isCounted);
        if (isCounted) side.rounds.push(samples);
      }
      comparisons.push({ peer: comparesPorts ? 'the ordinary port' : peer, client: clients[client].label, sides });
    }

    return {
      durability,
      figures: comparisons.flatMap(figuresOf),
      ratios: comparisons.flatMap(ratiosOf),
      notes: [
        'Each round has a new topic, an idempotent producer, and one consumer. Stored bytes are those of one replica.',
        'The loads with transactions have no consumer, and their producer runs one transaction at a time.',
        `logdrive has kafka.fetchCodecs=${texts['fetch-codecs']}.`,
        "The start is measured once. It includes the client's own waits, but not the formatting of Kafka's directories.",
        'Memory is the resident memory of three nodes. Kafka has the JVM options of its start script: a heap of 1 GiB.',
      ],
    };
  },
});

function checkLoads(text: string): void {
  if (!text.split(',').every((name) => name in LOADS)) throw new Error(`--loads takes some of ${LOAD_NAMES}`);
}

async function firstRecord(load: LibrdkafkaLoad, system: System): Promise<Side> {
  const target = { ports: system.ports, topic: 'first' };
  await load.createTopic(target, NODES);
  await load.consume(target, (await load.produce(target, 0, 'bytes')).records);
  const start: Sample = [
    { name: 'start to the first consumed record', unit: 'ms', better: 'lower', target: 0.33 },
    performance.now() - system.startedAtMs,
  ];
  return { system, rounds: [[start, await memory('memory after the first record', system)]] };
}

function figuresOf({ sides }: Comparison): Figure[] {
  return sides[0]!.rounds[0]!.flatMap(([{ name, unit, better }], at) =>
    sides.map((side) => figureOf({ name: `${name}: ${side.system.name}`, unit, better }, valuesOf(side, at))),
  );
}

function ratiosOf({ peer, client, sides: [ours, theirs] }: Comparison): Ratio[] {
  if (theirs === undefined) return [];
  return ours!.rounds[0]!.map(([spec], at) =>
    ratioOf({ peer, client, spec, logdrive: valuesOf(ours!, at), theirs: valuesOf(theirs, at) }),
  );
}

function valuesOf({ rounds }: Side, figure: number): number[] {
  return rounds.map((samples) => samples[figure]![1]);
}
