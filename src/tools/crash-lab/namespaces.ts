/**
 * Runs each node in its own network namespace, with an address, a packet filter, and a virtual cable to a switch (a
 * bridge in another namespace). The clients of the lab are connected to the switch as well, so a network failure also
 * affects them. Relays only affect connections between nodes.
 *
 * All names contain the process id of the run. Each run removes namespaces that a killed run has left behind.
 */
import { execFile, execFileSync } from 'node:child_process';
import { existsSync, readdirSync } from 'node:fs';
import { promisify } from 'node:util';
import { droppedIn } from './packet-filter.ts';

const run = promisify(execFile);
/** Directory in which `ip netns` stores the names. */
const NAMES = '/var/run/netns';
const PREFIX = 'logdrive-lab-';
const SWITCH = 'switch';
/** The 512 /24 networks of 198.18.0.0/15, which is reserved for network tests (RFC 2544). */
const NETS = Array.from({ length: 512 }, (_, at) => `198.${18 + (at >> 8)}.${at & 0xff}`);
/** Default routes do not conflict with these networks. VPNs often split the default route into two halves. */
const DEFAULT_ROUTE = /^(default|0\.0\.0\.0\/1|128\.0\.0\.0\/1)\b/;

export type Direction = 'in' | 'out';

/** @returns why network namespaces cannot be used on this machine; undefined if they can. */
export function whyNoNamespaces(): string | undefined {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) return 'network namespaces need root on Linux';
  const trial = nameOf('trial');
  try {
    // In a container, root may have the tools but not the permission.
    execFileSync('ip', ['netns', 'add', trial], { stdio: 'pipe' });
    const [nsenter, ...args] = inside(trial);
    execFileSync(nsenter, [...args, 'ip', 'link', 'add', 'name', 'trial', 'type', 'bridge'], { stdio: 'pipe' });
    execFileSync(nsenter, [...args, 'iptables', '-w', '-S'], { stdio: 'pipe' });
    return undefined;
  } catch (error) {
    const needs = 'network namespaces need iproute2, iptables and nsenter (Debian: util-linux), and to be allowed';
    return `${needs}: ${(error as Error).message.trim().replaceAll(/\s+/g, ' ')}`;
  } finally {
    remove(process.pid);
  }
}

export class Namespaces {
  readonly #net: string;
  readonly #ids: readonly string[];

  private constructor(net: string, ids: readonly string[]) {
    this.#net = net;
    this.#ids = ids;
  }

  static async create(ids: readonly string[]): Promise<Namespaces> {
    removeAbandoned();
    const namespaces = new Namespaces(await freeNet(), ids);
    // An interrupted run may exit without calling close().
    process.once('exit', removeOwn);
    try {
      await namespaces.#build();
      return namespaces;
    } catch (error) {
      namespaces.close();
      throw error;
    }
  }

  /** Address of a node. */
  hostOf(id: string): string {
    return `${this.#net}.${2 + this.#ids.indexOf(id)}`;
  }

  /** Command prefix that executes a program in the namespace of a node, with the same process id. */
  launcherOf(id: string): readonly string[] {
    return inside(nameOf(id));
  }

  /** Disconnects the node at the switch. The node keeps its address, and its interface reports no carrier. */
  async pullCable(id: string): Promise<void> {
    await ipIn(nameOf(SWITCH), 'link', 'set', 'dev', id, 'down');
  }

  async plugCable(id: string): Promise<void> {
    await ipIn(nameOf(SWITCH), 'link', 'set', 'dev', id, 'up');
  }

  /** Drops packets to ('in') or from ('out') a node. @param other Only packets from or to this node. */
  async drop(id: string, direction: Direction, other?: string): Promise<void> {
    const [chain, device, address] = direction === 'in' ? ['INPUT', '-i', '-s'] : ['OUTPUT', '-o', '-d'];
    const which = other === undefined ? [] : [address, this.hostOf(other)];
    await this.#iptables(id, '-A', chain, device, 'eth0', ...which, '-j', 'DROP');
  }

  /** Number of packets dropped since the last heal(). */
  async dropped(): Promise<number> {
    const counts = this.#ids.map(async (id) => droppedIn(await this.#iptables(id, '-nvxL')));
    return (await Promise.all(counts)).reduce((sum, count) => sum + count, 0);
  }

  async heal(): Promise<void> {
    for (const id of this.#ids) {
      await this.plugCable(id);
      await this.#iptables(id, '-F');
    }
  }

  /** Removes the namespaces. The nodes must have ended. */
  close(): void {
    process.off('exit', removeOwn);
    removeOwn();
  }

  async #build(): Promise<void> {
    const bridge = nameOf(SWITCH);
    await ip('netns', 'add', bridge);
    await ipIn(bridge, 'link', 'add', 'name', SWITCH, 'type', 'bridge');
    await ipIn(bridge, 'link', 'set', 'dev', SWITCH, 'up');
    const cable = cableOf(process.pid);
    await ip('link', 'add', 'name', cable, 'type', 'veth', 'peer', 'name', 'lab', 'netns', bridge);
    await ipIn(bridge, 'link', 'set', 'dev', 'lab', 'master', SWITCH, 'up');
    await ip('address', 'add', `${this.#net}.1/24`, 'dev', cable);
    await ip('link', 'set', 'dev', cable, 'up');
    for (const id of this.#ids) {
      const name = nameOf(id);
      await ip('netns', 'add', name);
      await ipIn(bridge, 'link', 'add', 'name', id, 'type', 'veth', 'peer', 'name', 'eth0', 'netns', name);
      await ipIn(bridge, 'link', 'set', 'dev', id, 'master', SWITCH, 'up');
      await ipIn(name, 'address', 'add', `${this.hostOf(id)}/24`, 'dev', 'eth0');
      for (const device of ['lo', 'eth0']) await ipIn(name, 'link', 'set', 'dev', device, 'up');
    }
  }

  async #iptables(id: string, ...args: readonly string[]): Promise<string> {
    return runIn(nameOf(id), 'iptables', '-w', ...args);
  }
}

async function ip(...args: readonly string[]): Promise<string> {
  return (await run('ip', args)).stdout;
}

function ipIn(name: string, ...args: readonly string[]): Promise<string> {
  return runIn(name, 'ip', ...args);
}

async function runIn(name: string, ...command: readonly string[]): Promise<string> {
  const [nsenter, ...where] = inside(name);
  return (await run(nsenter, [...where, ...command])).stdout;
}

function nameOf(id: string): string {
  return `${PREFIX}${process.pid}-${id}`;
}

/** Name of the lab's network interface; the kernel allows 15 characters. */
function cableOf(pid: number | string): string {
  return `ldlab${pid}`;
}

/**
 * Uses nsenter, because `ip netns exec` and `ip -n` also create a mount namespace. A disk that is unmounted later would
 * stay mounted there, which breaks simulated power failures.
 */
function inside(name: string): readonly [string, ...string[]] {
  return ['nsenter', `--net=${NAMES}/${name}`];
}

/** Finds a network that does not overlap with any route of this machine. */
async function freeNet(): Promise<string> {
  // Concurrent runs start their search at different networks.
  const first = process.pid % NETS.length;
  for (const net of [...NETS.slice(first), ...NETS.slice(0, first)]) {
    const routes = await Promise.all(
      ['match', 'root'].map((which) => ip('-4', 'route', 'show', 'table', 'all', 'to', which, `${net}.0/24`)),
    );
    const clashes = routes.join('').split('\n');
    if (clashes.every((route) => route === '' || DEFAULT_ROUTE.test(route))) return net;
  }
  throw new Error('no free addresses: this machine has routes to all networks in 198.18.0.0/15');
}

function removeAbandoned(): void {
  if (!existsSync(NAMES)) return;
  const pids = readdirSync(NAMES).flatMap((name) => new RegExp(`^${PREFIX}(\\d+)-`).exec(name)?.[1] ?? []);
  for (const pid of new Set(pids)) if (!existsSync(`/proc/${pid}`)) remove(pid);
}

function removeOwn(): void {
  remove(process.pid);
}

function remove(pid: number | string): void {
  const cable = cableOf(pid);
  // The kernel removes it with the switch, but too late for the next cluster, which uses the same name.
  if (existsSync(`/sys/class/net/${cable}`)) execFileSync('ip', ['link', 'delete', cable]);
  const names = existsSync(NAMES) ? readdirSync(NAMES) : [];
  for (const name of names.filter((each) => each.startsWith(`${PREFIX}${pid}-`))) {
    execFileSync('ip', ['netns', 'delete', name]);
  }
}
