/** Real nodes behind the HAProxy of the manual, and their faults. Everything ends with the test. */
import { resolve } from 'node:path';
import { expect, onTestFailed, onTestFinished } from 'vitest';
import { Relay } from '../../../../src/tools/crash-lab/relay.ts';
import { whilePaused } from '../../../processes/support/paused.ts';
import type { TestNode } from '../../../processes/support/test-node.ts';
import { eventually } from '../../../support/eventually.ts';
import { freePorts } from '../../../support/free-ports.ts';
import { ListenerCluster, type ListenerClusterOptions } from '../../support/listener-cluster.ts';
import { WAIT_MS } from '../../support/program.ts';

export const FAULTS = ['restarted', 'killed', 'hung', 'cut off', 'cut off from one peer', 'full disk'] as const;
export type Fault = (typeof FAULTS)[number];

/** With these variables, SIGUSR2 fills and frees a node's disk. */
export const FILLABLE: Readonly<Record<string, string>> = {
  NODE_OPTIONS: `--import=${resolve('test/processes/support/fail-writes.mjs')}`,
  FAIL_WRITES_WITH: 'ENOSPC',
};

interface Link {
  readonly ends: readonly string[];
  readonly relay: Relay;
}

export class Scene {
  readonly cluster: ListenerCluster;
  /** The address of HAProxy. */
  readonly bootstrap: string;
  readonly #links: readonly Link[];

  private constructor(cluster: ListenerCluster, bootstrap: string, links: readonly Link[]) {
    this.cluster = cluster;
    this.bootstrap = bootstrap;
    this.#links = links;
  }

  static async start(options: ListenerClusterOptions): Promise<Scene> {
    const bootstrap = `127.0.0.1:${(await freePorts(1))[0]}`;
    const links: Link[] = [];
    const route = async (ends: readonly string[], port: number): Promise<number> => {
      const relay = await Relay.open(port);
      onTestFinished(() => relay.close());
      links.push({ ends, relay });
      return relay.port;
    };
    const cluster = await ListenerCluster.start({ ...options, shared: { advertise: bootstrap }, route, env: FILLABLE });
    onTestFinished(() => cluster[Symbol.asyncDispose]());
    onTestFailed(() => console.error(cluster.nodes.map(({ id, log }) => `--- ${id}\n${log.slice(-4_000)}`).join('\n')));
    return new Scene(cluster, bootstrap, links);
  }

  /** Runs `work` while a node has a fault, and then repairs the node. */
  async during(fault: Fault, node: TestNode, work: () => Promise<unknown>): Promise<void> {
    switch (fault) {
      case 'restarted':
      case 'killed':
        if (fault === 'killed') await node.kill();
        else expect(await node.drain(WAIT_MS)).toMatchObject({ code: 0 });
        await work();
        return await this.cluster.startNode(node);
      case 'hung':
        return void (await whilePaused(node, work));
      case 'cut off':
        return await this.#whileCut([node.id], work);
      case 'cut off from one peer':
        return await this.#whileCut([node.id, this.cluster.nodes.find((peer) => peer !== node)!.id], work);
      case 'full disk': {
        const from = node.log.length;
        node.signal('SIGUSR2');
        await eventually(() => node.log.includes('ENOSPC', from), { what: 'a failed write', timeoutMs: WAIT_MS });
        await work();
        node.signal('SIGUSR2');
      }
    }
  }

  /** Cuts the links that have all of these nodes as ends. */
  async #whileCut(ids: readonly string[], work: () => Promise<unknown>): Promise<void> {
    const cut = this.#links.filter(({ ends }) => ids.every((id) => ends.includes(id)));
    for (const { relay } of cut) for (const direction of ['there', 'back'] as const) relay.cut(direction);
    await eventually(() => cut.some(({ relay }) => relay.lostBytes > 0), { what: 'lost bytes', timeoutMs: WAIT_MS });
    await work();
    for (const { relay } of cut) relay.heal();
  }
}
