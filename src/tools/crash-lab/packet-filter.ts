/**
 * Drops packets between nodes with iptables. Unlike with a relay that discards bytes, TCP retransmits the packets, and
 * the connections continue when the network is back.
 *
 * The rules only match ports of the relays, and are in a separate chain per run. Chains of killed runs are removed.
 */
import { execFile } from 'node:child_process';
import { existsSync } from 'node:fs';
import { promisify } from 'node:util';
import type { Direction, Relay } from './relay.ts';

const run = promisify(execFile);
const PLACES = ['/sbin/iptables', '/usr/sbin/iptables'];
const CHAIN = 'LOGDRIVE-LAB-';

/** @returns why packets cannot be dropped on this machine; undefined if they can. */
export function whyNoPacketFilter(): string | undefined {
  if (process.platform !== 'linux' || process.getuid?.() !== 0) return 'dropped packets need root on Linux';
  return PLACES.some((place) => existsSync(place)) ? undefined : 'dropped packets need iptables (Debian: iptables)';
}

export class PacketFilter {
  readonly #chain: string;
  /** Packets dropped by rules that have been removed. */
  #droppedBefore = 0;

  private constructor(chain: string) {
    this.#chain = chain;
  }

  static async open(): Promise<PacketFilter> {
    const { stdout } = await iptables('-S', 'OUTPUT');
    for (const [, pid] of stdout.matchAll(new RegExp(`-j ${CHAIN}(\\d+)`, 'g'))) {
      if (!existsSync(`/proc/${pid}`)) await remove(`${CHAIN}${pid}`);
    }
    const chain = `${CHAIN}${process.pid}`;
    await iptables('-N', chain);
    await iptables('-I', 'OUTPUT', '-o', 'lo', '-p', 'tcp', '-j', chain);
    return new PacketFilter(chain);
  }

  /** @param share The fraction of packets to drop, from 0 to 1. */
  async drop({ port }: Relay, direction: Direction, share = 1): Promise<void> {
    const which = [direction === 'there' ? '--dport' : '--sport', String(port)];
    const chance = share === 1 ? [] : ['-m', 'statistic', '--mode', 'random', '--probability', String(share)];
    await iptables('-A', this.#chain, '-p', 'tcp', ...which, ...chance, '-j', 'DROP');
  }

  /** Number of packets dropped since the start. */
  async dropped(): Promise<number> {
    const { stdout } = await iptables('-nvxL', this.#chain);
    return this.#droppedBefore + droppedIn(stdout);
  }

  async heal(): Promise<void> {
    this.#droppedBefore = await this.dropped();
    await iptables('-F', this.#chain);
  }

  async close(): Promise<void> {
    await remove(this.#chain);
  }
}

/** Number of dropped packets in the output of `iptables -nvxL`. */
export function droppedIn(list: string): number {
  return [...list.matchAll(/^\s*(\d+)\s+\d+\s+DROP/gm)].reduce((sum, [, packets]) => sum + Number(packets), 0);
}

/** -w waits while another process is changing the tables. */
function iptables(...args: readonly string[]): Promise<{ readonly stdout: string }> {
  return run('iptables', ['-w', ...args]);
}

async function remove(chain: string): Promise<void> {
  await iptables('-D', 'OUTPUT', '-o', 'lo', '-p', 'tcp', '-j', chain);
  await iptables('-F', chain);
  await iptables('-X', chain);
}
