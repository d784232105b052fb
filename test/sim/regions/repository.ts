/**
 * Continuous backups by two writers into one repository, which outlives the regions. Its oracle checks the recovery
 * points as a whole. The operator then restores a random one, to which all other oracles apply (P26).
 */
import { RepositoryError } from '../../../bin/backup/repository/manifest.ts';
import { listPoints, type PointRow } from '../../../bin/backup/repository/points.ts';
import { RepositoryWriter } from '../../../bin/backup/repository/repository-writer.ts';
import { inspectPoint, restorePoint } from '../../../bin/backup/repository/restore-point.ts';
import { StoreError } from '../../../bin/backup/store.ts';
import type { Report } from '../../../bin/backup/summary.ts';
import { type Link, MemoryObjects } from '../../bin/backup/support/memory-store.ts';
import type { Prng } from '../../raft/support/prng.ts';
import { failure, type SimClient } from '../clients/client-world.ts';
import type { Restore } from './live-restore.ts';
import type { Region } from './region.ts';
import { overSlowLink } from './slow-link.ts';
import type { World } from './world.ts';

const FOREIGN_FILE = 'logdrive-000000000001.json.bak';
/** Long enough for the other writer to replace a chain, and for tombstones to expire. */
const PAUSE_MS_MAX = 4_000;
const FAULT_CHANCE = 0.01;
/** Manifests are rare among the requests, and their commits decide everything. */
const MANIFEST_FAULT_CHANCE = 0.15;

export class Repository {
  readonly #world: World;
  readonly #random: Prng;
  readonly #memory = new MemoryObjects();
  readonly #everyMs: number;
  readonly #keepMs: number | undefined;
  /** The recovery points that the writers of the current region have reported, by number. */
  readonly #saved = new Map<number, string>();
  readonly #writers = new Set<SimClient>();
  #clusterId: string | undefined;
  #startedMs = 0;
  #lateRequests = 0;

  constructor(world: World) {
    this.#world = world;
    this.#random = world.plan.stream('repository');
    this.#everyMs = this.#random.pick([100, 400, 400, 2_500]);
    this.#keepMs = this.#random.pick([undefined, undefined, 500, 1_500]);
    this.#memory.objects.set(FOREIGN_FILE, Buffer.from('another program'));
  }

  /** Starts the writers, which take the repository over from the other region. */
  start(region: Region, report: Report): void {
    this.#saved.clear();
    this.#startedMs = Math.floor(this.#world.nowMs);
    const takesOver = this.#clusterId;
    for (let count = 1 + this.#random.below(2); count > 0; count--) this.#startWriter(region, report, takesOver);
  }

  async untilSaved(points: number): Promise<void> {
    await this.#world.settle(() => (this.#saved.size >= points ? undefined : `there are ${this.#saved.size} backups`));
  }

  /** Kills the writers, and checks what they leave. @returns the recovery point to restore. */
  async stop(report: Report): Promise<PointRow> {
    const world = this.#world;
    for (const it of this.#writers) world.kill(it);
    this.#writers.clear();
    await world.settle(() => (this.#lateRequests === 0 ? undefined : 'requests of the store are under way'));
    const store = this.#memory.through();
    const rows = await listPoints(store);
    for (const { number, problem, endedAtMs } of rows) {
      const found = problem ?? (await inspectPoint(store, endedAtMs!, report).then(() => undefined, String));
      if (found !== undefined) world.anomalies.add('broken-backup', `recovery point ${number}: ${found}`);
    }
    // A point may expire only if a later one ended before the period to keep.
    const replacedBelow = rows.findLast(({ endedAtMs }) => endedAtMs! <= world.nowMs - (this.#keepMs ?? Infinity));
    for (const [number, file] of this.#saved) {
      if (rows.some((row) => row.file === file)) continue;
      if (number < (replacedBelow?.number ?? 0)) world.count('backup expired');
      else world.anomalies.add('lost-backup', `recovery point ${number} is gone: ${file}`);
    }
    if (!this.#memory.objects.has(FOREIGN_FILE)) world.anomalies.add('lost-backup', `${FOREIGN_FILE} was removed`);
    world.anomalies.check();
    // The oracles cannot return to an earlier stay in this region.
    const own = rows.filter(({ takenAtMs }) => takenAtMs! >= this.#startedMs);
    const { endedAtMs } = this.#random.pick([own.at(-1)!, this.#random.pick(own)]);
    const chosen = own.findLast((row) => row.endedAtMs! <= endedAtMs!)!;
    world.count(`${chosen.kind} restored`);
    return chosen;
  }

  async restore(
    it: SimClient,
    { number, endedAtMs }: PointRow,
    report: Report,
    selection: Parameters<Restore>[1],
  ): ReturnType<Restore> {
    const options = { store: this.#memory.through(), atMs: endedAtMs!, ...selection, withoutUsers: false };
    const restored = await restorePoint({ ...options, client: it.sdk, report });
    if (restored.number !== number) this.#world.anomalies.add('lost-backup', `${restored.number} is not ${number}`);
    return restored;
  }

  #startWriter(region: Region, report: Report, takesOver: string | undefined): void {
    const world = this.#world;
    const it = world.newClient(region, 'save');
    this.#writers.add(it);
    const store = this.#memory.through(this.#linkOf(it));
    const options = { env: it.process.env, store, topics: [], keepMs: this.#keepMs, takesOver, report };
    it.process.in(0, 'client', () => {
      this.#saveForever(it, new RepositoryWriter(options)).catch((error: unknown) => {
        if (!it.process.isOver) world.fail(error);
      });
    });
    if (!world.plan.has('interrupt')) return;
    void world.sleep(this.#random.below(3_000)).then(() => {
      if (!this.#writers.delete(it)) return;
      world.kill(it);
      this.#startWriter(region, report, takesOver);
    });
  }

  async #saveForever(it: SimClient, writer: RepositoryWriter): Promise<void> {
    const world = this.#world;
    const client = overSlowLink(world, it, it.sdk);
    for (; ; await it.sleep(it.random.below(2 * this.#everyMs))) {
      try {
        const { number, point, clusterId } = (await writer.save(client)).manifest;
        world.trace(() => `BACKUP ${point.file}`);
        if (this.#saved.has(number)) world.anomalies.add('lost-backup', `two backups were saved as number ${number}`);
        this.#saved.set(number, point.file);
        this.#clusterId = clusterId;
        world.count(point.chain.number === number ? 'full backup' : 'increment');
      } catch (error) {
        const isOvertaken = error instanceof RepositoryError && error.message.includes('another writer');
        if (!isOvertaken && !(error instanceof StoreError)) failure(error);
        world.trace(() => `BACKUP has failed: ${(error as Error).message}`);
        world.count('save repeated');
      }
    }
  }

  /** With `store-faults`, a request may be refused, lose its response, take effect late, or find its writer paused. */
  #linkOf(it: SimClient): Link {
    const world = this.#world;
    const { random } = it;
    return async ({ kind, name }, effect) => {
      if (kind !== 'write') await it.sleep(random.below(3));
      const isDecisive = name.endsWith('.json') && (kind === 'create' || kind === 'commit');
      const mayFail = world.plan.has('store-faults') && world.hasFaults;
      if (!mayFail || !random.chance(isDecisive ? MANIFEST_FAULT_CHANCE : FAULT_CHANCE)) return effect();
      const fault = random.pick(['refusal', 'lost response', 'late effect', 'pause']);
      world.trace(() => `FAULT ${fault} of ${kind} ${name}`);
      world.count(`store ${fault}`);
      if (fault === 'pause') return await it.sleep(random.below(PAUSE_MS_MAX)).then(effect);
      if (fault === 'lost response') effect();
      if (fault === 'late effect') void this.#late(effect, random.below(random.pick([20, PAUSE_MS_MAX])));
      throw new StoreError('unavailable', `the store answered ${kind} ${name} with 503`);
    };
  }

  async #late(effect: () => unknown, delayMs: number): Promise<void> {
    this.#lateRequests += 1;
    await this.#world.sleep(delayMs);
    this.#lateRequests -= 1;
    try {
      effect();
    } catch (error) {
      if (!(error instanceof StoreError)) this.#world.fail(error);
    }
  }
}
