/**
 * The key `nodeIdRenew`. A cluster knows a node by its id and its disk, so a node that lost its disk cannot return
 * under its old id. With this key it takes the next id: `n1.2`, then `n1.3`. Its directory keeps that one, and
 * `logdrive cluster replace n1 n1.2` makes it a member.
 *
 * It is safe because only a node without a cluster changes its id, and only after a member has refused it for good:
 * that member's catalog has the id with another disk, or as removed. Such a node has voted for nothing and stores
 * nothing. A crash leaves the old id or the new one, and a new id that is used up as well is renewed again.
 */

import { isUsedUp, type Peers } from '../api/index.ts';
import type { TimerHandle, Timers } from '../base/env.ts';
import type { Config } from '../config/config.ts';

const POLL_MS = 200;

/** The configuration with the id that the data directory has, if that one follows from the configured id. */
export function withRenewedId(config: Config, stored: string | undefined): Config {
  const { nodeId, peers } = config;
  if (stored === undefined || countOf(nodeId, stored) === undefined) return config;
  const renewed = Object.entries(peers).map(([id, address]) => [id === nodeId ? stored : id, address]);
  // Members refused this node, so the cluster exists.
  return { ...config, nodeId: stored, peers: Object.fromEntries(renewed), bootstrap: false };
}

/** The identity stored in a data directory. */
interface StoredIdentity {
  readonly nodeId: string;
  readonly clusterId: string | undefined;
  rename(nodeId: string): Promise<void>;
}

export interface RenewalParts {
  /** The id without the number that a lost disk has added. */
  readonly configured: string;
  readonly directory: StoredIdentity;
  readonly peers: Pick<Peers, 'list'>;
  readonly timers: Timers;
  /** The directory has its new id, which counts from the next start on. */
  onRenewed(id: string): void;
  onFailed(error: Error): void;
}

export class IdRenewal {
  readonly #parts: RenewalParts;
  readonly #poll: TimerHandle;
  #renewing: Promise<void> | undefined;

  constructor(parts: RenewalParts) {
    this.#parts = parts;
    this.#poll = parts.timers.every(POLL_MS, () => this.#check());
  }

  #check(): void {
    const { directory, peers, onFailed } = this.#parts;
    const isRefused = directory.clusterId === undefined && isUsedUp(directory.nodeId, peers.list);
    if (directory.clusterId === undefined && !isRefused) return;
    this.#poll.cancel();
    if (isRefused) this.#renewing = this.#renew().catch(onFailed);
  }

  async #renew(): Promise<void> {
    const { configured, directory, onRenewed } = this.#parts;
    const id = `${configured}.${(countOf(configured, directory.nodeId) ?? 1) + 1}`;
    await directory.rename(id);
    onRenewed(id);
  }

  /** Call this before the directory is closed. */
  async close(): Promise<void> {
    this.#poll.cancel();
    await this.#renewing;
  }
}

/** 3 for `n1` and `n1.3`; undefined if the second id does not follow from the first. */
function countOf(configured: string, id: string): number | undefined {
  const count = id.startsWith(`${configured}.`) ? id.slice(configured.length + 1) : '';
  return /^[1-9]\d*$/.test(count) ? Number(count) : undefined;
}
