/**
 * Whole nodes in this process, changed with the commands of the manual. Each node has its disk in memory, so a node
 * that is killed also loses its disk. A machine keeps its addresses, and each new node on it gets a new id.
 */
import { type Broker, createBroker } from '../../../src/index.ts';
import { logdriveOk } from '../../support/command.ts';
import { eventually } from '../../support/eventually.ts';
import { freePorts } from '../../support/free-ports.ts';

export const MACHINES: readonly number[] = [0, 1, 2, 3, 4];

export class ResizableCluster implements AsyncDisposable {
  readonly #addresses: readonly string[];
  /** The id of the latest member on each machine. */
  readonly #ids = new Map<number, string>();
  readonly #running = new Map<number, Broker>();
  #lastId = 0;

  private constructor(ports: readonly number[]) {
    this.#addresses = ports.map((port) => `127.0.0.1:${port}`);
  }

  static async start(nodes: number): Promise<ResizableCluster> {
    const cluster = new ResizableCluster(await freePorts(2 * MACHINES.length));
    const founders = MACHINES.slice(0, nodes);
    for (const machine of founders) cluster.#assignId(machine);
    await Promise.all(founders.map((machine) => cluster.#start(machine, true)));
    await Promise.all(cluster.brokers.map((broker) => broker.ready()));
    return cluster;
  }

  get brokers(): readonly Broker[] {
    return [...this.#running.values()];
  }

  /** The client addresses of the running nodes. */
  get servers(): string[] {
    return [...this.#running.keys()].map((machine) => this.#addresses[machine]!);
  }

  /** Runs `logdrive cluster` with these words. */
  async run(...words: string[]): Promise<void> {
    await logdriveOk(['cluster', ...words, '-s', this.servers.join(',')]);
  }

  /** Ends nodes without handing over their leaderships. */
  async kill(machines: readonly number[]): Promise<void> {
    const brokers = machines.map((machine) => this.#running.get(machine)!);
    for (const machine of machines) this.#running.delete(machine);
    await Promise.all(brokers.map((broker) => broker.stop()));
  }

  async add(machine: number): Promise<void> {
    const id = this.#assignId(machine);
    const broker = await this.#start(machine, false);
    await this.run('add', id, '--peer-address', this.#peerAddress(machine));
    await broker.ready();
    await this.#untilState(id, 'member');
  }

  /** Replaces the killed node of a machine, and waits until it has left. */
  async replace(machine: number): Promise<void> {
    const lost = this.#ids.get(machine)!;
    const id = this.#assignId(machine);
    await this.#start(machine, false);
    await this.run('replace', lost, id, '--peer-address', this.#peerAddress(machine));
    await this.#untilState(lost, undefined);
  }

  async remove(machine: number): Promise<void> {
    const broker = this.#running.get(machine)!;
    this.#running.delete(machine);
    try {
      await this.run('remove', this.#ids.get(machine)!, '--wait');
    } finally {
      await broker.stop();
    }
    this.#ids.delete(machine);
  }

  async #untilState(id: string, state: string | undefined): Promise<void> {
    await using client = this.brokers[0]!.client();
    const isSo = async (): Promise<boolean> =>
      (await client.admin.cluster()).nodes.find((node) => node.id === id)?.state === state;
    await eventually(isSo, { what: `the state ${state} of ${id}`, timeoutMs: 60_000, pollMs: 100 });
  }

  #assignId(machine: number): string {
    this.#lastId += 1;
    this.#ids.set(machine, `n${this.#lastId}`);
    return this.#ids.get(machine)!;
  }

  #peerAddress(machine: number): string {
    return this.#addresses[MACHINES.length + machine]!;
  }

  async #start(machine: number, bootstrap: boolean): Promise<Broker> {
    const broker = await createBroker({
      nodeId: this.#ids.get(machine)!,
      storage: 'memory',
      listen: this.#addresses[machine]!,
      peerListen: this.#peerAddress(machine),
      peers: Object.fromEntries([...this.#ids].map(([each, id]) => [id, this.#peerAddress(each)])),
      kafka: { listen: '127.0.0.1:0' },
      bootstrap,
      log: { level: 'silent' },
    });
    this.#running.set(machine, broker);
    return broker;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill([...this.#running.keys()]);
  }
}
