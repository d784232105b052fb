/**
 * Measures logdrive and one other system side by side. All clients get each kind of work in turn, in alternating order,
 * and the samples are kept in pairs. If a kind of work fails for a client, it is skipped, and the others continue.
 */
import { setTimeout as delay } from 'node:timers/promises';
import { useOf } from '../bench-cluster.ts';
import { type Figure, figureOf, type ProcessUse, type Ratio } from '../result.ts';
import type { BenchContext } from '../scenario.ts';
import { turns } from '../turns.ts';
import { ClientProcess } from './client-process.ts';
import { JOB_WORKS } from './job-rounds.ts';
import type { ClientSpec, NamedSample, RatioName, RunningPeer } from './peer.ts';
import type { PeersDir } from './peers-dir.ts';
import { ratioOf } from './ratios.ts';
import { type Contestant, type Numbers, specOf, spreadOver, WORKS, type Work } from './rounds.ts';

const FAILOVER = { loops: 16, size: 100, settleMs: 500, watchMs: 2_000, timeoutMs: 60_000 };
const LEADER_MS_MAX = 30_000;
const POLL_MS = 100;
const FEW_PARTITIONS = 100;

/** The names for --loads. */
export const LOADS: readonly string[] = [
  ...[...WORKS, ...JOB_WORKS].map(({ name }) => name),
  ...['failover', 'few-partitions', 'partitions'],
];

export interface PairingOptions {
  readonly loads: readonly string[];
  /** Rounds of each load that are not counted. */
  readonly warmUps: number;
  readonly seconds: number;
  readonly repeats: number;
  readonly connections: number;
  readonly kills: number;
  /** Jobs in the warm-up of each job load. */
  readonly warm: number;
  /** Above 0, only the load on many partitions is measured. */
  readonly partitions: number;
}

export class Pairing {
  /** Failures, as sentences. */
  readonly failures: string[] = [];
  /** Resources of servers and clients on both sides during all loads but the failover. */
  processes: readonly ProcessUse[] = [];
  /** The sum of the peak resident memory of each side's servers, after all loads but the failover. */
  peakBytes: { readonly ours: number; readonly theirs: number } = { ours: Number.NaN, theirs: Number.NaN };
  readonly #context: BenchContext;
  readonly #ours: Contestant;
  readonly #theirs: readonly Contestant[];

  private constructor(context: BenchContext, ours: Contestant, theirs: readonly Contestant[]) {
    this.#context = context;
    this.#ours = ours;
    this.#theirs = theirs;
  }

  /** @param theirs Undefined: logdrive is measured alone. */
  static async open(context: BenchContext, tools: PeersDir, ours: RunningPeer, theirs?: RunningPeer): Promise<Pairing> {
    // Each client runs in its own process, with its own warm-up and garbage collection.
    const enter = async (system: RunningPeer, spec: ClientSpec, id: string): Promise<Contestant> => {
      const process = new ClientProcess(context.cleanup, `${spec.driver} (${spec.label})`);
      const { driver, settings } = spec;
      const offer = await process.call('open', { driver, settings, peersDir: tools.path });
      return { system, spec, process, offer, id, samples: new Map(), failed: new Set() };
    };
    const us = await enter(ours, ours.clients[0]!, 'us');
    const them: Contestant[] = [];
    if (theirs === undefined) return new Pairing(context, us, them);
    for (const [at, spec] of theirs.clients.entries()) them.push(await enter(theirs, spec, `them${at}`));
    return new Pairing(context, us, them);
  }

  async run(options: PairingOptions): Promise<void> {
    const { partitions, kills, loads } = options;
    const before = await this.#look();
    for (const work of worksFor(partitions)) {
      if (loads.includes(work.name)) await this.#rounds(work, options);
    }
    const after = await this.#look();
    this.processes = after.map(({ name, sample }, at) => useOf(name, before[at]!.sample, sample));
    this.peakBytes = { ours: await peakOf(this.#ours), theirs: await peakOf(this.#theirs[0]) };
    const opponents = this.#theirs.filter(canFailOver).slice(0, 1);
    if (this.#lacks(opponents) || !canFailOver(this.#ours) || partitions > 0 || !loads.includes('failover')) return;
    for (const contestant of [this.#ours, ...opponents]) {
      await this.#attempt(contestant, { name: 'failover' }, async () => {
        await this.#failovers(contestant, kills);
        return {};
      });
    }
  }

  /** The figures of logdrive and of each client of the other system. */
  figures(): Figure[] {
    return [this.#ours, ...this.#theirs].flatMap(({ system, spec, samples }) =>
      [...samples].map(([name, values]) =>
        figureOf({ name: `${name}: ${system.label}; ${spec.label}${this.#beside(system)}`, ...specOf(name) }, values),
      ),
    );
  }

  ratios(): Ratio[] {
    return this.#theirs.flatMap(({ system, spec, samples }) =>
      [...samples].flatMap(([name, theirs]) => {
        const logdrive = this.#ours.samples.get(name);
        // If a repeat failed on one side, the pair is removed.
        if (logdrive?.length !== theirs.length) return [];
        const target = spec.targets?.[name];
        const figure = { name, ...specOf(name), ...(target !== undefined && { target }) };
        return [ratioOf({ spec: figure, peer: system.label, client: spec.label, logdrive, theirs })];
      }),
    );
  }

  async #rounds(work: Work, { seconds, repeats, connections, warm, warmUps }: PairingOptions): Promise<void> {
    const opponents = this.#theirs.filter(({ offer }) => work.offers(offer));
    if (this.#lacks(opponents)) return;
    const sides = [this.#ours, ...opponents];
    for (const side of sides) {
      const cold = await this.#attempt(side, work, async () => (await work.warm?.(side, warm)) ?? {});
      // Only the first client of a system finds its servers cold.
      if (side === this.#ours || side === opponents[0]) keep(side, cold);
    }
    const hasFailed = ({ failed }: Contestant): boolean => failed.has(work.name);
    for (const { side, repeat, isCounted } of turns(sides, repeats, warmUps)) {
      if (hasFailed(side) || this.#lacks(opponents.filter((each) => !hasFailed(each)))) continue;
      const numbers = await this.#attempt(side, work, () => work.measure(side, { repeat, seconds, connections }));
      if (isCounted) keep(side, numbers);
    }
  }

  /** Whether a load is pointless, because the other system has no client for it. */
  #lacks(opponents: readonly Contestant[]): boolean {
    return this.#theirs.length > 0 && opponents.length === 0;
  }

  async #look(): Promise<readonly NamedSample[]> {
    const contestants = [this.#ours, ...this.#theirs];
    const ours = (await this.#ours.system.look()).map((each) => ({ ...each, name: `logdrive ${each.name}` }));
    const theirs = (await this.#theirs[0]?.system.look()) ?? [];
    return [...ours, ...theirs, ...(await Promise.all(contestants.map(({ process }) => process.look())))];
  }

  /** logdrive is measured again with each system, so its figures contain the name of the system. */
  #beside(system: RunningPeer): string {
    const [other] = this.#theirs;
    return system === this.#ours.system && other !== undefined ? `, beside ${other.system.label}` : '';
  }

  async #attempt(contestant: Contestant, work: Pick<Work, 'name'>, measure: () => Promise<Numbers>): Promise<Numbers> {
    const label = `${contestant.system.label}; ${contestant.spec.label}`;
    try {
      const numbers = await measure();
      const shown = entriesOf(numbers).map(([name, value]) => `${name} ${value.toFixed(value < 100 ? 2 : 0)}`);
      if (shown.length > 0) this.#context.log(`${label}: ${shown.join(', ')}`);
      return numbers;
    } catch (error) {
      // Without logdrive there is nothing to compare, so the error is thrown.
      if (contestant === this.#ours) throw error;
      contestant.failed.add(work.name);
      const description = `${work.name} FAILED for ${label}: ${(error as Error).message.split('\n')[0]}`;
      this.#context.log(description);
      this.failures.push(description);
      return {};
    }
  }

  async #failovers({ system, process, samples }: Contestant, kills: number): Promise<void> {
    if (kills === 0) return;
    const topic = 'failover';
    const gaps: number[] = [];
    await process.call('createTopic', { topic });
    await process.call('startLoad', { topic, size: FAILOVER.size, loops: FAILOVER.loops });
    for (let kill = 0; kill < kills; kill++) {
      await delay(FAILOVER.settleMs);
      const leader = await leaderOf(process, topic);
      const { watchMs, timeoutMs } = FAILOVER;
      const measured = process.call('gap', { watchMs, timeoutMs });
      // If this is rejected before the kill has completed, the error is thrown when it is awaited.
      measured.catch(() => undefined);
      await system.killNode!(leader);
      gaps.push(await measured);
      await system.restartNode!(leader);
      this.#context.log(`${system.label}: failover gap ${gaps.at(-1)!.toFixed(0)} ms`);
    }
    await process.call('stopLoad', {});
    samples.set('failover gap', gaps);
  }
}

function worksFor(partitions: number): readonly Work[] {
  if (partitions === 0) return [...WORKS, ...JOB_WORKS];
  // The larger set is created after the smaller one was measured, because idle partitions cost CPU time too.
  const few = partitions > FEW_PARTITIONS ? [spreadOver('few-partitions', FEW_PARTITIONS)] : [];
  return [...few, spreadOver('partitions', partitions)];
}

async function peakOf(contestant: Contestant | undefined): Promise<number> {
  const servers = (await contestant?.system.look()) ?? [];
  return servers.reduce((sum, { sample }) => sum + sample.rssBytesPeak, 0);
}

function canFailOver({ system, offer }: Contestant): boolean {
  return system.killNode !== undefined && system.restartNode !== undefined && !!offer.leader && !!offer.sender;
}

function entriesOf(numbers: Numbers): [RatioName, number][] {
  return Object.entries(numbers) as [RatioName, number][];
}

function keep({ samples }: Contestant, numbers: Numbers): void {
  for (const [name, value] of entriesOf(numbers)) {
    samples.set(name, [...(samples.get(name) ?? []), value]);
  }
}

async function leaderOf(process: ClientProcess, topic: string): Promise<number> {
  const deadlineMs = performance.now() + LEADER_MS_MAX;
  for (;;) {
    const leader = await process.call('leader', { topic });
    if (leader !== null) return leader;
    if (performance.now() > deadlineMs) throw new Error(`no leader of ${topic} within ${LEADER_MS_MAX} ms`);
    await delay(POLL_MS);
  }
}
