/**
 * The store of one cluster's archive. A request takes time, and still takes effect if its process dies meanwhile.
 *
 * - `archive-errors`: a request is refused, loses its response, takes effect after it has failed, or is slow.
 * - `archive-outage`: for one node or all, requests fail at once or hang. Or one node's folder is not mounted, so the
 *   node reads and writes a folder of its own.
 * - `archive-damage`: the store loses or alters an object when it commits it, or when the object is listed. No replica
 *   can have verified the object by then. After that, durability is that of the store.
 */
import { type Store, StoreError } from '../../../src/base/store.ts';
import { parseName } from '../../../storage/archive/index.ts';
import { type Link, MemoryObjects, type StoreRequest } from '../../support/memory-store.ts';
import type { SimCluster } from '../world/cluster.ts';
import type { SimProcess } from '../world/process.ts';
import type { ArchivePlan } from './plan.ts';

const ERROR_CHANCE = 0.03;
const DAMAGE_CHANCE = 0.08;
const LATE_MS_MAX = 4_000;
const OUTAGE_EVERY_MS = 2_000;
const OUTAGES = ['unavailable', 'refused', 'hanging', 'unmounted'] as const;

export interface StoreParts {
  readonly plan: ArchivePlan;
  hasFaults(): boolean;
  count(effect: string): void;
  trace(line: () => string): void;
}

interface Outage {
  readonly kind: (typeof OUTAGES)[number];
  /** Undefined: all nodes. */
  readonly node: string | undefined;
  readonly untilMs: number;
}

export class SimStore {
  readonly shared: MemoryObjects = new MemoryObjects();
  /** The objects that have appeared over `deleteAfterMs` after their request. The last sweep may have ended by then. */
  readonly overdue: Set<string> = new Set();
  onRequest: (node: string, request: StoreRequest) => void = () => undefined;
  /** Called when a request is about to delete an object. */
  onRemoval: (node: string, name: string) => void = () => undefined;
  /** Every request fails, even after the faults have ended. */
  isAway = false;
  readonly #parts: StoreParts;
  /** The folders that nodes use while the shared one is not mounted. */
  readonly #unshared = new Map<string, MemoryObjects>();
  readonly #altered = new Set<string>();
  #outage: Outage | undefined;

  constructor(parts: StoreParts) {
    this.#parts = parts;
  }

  attach(cluster: SimCluster): void {
    const { plan } = this.#parts;
    cluster.archiveOf = (process) => ({ ...plan.store, open: () => this.#open(process) });
    if (plan.kinds.includes('archive-outage')) this.#scheduleOutage(cluster);
  }

  get wasUnmounted(): boolean {
    return this.#unshared.size > 0;
  }

  /** Whether the store has the object as it was written. */
  holds(name: string): boolean {
    return this.shared.objects.has(name) && !this.#altered.has(name);
  }

  /** Whether its writer has stored the object in a folder that no other node sees. */
  isMisplaced(name: string): boolean {
    return [...this.#unshared.values()].some(({ objects }) => objects.has(name));
  }

  /** With `archive-damage`, sometimes loses or alters an object. */
  mayDamage(name: string): void {
    const { plan, hasFaults, count, trace } = this.#parts;
    const { random } = plan;
    const bytes = this.shared.objects.get(name);
    if (bytes === undefined || !plan.kinds.includes('archive-damage') || !hasFaults()) return;
    if (!random.chance(DAMAGE_CHANCE)) return;
    const isLost = random.chance(0.5);
    trace(() => `FAULT archive-damage: ${name} is ${isLost ? 'lost' : 'altered'}`);
    count('archive-damage');
    if (isLost) return void this.shared.objects.delete(name);
    // Nodes never read the trailer, so this alters the first half.
    const at = random.below(bytes.length >>> 1);
    bytes.writeUInt8(bytes.readUInt8(at) ^ 0x10, at);
    this.#altered.add(name);
  }

  #open(process: SimProcess): Store {
    const link = this.#linkOf(process);
    const shared = this.shared.through(link);
    const current = (): Store => {
      if (this.#outageOf(process)?.kind !== 'unmounted') return shared;
      const own = this.#unshared.get(process.name) ?? new MemoryObjects();
      this.#unshared.set(process.name, own);
      return own.through((_, effect) => sleep(process, 1).then(effect));
    };
    return {
      ...shared,
      create: (name) => current().create(name),
      read: (name, position, bytes) => current().read(name, position, bytes),
      list: (after, prefix) => current().list(after, prefix),
      listPartial: () => current().listPartial(),
      remove: (name) => current().remove(name),
    };
  }

  #linkOf(process: SimProcess): Link {
    const { plan, hasFaults, count, trace } = this.#parts;
    const { random } = plan;
    return async (request, effect) => {
      const { kind, name } = request;
      this.onRequest(process.name, request);
      const outage = this.#outageOf(process);
      if (outage !== undefined && outage.kind !== 'unmounted') {
        await sleep(process, outage.kind === 'hanging' ? outage.untilMs - process.scheduler.nowMs : 2);
        throw new StoreError(outage.kind === 'refused' ? 'refused' : 'unavailable', `the store is ${outage.kind}`);
      }
      const mayFail = plan.kinds.includes('archive-errors') && hasFaults() && random.chance(ERROR_CHANCE);
      const fault = mayFail ? random.pick(['refusal', 'lost response', 'late effect', 'delay'] as const) : undefined;
      if (fault !== undefined) {
        trace(() => `FAULT ${fault} of ${kind} ${name} on ${process.name}`);
        count('archive-errors');
      }
      const longMs = (): number => random.below(random.pick([50, LATE_MS_MAX]));
      const send = (delayMs: number) => this.#send(process, request, effect, delayMs);
      if (fault === undefined || fault === 'delay') return await send(fault === 'delay' ? longMs() : random.below(4));
      if (fault !== 'refusal') send(fault === 'late effect' ? longMs() : 0).catch(expectStoreError);
      await sleep(process, 2);
      throw new StoreError('unavailable', `the store answered ${kind} ${name} with 503`);
    };
  }

  #send<T>(process: SimProcess, { kind, name }: StoreRequest, effect: () => T, delayMs: number): Promise<T> {
    const isWrite = kind === 'create' || kind === 'commit';
    if (isWrite && delayMs > this.#parts.plan.store.deleteAfterMs) this.overdue.add(name);
    return new Promise((resolve, reject) => {
      process.scheduler.in(delayMs, 'world', undefined, () => {
        if (kind === 'remove' && this.shared.objects.has(name)) this.onRemoval(process.name, name);
        try {
          const result = effect();
          if (kind === 'commit' && parseName(name) !== undefined) this.mayDamage(name);
          process.in(1, 'message', () => resolve(result));
        } catch (error) {
          process.in(1, 'message', () => reject(error));
        }
      });
    });
  }

  #outageOf({ name, scheduler }: SimProcess): Outage | undefined {
    if (this.isAway) return { kind: 'unavailable', node: undefined, untilMs: Infinity };
    const outage = this.#outage;
    const isOn = outage !== undefined && scheduler.nowMs < outage.untilMs && this.#parts.hasFaults();
    return isOn && (outage.node ?? name) === name ? outage : undefined;
  }

  #scheduleOutage(cluster: SimCluster): void {
    const { plan, hasFaults, count, trace } = this.#parts;
    const { random } = plan;
    const { scheduler } = cluster;
    const restMs = Math.max(0, (this.#outage?.untilMs ?? 0) - scheduler.nowMs);
    scheduler.in(restMs + random.below(2 * OUTAGE_EVERY_MS), 'world', undefined, () => {
      if (hasFaults()) {
        const drawn = random.pick(OUTAGES);
        const node = drawn === 'unmounted' || random.chance(0.5) ? random.pick([...cluster.nodes.keys()]) : undefined;
        // A single node has no peer to compare claims with. It relies on ArchiveFolder, which reports an outage.
        const kind = drawn === 'unmounted' && cluster.nodes.size === 1 ? 'unavailable' : drawn;
        const forMs = 50 + random.below(random.pick([500, 1_500, 6_000]));
        this.#outage = { kind, node, untilMs: scheduler.nowMs + forMs };
        trace(() => `FAULT archive-outage: ${kind} for ${node ?? 'all nodes'}, for ${forMs} ms`);
        count('archive-outage');
      }
      this.#scheduleOutage(cluster);
    });
  }
}

function sleep(process: SimProcess, ms: number): Promise<void> {
  return new Promise((resolve) => process.in(ms, 'message', resolve));
}

/** Nobody waits for the result of a request that has already failed. */
function expectStoreError(error: unknown): void {
  if (!(error instanceof StoreError)) throw error;
}
