/** What simulated clients share: process, client library, randomness, and the history for the history checker. */
import { createHash } from 'node:crypto';
import { type Client, createClient } from '../../../src/client/client.ts';
import type { Platform } from '../../../src/client/connection/platform.ts';
import { crc32cPortable, LogError } from '../../../src/protocol/index.ts';
import { RESTORE_CLIENT_ID } from '../../../src/protocol/restores.ts';
import type { Answer, Recorder } from '../../../src/tools/crash-lab/history/index.ts';
import { Prng } from '../../raft/support/prng.ts';
import type { SimCluster } from '../world/cluster.ts';
import type { SimProcess } from '../world/process.ts';

/** A topic whose complete history the history checker checks. */
export interface SimTopic {
  readonly name: string;
  readonly replicas: number;
  readonly compaction?: { readonly tombstoneRetentionMs: number };
}

export interface ClientWorld {
  readonly cluster: SimCluster;
  readonly recorder: Recorder;
  /** In a run on slow disks, how long a request may take. */
  readonly slowRequestMs?: number | undefined;
  /** The faults have ended: clients that wait for that continue. */
  isHealed: boolean;
  /** Clients finish their current call and stop. */
  isOver: boolean;
  /** The number of acknowledged records by topic. */
  readonly acked: Map<string, number>;
  /** How often each operation succeeded. */
  readonly done: Record<string, number>;
}

/** Replaces parts of the platform of a client, such as its clock. */
export type PlatformChange = (process: SimProcess) => Partial<Platform>;

export class SimClient {
  readonly world: ClientWorld;
  readonly process: SimProcess;
  readonly random: Prng;
  readonly sdk: Client;

  constructor(world: ClientWorld, name: string, seed: number, change?: PlatformChange) {
    this.world = world;
    this.process = world.cluster.process(name);
    this.random = new Prng(seed);
    this.sdk = this.connect(world.cluster, change);
  }

  /** Creates a client of this process for the cluster. Without a token, it has all permissions. */
  connect(cluster: SimCluster, change?: PlatformChange, token?: string): Client {
    const servers = [...cluster.nodes.keys()].map((id) => `ws://${id}/v1/ws`);
    const platform = { ...platformOf(cluster, this.process), ...change?.(this.process) };
    return createClient(platform, servers, {
      clientId: this.name === 'restore' ? RESTORE_CLIENT_ID : this.name,
      ...(token !== undefined && { auth: { token }, plaintext: true }),
      requestTimeoutMs: Math.max(this.random.pick([1_000, 3_000, 10_000]), this.world.slowRequestMs ?? 0),
      connectTimeoutMs: 1_000,
      heartbeatMs: 2_000,
      reconnect: { minDelayMs: 20, maxDelayMs: 400 },
    });
  }

  get name(): string {
    return this.process.name;
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.process.in(ms, 'timer', resolve));
  }

  /** Counts an effect for the report of the run. */
  count(effect: string): void {
    this.world.done[effect] = (this.world.done[effect] ?? 0) + 1;
  }

  /** Waits until the condition holds, for `ms` at most. */
  async waitFor(condition: () => boolean, ms: number): Promise<void> {
    const { scheduler } = this.process;
    for (const endMs = scheduler.nowMs + ms; !condition() && scheduler.nowMs < endMs;) await this.sleep(50);
  }

  /** Counts one operation of a client as an event of the run. */
  countOperation(): void {
    this.process.scheduler.count('client', this.process.number);
  }
}

export function platformOf(cluster: SimCluster, process: SimProcess): Platform {
  const { clock, timers, random } = process.env;
  return {
    clock,
    timers,
    random,
    crc32c: crc32cPortable,
    // Synchronous, because Web Crypto answers from another thread in any order.
    sha256: async (bytes) => new Uint8Array(createHash('sha256').update(bytes).digest()),
    openSocket: (url) => cluster.clients.open(process, url),
    agent: 'logdrive-client sim',
    processName: 'simulated',
    omitsStacks: true,
    warn: () => undefined,
  };
}

/** The answer for the history of a call that failed. Any error that is not in the table of errors is a defect. */
export function failure(error: unknown): Answer {
  if (!LogError.is(error) || error.code === 'INTERNAL') throw error;
  const { earliest } = error.details;
  if (error.code === 'TRIMMED' && earliest !== undefined) return { kind: 'trimmed', earliest };
  return { kind: 'failed', outcome: error.outcome, code: error.code };
}

/** Resolves with undefined if the call fails. @throws an error that is a defect. */
export function orUndefined<T>(call: Promise<T>): Promise<T | undefined> {
  return call.catch((error: unknown) => void failure(error));
}

/** Whether the call that failed with this error is known to have had no effect. @throws an error that is a defect. */
export function isRefusal(error: unknown): boolean {
  failure(error);
  return LogError.is(error) && error.outcome === 'none';
}
