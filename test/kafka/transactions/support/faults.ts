/** Kills and stalls nodes and applications while the pipelines get input. Each must make progress after each fault. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import { whilePaused } from '../../../processes/support/paused.ts';
import { amount } from '../../../support/amount.ts';
import type { ListenerCluster } from '../../support/listener-cluster.ts';
import { NO_MISTAKES, type Pipeline } from './pipeline.ts';
import type { LogdriveSite } from './sites.ts';

const ROUNDS = amount(1, 3);
const FEED_MS = 400;
/** Longer than the session of a classic member, and than an election. */
const STALL_MS = 8_000;

export const FAULTS = ['kills', 'stalls'] as const;

export async function expectExactResults(
  faults: (typeof FAULTS)[number],
  site: LogdriveSite,
  pipelines: readonly Pipeline[],
): Promise<void> {
  await whileFed(pipelines, () =>
    faults === 'kills' ? crashEverything(site.cluster, pipelines) : stallEverything(site, pipelines),
  );
  await expectNoMistakes(pipelines);
}

export async function whileFed(pipelines: readonly Pipeline[], work: () => Promise<void>): Promise<void> {
  await progress(pipelines);
  const timers = pipelines.map((pipeline) => setInterval(() => pipeline.feed(), FEED_MS));
  try {
    await progress(pipelines);
    await work();
  } finally {
    for (const timer of timers) clearInterval(timer);
  }
}

export async function crashApplications(pipelines: readonly Pipeline[]): Promise<void> {
  await Promise.all(pipelines.map((pipeline) => pipeline.crash()));
  await progress(pipelines);
}

/** Kills the applications, and then each node, so that every coordinator moves. The last fault kills both at once. */
async function crashEverything(cluster: ListenerCluster, pipelines: readonly Pipeline[]): Promise<void> {
  for (let round = 0; round < ROUNDS; round++) {
    await crashApplications(pipelines);
    for (const node of cluster.nodes) {
      if (node === cluster.nodes.at(-1)) await Promise.all([node.kill(), crashApplications(pipelines)]);
      else await node.kill();
      await progress(pipelines);
      await cluster.startNode(node);
      await progress(pipelines);
    }
  }
}

/** Stalls the applications, and then each node and its links, so that their requests arrive after their retries. */
async function stallEverything(site: LogdriveSite, pipelines: readonly Pipeline[]): Promise<void> {
  for (let round = 0; round < ROUNDS; round++) {
    await Promise.all(pipelines.map((pipeline) => pipeline.stall(STALL_MS)));
    await progress(pipelines);
    for (const node of site.cluster.nodes) {
      await whilePaused(node, () => sleep(STALL_MS));
      await progress(pipelines);
      await site.cutOff(node.id, STALL_MS);
      await progress(pipelines);
    }
  }
}

export async function expectNoMistakes(pipelines: readonly Pipeline[]): Promise<void> {
  const mistakes = await Promise.all(pipelines.map((pipeline) => pipeline.finish()));
  expect(mistakes).toEqual(pipelines.map(() => NO_MISTAKES));
}

async function progress(pipelines: readonly Pipeline[]): Promise<void> {
  await Promise.all(pipelines.map((pipeline) => pipeline.progress()));
}
