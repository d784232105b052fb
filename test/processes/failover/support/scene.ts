/** Three real nodes, of which the first fails. Each has its own loopback address, and all have the same client port. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { type AddressInfo, createConnection, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { TestContext } from 'vitest';
import { type Client, connect } from '../../../../src/client/index.ts';
import { eventually } from '../../../support/eventually.ts';
import { freePorts } from '../../../support/free-ports.ts';
import { HANG_MS } from '../../../support/real-time.ts';
import { skipWithout } from '../../../support/tools.ts';
import { whilePaused } from '../../support/paused.ts';
import { TestNode } from '../../support/test-node.ts';

export const HOSTS: Readonly<Record<string, string>> = { n1: '127.0.0.1', n2: '127.0.0.2', n3: '127.0.0.3' };

export type Fault = 'is killed' | 'hangs' | 'is cut off';

/** Prints how long `work` takes, for `--silent=false`. On real time, no test may assert that. */
export async function timed(what: string, work: Promise<unknown>): Promise<void> {
  const beganMs = performance.now();
  await work;
  console.log(`${what}: ${((performance.now() - beganMs) / 1_000).toFixed(1)} s`);
}

/** Everything that it starts ends with the test. */
export class Scene {
  readonly nodes: TestNode[] = [];
  readonly #context: TestContext;
  readonly #dir: string;
  /** The peer connections of the first node. */
  readonly #links = new Set<Socket>();
  #isCut = false;

  private constructor(context: TestContext, dir: string) {
    this.#context = context;
    this.#dir = dir;
  }

  static async start(context: TestContext, flagsOf: (id: string) => string[] = () => []): Promise<Scene> {
    const dir = await mkdtemp(join(tmpdir(), 'logdrive-failover-'));
    const scene = new Scene(context, dir);
    context.onTestFinished(async () => {
      await Promise.all(scene.nodes.map((node) => node.kill()));
      await rm(dir, { recursive: true, force: true });
    });
    const [clientPort, peerPort] = (await freePorts(2)) as [number, number];
    for (const [id, host] of Object.entries(HOSTS)) {
      const entries = Object.entries(HOSTS).map(async ([peer, ip]) => {
        return `${peer}=${ip}:${(peer === 'n1') === (id === 'n1') ? peerPort : await scene.#relay(ip, peerPort)}`;
      });
      const peers = (await Promise.all(entries)).join(',');
      scene.nodes.push(new TestNode({ id, host, clientPort, peerPort, peers, dataDir: join(dir, id) }));
    }
    for (const node of scene.nodes) node.start({ flags: flagsOf(node.id) });
    await Promise.all(scene.nodes.map((node) => node.reportsReady()));
    return scene;
  }

  get first(): TestNode {
    return this.nodes[0]!;
  }

  /** A client that uses only the second node. */
  async bystander(scheme = 'ws', options: Parameters<typeof connect>[1] = {}): Promise<Client> {
    const limits = { connectTimeoutMs: HANG_MS, requestTimeoutMs: HANG_MS };
    const client = await connect(`${scheme}://${this.nodes[1]!.address}`, { discover: false, ...limits, ...options });
    this.#context.onTestFinished(() => client.close());
    return client;
  }

  async addTopic({ admin }: Client, name: string, leader = 'n1'): Promise<void> {
    await admin.ensureTopic({ name });
    await eventually(() => admin.transferLeader(name, 0, leader).then(() => true), {
      what: `${leader} to lead ${name}`,
    });
  }

  async whileFirst(fault: Fault, work: () => Promise<unknown>): Promise<void> {
    if (fault === 'is killed') await this.first.kill();
    if (fault === 'is cut off') {
      this.#isCut = true;
      for (const socket of this.#links) socket.unpipe().resume();
    }
    await (fault === 'hangs' ? whilePaused(this.first, work) : work());
  }

  /** Starts HAProxy for TCP, which prefers the first node while that is ready, and keeps open connections. */
  async balancer(): Promise<string> {
    skipWithout(this.#context, 'haproxy');
    const address = `127.0.0.1:${(await freePorts(1))[0]}`;
    const file = join(this.#dir, 'haproxy.cfg');
    const config = `global
        maxconn 100
      listen logdrive
        bind ${address}
        mode tcp
        option httpchk GET /readyz
        default-server check inter 1s fall 2 rise 1
        ${this.nodes.map((node, at) => `server ${node.id} ${node.address} ${at === 0 ? '' : 'backup'}`).join('\n')}\n`;
    await writeFile(file, config);
    const proxy = spawn('haproxy', ['-db', '-f', file], { stdio: 'ignore' });
    this.#context.onTestFinished(() => void proxy.kill('SIGKILL'));
    await eventually(async () => (await fetch(`http://${address}/readyz`)).ok, { what: 'HAProxy' });
    return address;
  }

  async #relay(host: string, port: number): Promise<number> {
    const server = createServer({ noDelay: true }, (near) => {
      const far = createConnection({ host, port, noDelay: true });
      this.#forward(near, far);
      this.#forward(far, near);
    });
    await once(server.listen(0, host), 'listening');
    this.#context.onTestFinished(() => void server.close());
    return (server.address() as AddressInfo).port;
  }

  #forward(from: Socket, to: Socket): void {
    this.#links.add(from);
    for (const event of ['error', 'close']) from.on(event, () => to.destroy());
    if (this.#isCut) from.resume();
    else from.pipe(to);
  }
}
