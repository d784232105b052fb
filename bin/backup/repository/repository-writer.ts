/**
 * Adds recovery points to a repository. There is no lock. A writer reads the newest manifest N, writes a data file
 * under a name of its own, and then creates the manifest N + 1, which fails if that exists. So the manifests form one
 * history, and each writer has seen the cluster, the parent and the `keptFrom` that its manifest builds on.
 *
 * - A kill, or a request that fails or takes effect late, leaves a partial file, a data file without a manifest, or a
 *   whole recovery point. The first two are never read, and removal.ts removes them. No file is ever changed.
 * - Of two writers, one creates the manifest. The other removes its file and starts again.
 * - A writer that pauses may find its number free again, because that has expired meanwhile. Its manifest is then below
 *   `keptFrom`, where readers ignore it. The writer sees that in the newest manifest, and starts again.
 * - Files expire only after a manifest says so, and the chain of that manifest never does. So the parent of a recovery
 *   point that counts is never removed before it.
 * - A takeover is a manifest too, so the previous cluster can commit nothing after it.
 */
import { createHash } from 'node:crypto';
import type { Env } from '../../../src/base/env.ts';
import type { Client } from '../../../src/client/index.ts';
import { UsageError } from '../../cli/exit.ts';
import { isRefusal } from '../../copy/refusal.ts';
import { exportAccess, type SavedAccess } from '../access.ts';
import type { Block } from '../format.ts';
import { inherit, type Parent, StaleParentError, withLastBatches } from '../increment.ts';
import type { Saving } from '../plan.ts';
import { BackupError } from '../reader.ts';
import { clusterIdOf, summarize, writeBackup } from '../save.ts';
import { type ObjectWriter, type Store, StoreError } from '../store.ts';
import type { BackupSummary, Report } from '../summary.ts';
import { BackupWriter } from '../writer.ts';
import { readBlock } from './chain.ts';
import { fileProblem, type Listing, listRepository, numbersIn } from './listing.ts';
import {
  type Chain,
  dataName,
  encodeManifest,
  type Manifest,
  manifestName,
  type Point,
  RepositoryError,
  readManifest,
} from './manifest.ts';
import { hasPoint, manifestsIn, type PointManifest } from './points.ts';
import { firstToKeep, removeAbandoned, removeUnneeded } from './removal.ts';
import { type PointSummary, pointSummary } from './restore-point.ts';

export interface RepositoryOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'random'>;
  readonly store: Store;
  /** The topics to save. An empty list selects all topics and the schedules. */
  readonly topics: readonly string[];
  /** The retention period of recovery points. Without it, none expires. */
  readonly keepMs?: number | undefined;
  /** The id of the cluster whose repository this cluster may continue. */
  readonly takesOver?: string | undefined;
  /** The first recovery point begins a new chain. */
  readonly startsChain?: boolean | undefined;
  readonly report: Report;
}

export interface SavedPoint {
  readonly manifest: PointManifest;
  readonly summary: PointSummary;
}

/** What one attempt builds on. */
interface Attempt {
  readonly client: Client;
  readonly clusterId: string;
  readonly number: number;
  readonly parent: (Parent & { readonly chain: Chain }) | undefined;
  /** The ids of the topics that an increment saves whole. */
  readonly excluded: ReadonlySet<number>;
  readonly signal: AbortSignal | undefined;
}

interface Written {
  readonly point: Point;
  readonly summary: BackupSummary;
  readonly access: SavedAccess | undefined;
}

const CHAIN_MS_MAX = 7 * 86_400_000;
/** A request of a restore takes about as long as reading this many bytes. */
const REQUEST_COST = 32 * 1024;
/** The increments of a small full backup may cost this much before a new chain begins. */
const INCREMENTS_COST_MIN = 4 * 1024 * 1024;
/** The whole repository is listed so rarely that this many files are listed per recovery point, on average. */
const LISTED_PER_POINT = 1_000;
const RACES_MAX = 5;

export class RepositoryWriter {
  /** The newest recovery point of this cluster that the writer has seen, in ms since the epoch, or 0. */
  recoveryPointMs = 0;
  /** The size of the repository, as far as the writer knows it. */
  repositoryBytes = 0;
  writtenBytes = 0;
  readonly #options: RepositoryOptions;
  #startsChain: boolean;
  #head = 0;
  /** The number of recovery points until the whole repository is listed again. */
  #untilSurvey = 0;

  constructor(options: RepositoryOptions) {
    this.#options = options;
    this.#startsChain = options.startsChain === true;
  }

  /** Adds one recovery point, and removes what has expired. @param signal Ends the backup at its next write. */
  async save(client: Client, signal?: AbortSignal): Promise<SavedPoint> {
    const { store, report } = this.#options;
    const excluded = new Set<number>();
    for (let races = 0; races < RACES_MAX; ) {
      try {
        const saved = await this.#attempt(client, excluded, signal);
        if (saved !== undefined) return saved;
        races += 1;
      } catch (error) {
        if (!(error instanceof StaleParentError)) throw error;
        report.info(error.message);
        excluded.add(error.topicId);
      }
    }
    throw new RepositoryError(`another writer added a recovery point to ${store.location} first, ${RACES_MAX} times`);
  }

  /** @returns undefined if a manifest without this recovery point was committed, so that the writer starts again. */
  async #attempt(client: Client, excluded: ReadonlySet<number>, signal?: AbortSignal): Promise<SavedPoint | undefined> {
    const { env, store, keepMs, report } = this.#options;
    const clusterId = await clusterIdOf(client);
    const isSurvey = this.#untilSurvey <= 0;
    const listing = await listRepository(store, isSurvey ? 0 : this.#head);
    const { head, newest } = listing;
    this.#head = head;
    if (isSurvey) this.repositoryBytes = bytesOf(listing);
    const isTakeover = this.#checkOwner(listing, clusterId);
    let keptFrom = newest?.keptFrom ?? 1;
    // A full backup takes long, so a writer of increments would always be first. This manifest stops that writer.
    if (isTakeover || (this.#startsChain && hasPoint(newest))) {
      if (await this.#commit({ number: head + 1, clusterId, keptFrom })) this.#startsChain = false;
      return undefined;
    }
    this.#startsChain = false;
    if (hasPoint(newest)) this.recoveryPointMs = newest.point.takenAtMs;
    await this.#removing(() => removeAbandoned(store, head));
    const parent = await this.#parentIn(listing, isSurvey);
    const attempt = { client, clusterId, number: head + 1, parent, excluded, signal };
    const written = await this.#write(attempt).catch(async (error: unknown) => {
      // The writer that was first removes the partial files of its number.
      if (!(error instanceof StoreError) || (await listRepository(store, head)).head === head) throw error;
    });
    if (written === undefined) return undefined;
    const { point, summary, access } = written;
    if (isSurvey && keepMs !== undefined) keptFrom = await firstToKeep(store, listing, keepMs, env.clock.nowMs());
    const manifest = { number: head + 1, clusterId, keptFrom, point };
    if (!(await this.#commit(manifest))) {
      report.info(`another writer added recovery point ${manifest.number} first`);
      await this.#removing(() => store.remove(point.file));
      return undefined;
    }
    this.recoveryPointMs = point.takenAtMs;
    this.repositoryBytes += point.bytes;
    this.#untilSurvey = (isSurvey ? (2 * listing.entries.size) / LISTED_PER_POINT : this.#untilSurvey) - 1;
    await this.#removing(async () => {
      this.repositoryBytes -= await removeUnneeded(store, listing, keptFrom, manifest.number);
      await removeAbandoned(store, manifest.number);
    });
    return { manifest, summary: pointSummary(manifest, summary, access) };
  }

  /** @returns whether this cluster takes the repository over now. @throws unless it may write. */
  #checkOwner(listing: Listing, clusterId: string): boolean {
    const { store, takesOver } = this.#options;
    const { newest, problem } = listing;
    if (newest === undefined && problem !== undefined) {
      throw new RepositoryError(
        `${problem}, and no other manifest says whose backups these are. Save to another place`,
      );
    }
    if (newest === undefined || (newest.clusterId === clusterId && !mayHideTakeover(listing))) return false;
    if (newest.clusterId === takesOver) return true;
    this.recoveryPointMs = 0;
    if (newest.clusterId === clusterId) {
      const advice = `If no other cluster has replaced this one, pass --take-over ${clusterId}`;
      throw new RepositoryError(`${problem}, so another cluster may have taken the repository over. ${advice}`);
    }
    const what = `${store.location} has the backups of cluster ${newest.clusterId}, but this is cluster ${clusterId}`;
    const advice = `If this cluster replaces that one, restore it first, then pass --take-over ${newest.clusterId}`;
    throw new UsageError(`${what}. ${advice}`);
  }

  /** The recovery point that the next one continues. Undefined if that begins a chain. */
  async #parentIn(listing: Listing, isSurvey: boolean): Promise<Attempt['parent']> {
    const { env, store, keepMs = CHAIN_MS_MAX, report } = this.#options;
    const { newest } = listing;
    const broken = (problem: string): undefined => void report.warn(`${problem}, so a new chain begins`);
    if (listing.problem !== undefined) return broken(listing.problem);
    if (!hasPoint(newest)) return undefined;
    const { point } = newest;
    const { file, sha256, chain } = point;
    if (Math.abs(env.clock.nowMs() - chain.takenAtMs) >= Math.min(CHAIN_MS_MAX, keepMs)) return undefined;
    if (chain.incrementsCost > Math.max(chain.fullCost, INCREMENTS_COST_MIN)) return undefined;
    const problem =
      fileProblem(store, listing, point) ?? (isSurvey ? await chainProblem(store, listing, newest) : undefined);
    if (problem !== undefined) return broken(problem);
    try {
      const [{ plan }, { end }] = (await Promise.all(
        [point.plan, point.end].map((at) => readBlock(store, file, at)),
      )) as [Extract<Block, { kind: 'plan' }>, Extract<Block, { kind: 'end' }>];
      return { file, sha256, chain, plan, end };
    } catch (error) {
      if (!(error instanceof BackupError)) throw error;
      return broken(error.message);
    }
  }

  /** Writes the data file. */
  async #write(attempt: Attempt): Promise<Written> {
    const { env, store, topics, report } = this.#options;
    const { client, clusterId, number, parent, excluded, signal } = attempt;
    const takenAtMs = env.clock.nowMs();
    const file = dataName({ number, kind: parent === undefined ? 'full' : 'incr', takenAtMs }, env.random.bytes(8));
    const path = `${store.location}${file}`;
    const access = await readAccess(client, clusterId, report);
    const object = await store.create(file);
    const hash = createHash('sha256');
    let endedAtMs = takenAtMs;
    const writer = BackupWriter.streamTo(path, {
      write: async (bytes) => {
        signal?.throwIfAborted();
        hash.update(bytes);
        await object.write(bytes);
        this.writtenBytes += bytes.length;
      },
      commit: async () => {
        endedAtMs = Math.max(takenAtMs, env.clock.nowMs());
        await expectCluster(client, clusterId);
        // No other writer has this name.
        await commitOnce(object);
      },
      abort: () => object.abort(),
    });
    const afterPlan = async (saving: Saving): Promise<void> => {
      if (parent !== undefined) await inherit(saving, parent, excluded);
      if (access !== undefined) await writer.write({ kind: 'users', users: access });
    };
    const options = { env, client, path, topics, report, writer, clusterId, takenAtMs, afterPlan };
    const atStart = await writeBackup({
      ...options,
      resume: false,
      withoutMajority: false,
      endOf: (end) => withLastBatches(end, writer.check),
    }).catch(async (error: unknown) => {
      await this.#removing(() => writer.abandon());
      throw error;
    });
    const summary = await summarize(options, writer, atStart);
    const { bytes, blocks, check } = writer;
    const cost = bytes + blocks * REQUEST_COST;
    const chain =
      parent === undefined
        ? { number, takenAtMs, bytes, fullCost: cost, incrementsCost: 0 }
        : { ...parent.chain, bytes: parent.chain.bytes + bytes, incrementsCost: parent.chain.incrementsCost + cost };
    const locations = { plan: check.lastLocations.plan!, end: check.lastLocations.end! };
    const contents = {
      topics: summary.topics.length,
      ...(topics.length > 0 && { isSelection: true as const }),
      ...(access && { users: access.users.length }),
    };
    const point = { takenAtMs, endedAtMs, file, bytes, sha256: hash.digest('hex'), ...locations, chain, ...contents };
    return { point, summary, access };
  }

  /**
   * @returns false if the manifest does not count, and never will.
   * @throws StoreError if that is unknown, so its data file must stay.
   */
  async #commit(manifest: Manifest): Promise<boolean> {
    const { store } = this.#options;
    const { number } = manifest;
    const bytes = encodeManifest(manifest);
    const object = await store.create(manifestName(number));
    let isOwn: boolean;
    try {
      await object.write(bytes);
      await object.commit();
      isOwn = true;
    } catch (error) {
      await this.#removing(() => object.abort());
      if (!(error instanceof StoreError)) throw error;
      const found = await readManifest(store, number);
      // A manifest that cannot be read may still appear, unless its number has expired.
      if (typeof found === 'string' && (await this.#keptFrom(number)) <= number) throw error;
      isOwn = typeof found !== 'string' && encodeManifest(found).equals(bytes);
    }
    return isOwn && (await this.#keptFrom(number)) <= number;
  }

  async #keptFrom(head: number): Promise<number> {
    return (await listRepository(this.#options.store, head)).newest?.keptFrom ?? 0;
  }

  /** A removal that fails takes nothing from the recovery point, and a later one repeats it. */
  async #removing(remove: () => Promise<void>): Promise<void> {
    try {
      await remove();
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
      this.#options.report.warn(`files that are no longer needed stay for now: ${error.message}`);
    }
  }
}

/** Whether one of the last manifests cannot be read, and has no data file, like that of a takeover. */
function mayHideTakeover({ entries, head, newest }: Listing): boolean {
  const unread = numbersIn((newest?.number ?? 0) + 1, head);
  for (const number of unread) if ((entries.get(number)?.files.length ?? 0) === 0) return true;
  return false;
}

async function commitOnce(object: ObjectWriter): Promise<void> {
  try {
    await object.commit();
  } catch (error) {
    if (!(error instanceof StoreError) || error.kind !== 'exists') throw error;
    await object.abort();
  }
}

/** The client may have connected to an empty replacement at the same address. */
async function expectCluster(client: Client, clusterId: string): Promise<void> {
  const now = await clusterIdOf(client);
  if (now === clusterId) return;
  throw new RepositoryError(`cluster ${now} has replaced cluster ${clusterId} during the backup`);
}

/** @returns undefined if the caller may not export users. */
async function readAccess(client: Client, clusterId: string, report: Report): Promise<SavedAccess | undefined> {
  try {
    return await exportAccess(client, clusterId);
  } catch (error) {
    // Such a cluster cannot have users.
    if (isRefusal(error, 'UNSUPPORTED')) return { users: [], issuers: [] };
    if (!isRefusal(error, 'FORBIDDEN')) throw error;
    report.warn('users and issuers are not saved, because that needs the permission `admin`');
    return undefined;
  }
}

/** Names a file of the chain that is missing or has the wrong size. It reads manifests only if the list is doubtful. */
async function chainProblem(
  store: Store,
  listing: Listing,
  { number, point }: PointManifest,
): Promise<string | undefined> {
  const { chain } = point;
  const entries = Array.from(numbersIn(chain.number, number), (each) => listing.entries.get(each));
  const bytes = entries.reduce((sum, entry) => sum + (entry?.files[0]?.bytes ?? 0), 0);
  if (bytes === chain.bytes && entries.every((entry) => (entry?.manifestBytes ?? 0) > 0)) return undefined;
  for await (const [, manifest] of manifestsIn(store, listing, chain.number, number)) {
    const problem =
      typeof manifest === 'string' ? manifest : manifest.point && fileProblem(store, listing, manifest.point);
    if (problem !== undefined) return problem;
  }
  return undefined;
}

function bytesOf({ entries }: Listing): number {
  let sum = 0;
  for (const { manifestBytes = 0, files } of entries.values()) {
    sum += files.reduce((ofFiles, { bytes }) => ofFiles + bytes, manifestBytes);
  }
  return sum;
}
