/** Starting nodes, and moving replicas to new ones. */
import assert from 'node:assert/strict';
import { join } from 'node:path';
import { type Client, connect, LogError, utf8 } from '../../src/client/index.ts';
import { freePorts } from '../../src/tools/crash-lab/free-ports.ts';
import { builtEntry } from '../bench-node.ts';
import { Cleanup } from '../cleanup.ts';
import { ProcessGroup } from '../process-group.ts';
import { appendBacklog, nearSite, type Path, recordCount, timed, until } from './path.ts';

const TOPIC = 'orders';
/** `logdrive dev` gives each of its three nodes ten ports. */
const DEV_PORTS = 30;

/** From `logdrive dev --nodes 3` in an empty directory to the first acknowledged record. */
const devStart: Path = {
  name: 'dev-start',
  item: 'start',
  async prepare({ cleanup, dir }) {
    let turn = 0;
    return async () => {
      const [port] = await freePorts(DEV_PORTS);
      const args = [builtEntry(), 'dev', '--nodes', '3', '--data-dir', join(dir, `${turn++}`), '--port', `${port}`];
      const dev = new ProcessGroup(cleanup, {
        name: 'logdrive dev',
        program: process.execPath,
        args,
        cwd: dir,
        killSignal: 'SIGTERM',
      });
      const append = async (): Promise<boolean> => {
        await using client = await connect(`ws://127.0.0.1:${port}`, { reconnect: { minDelayMs: 10, maxDelayMs: 20 } });
        await client.admin.ensureTopic({ name: TOPIC });
        await client.topic(TOPIC, utf8).append({ value: 'first' });
        return true;
      };
      let micros = 0;
      // The CPU time of a program is known only after its end.
      const { cpuMicros } = await timed(undefined, 1, async () => {
        const startMs = performance.now();
        dev.start();
        await dev.ready(append);
        micros = 1_000 * (performance.now() - startMs);
        await dev.kill();
      });
      return { micros, cpuMicros };
    };
  },
};

/** A node with a log of 1 GB starts after SIGKILL, and serves the log. */
const restart: Path = {
  name: 'restart',
  item: 'start',
  async prepare(context) {
    const site = await nearSite(context);
    const { cluster } = site;
    const node = cluster.nodes[0]!;
    await cluster.createTopic(TOPIC);
    const count = context.scaled(10_000_000);
    await appendBacklog(site, TOPIC, count);
    await site.client.close();
    await node.kill();
    return () =>
      timed(undefined, 1, async () => {
        node.start();
        await node.ready();
        await cluster.caughtUp(node, TOPIC, count);
        await node.kill();
      });
  },
};

/** Appends one record at a time, while a fourth node receives its share of 200 MB. */
const balancing: Path = {
  name: 'balancing',
  item: 'append',
  async prepare(outer) {
    let turn = 0;
    return async () => {
      const cleanup = new Cleanup();
      outer.cleanup.defer('the balanced cluster', () => cleanup.run());
      const context = { ...outer, cleanup, dir: join(outer.dir, `${turn++}`) };
      const site = await nearSite(context, 3);
      const { client, cluster } = site;
      await cluster.createTopic(TOPIC, 12);
      const backlog = context.scaled(2_000_000);
      await appendBacklog(site, TOPIC, backlog, (at) => `${at}`);
      const { node, peerAddress } = await cluster.startNewcomer(context, 'n4');
      await until(`${node.id} to be a member`, () => addNode(client, node.id, peerAddress));
      assert.ok((await client.admin.planBalance()).moves > 0);
      let appends = 0;
      const { micros, cpuMicros } = await timed(site, 1, async () => {
        await client.admin.startBalance();
        let isDone = false;
        const append = async (): Promise<void> => {
          while (!isDone) await client.topic(TOPIC, utf8).append({ key: `${appends++}`, value: 'one book' });
        };
        const watch = async (): Promise<void> => {
          await until('the end of balancing', async () => (await client.admin.describeBalance()).isDone, 100);
          isDone = true;
        };
        await Promise.all([append(), watch()]);
      });
      // A node that does not lead a partition learns its tail a moment later.
      await until('all acknowledged records', async () => (await recordCount(site, TOPIC)) === backlog + appends);
      await cleanup.run();
      return { micros: micros / appends, cpuMicros: cpuMicros / appends };
    };
  },
};

/** @returns whether the node is a member already. */
async function addNode({ admin }: Client, id: string, peerAddress: string): Promise<boolean> {
  const known = (await admin.cluster()).nodes.find((node) => node.id === id);
  if (known !== undefined) return known.state === 'member';
  await admin.addNode(id, peerAddress).catch((error: unknown) => {
    // The node is still starting.
    if (!LogError.is(error) || error.code !== 'NODE_DOWN') throw error;
  });
  return false;
}

export const CLUSTER_PATHS: readonly Path[] = [devStart, restart, balancing];
