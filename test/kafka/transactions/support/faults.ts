/** Kills nodes and applications while the pipelines get input. Every pipeline must make progress after each fault. */
import { expect } from 'vitest';
import { amount } from '../../../support/amount.ts';
import type { ListenerCluster } from '../../support/listener-cluster.ts';
import { NO_MISTAKES, type Pipeline } from './pipeline.ts';

const ROUNDS = amount(1, 3);
const FEED_MS = 400;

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
export async function crashEverything(cluster: ListenerCluster, pipelines: readonly Pipeline[]): Promise<void> {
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

export async function expectNoMistakes(pipelines: readonly Pipeline[]): Promise<void> {
  const mistakes = await Promise.all(pipelines.map((pipeline) => pipeline.finish()));
  expect(mistakes).toEqual(pipelines.map(() => NO_MISTAKES));
}

async function progress(pipelines: readonly Pipeline[]): Promise<void> {
  await Promise.all(pipelines.map((pipeline) => pipeline.progress()));
}
